// Follow the event stream and pass each message to the modules that draw it.

import { byId, setText } from "./dom.js";
import { drawCluster, drawTrouble } from "./cluster.js";
import { timeOfDay } from "./format.js";
import { drawWorkers, tickWorkers } from "./workers.js";
import { Charts } from "./charts.js";
import { Feed } from "./feed.js";
import { WorkerDialog } from "./worker_dialog.js";

const SILENCE_MS = 4000;
const RECONNECT_MS = 2000;
const TICK_MS = 200;

const charts = new Charts();
const feed = new Feed();
const dialog = new WorkerDialog();
let lastState = null;
let answeredAt = null;
let heardAt = performance.now();

function connect() {
  const stream = new EventSource("stream");
  stream.addEventListener("past", (message) => {
    const past = JSON.parse(message.data);
    charts.begin(past.points, past.events);
    feed.begin(past.events);
  });
  stream.addEventListener("state", (message) => {
    heardAt = performance.now();
    drawState(JSON.parse(message.data));
  });
  stream.addEventListener("event", (message) => {
    const event = JSON.parse(message.data);
    feed.add(event);
    charts.mark(event);
    dialog.onEvent(event);
  });
  stream.addEventListener("error", () => {
    // The browser reconnects by itself after a lost connection. But it gives up after a response
    // that is not an event stream, such as an error page, so reconnect here.
    if (stream.readyState === EventSource.CLOSED) setTimeout(connect, RECONNECT_MS);
  });
}

function drawState(state) {
  lastState = state;
  const trouble = troubleOf(state);
  drawTrouble(trouble);
  if (trouble?.kind === "balancer") state.status.workers.forEach(forgetCounters);
  if (state.status) {
    const rate = state.point ?? charts.last();
    drawCluster(state, rate);
    drawWorkers(state.status, heardAt, (name) => dialog.open(name));
    dialog.draw(state, heardAt);
  } else {
    setText(byId("cluster-name"), state.name);
  }
  charts.add(state.point, state.now);
}

// Mark a worker's counters as unknown. They come from the balancer, so while the balancer is down,
// the status has misleading zeros for them.
function forgetCounters(worker) {
  const counters = ["served", "errors", "empty", "timeout", "died", "garbled", "busy_ms"];
  for (const key of counters) worker[key] = null;
}

function troubleOf(state) {
  if (!state.answers) {
    const since = answeredAt ? ` The page shows its state at ${timeOfDay(answeredAt)}.` : "";
    return { kind: "silent", text: `The cluster does not answer.${since}` };
  }
  answeredAt = Date.now();
  if (Object.keys(state.status.totals).length === 0) {
    return { kind: "balancer", text: "The balancer does not answer. The launcher restarts it if necessary." };
  }
  return null;
}

function tick() {
  if (performance.now() - heardAt > SILENCE_MS) {
    drawTrouble({ kind: "disconnected", text: "The dashboard does not answer. Reconnecting …" });
  } else if (lastState?.answers) {
    tickWorkers();
    dialog.tick();
  }
}

connect();
setInterval(tick, TICK_MS);
