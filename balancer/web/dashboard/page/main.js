// Follow the event stream and pass each message to the modules that draw it.

import { NO_ANSWER } from "./admin.js";
import { byId, setText } from "./dom.js";
import { drawCluster, drawTrouble } from "./cluster.js";
import { timeOfDay } from "./format.js";
import { drawWorkers, tickWorkers } from "./workers.js";
import { Charts } from "./charts.js";
import { Feed } from "./feed.js";
import { follow } from "./stream.js";
import { WorkerDialog } from "./worker_dialog.js";

const SILENCE_MS = 4000;
const TICK_MS = 200;

const charts = new Charts();
const feed = new Feed();
const dialog = new WorkerDialog();
let lastState = null;
let answeredAt = null;
let heardAt = performance.now();

function onMessage(kind, message) {
  if (kind === "past") {
    charts.begin(message.points, message.events);
    feed.begin(message.events);
    dialog.clearError(); // The dashboard is back.
  } else if (kind === "state") {
    heardAt = performance.now();
    drawState(message);
  } else {
    feed.add(message);
    charts.mark(message);
    dialog.onEvent(message);
  }
}

function drawState(state) {
  lastState = state;
  const trouble = troubleOf(state);
  showTrouble(trouble);
  if (trouble?.kind === "balancer") state.status.workers.forEach(forgetCounters);
  if (state.status) {
    drawCluster(state, state.latest);
    drawWorkers(state.status, heardAt, (name) => dialog.open(name));
    dialog.draw(state, heardAt);
  } else {
    setText(byId("cluster-name"), state.name);
  }
  charts.add(state.point, state.now, state.latest);
}

// An open dialog covers the page, so it shows the trouble too.
function showTrouble(trouble) {
  drawTrouble(trouble);
  dialog.drawTrouble(trouble);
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
    showTrouble({ kind: "disconnected", text: `${NO_ANSWER} Reconnecting …` });
  } else if (lastState?.answers) {
    tickWorkers();
    dialog.tick();
  }
}

follow(onMessage);
setInterval(tick, TICK_MS);
