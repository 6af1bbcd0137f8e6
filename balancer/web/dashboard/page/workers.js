// Draw the workers as tiles, grouped by pool. A tile keeps its button element while its worker
// exists, so that the button keeps the keyboard focus.

import { byId, make, setData, setText } from "./dom.js";
import { count, counted, duration, running, size, whyText } from "./format.js";
import { STATES, isInRotation, lookOf } from "./states.js";

const CROWD = 48; // with more workers than this, tiles are small
const ANNOUNCE_EVERY_MS = 3000;
const STATUS_EVERY_MS = 1000;
const RECENT_DEATH_S = 60;

const tiles = new Map();
const pools = new Map();
let receivedAt = 0;
let announcedAt = -Infinity;
const unannounced = new Map();

export function drawWorkers(status, heardAt, onOpen) {
  receivedAt = heardAt;
  const byPool = grouped(status);
  for (const [name, part] of pools) {
    if (!byPool.has(name)) {
      part.section.remove();
      pools.delete(name);
    }
  }
  // Remove tiles first. Otherwise those behind them would be moved, and lose the focus.
  const names = new Set(status.workers.map((worker) => worker.name));
  for (const [name, tile] of tiles) {
    if (!names.has(name)) {
      tile.item.remove();
      tiles.delete(name);
    }
  }
  for (const [name, workers] of byPool) {
    const facts = status.pools.find((pool) => pool.name === name);
    drawPool(poolNamed(name), workers, facts, onOpen);
  }
  drawSummary(status.workers);
  setData(document.body, "crowd", status.workers.length > CROWD ? "yes" : "");
  announceChanges();
}

// Show how many workers of all pools are in each state, such as "30 workers · 29 idle · 1 down".
function drawSummary(workers) {
  const byState = Map.groupBy(workers, (worker) => worker.state);
  const parts = Object.entries(STATES)
    .filter(([state]) => byState.has(state))
    .map(([state, { tone }]) => {
      const text = `${count(byState.get(state).length)}\u00a0${state}`;
      return [" · ", make("span", { "data-tone": tone, text })];
    });
  const line = make("p", {}, counted(workers.length, "worker"), ...parts.flat());
  const shown = byId("workers-summary");
  if (shown.textContent !== line.textContent) shown.replaceChildren(...line.childNodes);
}

// Update the displayed ages of running requests between two status messages.
export function tickWorkers() {
  for (const tile of tiles.values()) drawAge(tile);
}

// Return the workers grouped by pool. A pool with a range of sizes, such as -w 0..8, is included
// even while it has no worker.
function grouped(status) {
  const byPool = new Map(status.pools.map((pool) => [pool.name, []]));
  for (const worker of status.workers) {
    if (!byPool.has(worker.pool)) byPool.set(worker.pool, []);
    byPool.get(worker.pool).push(worker);
  }
  for (const pool of status.pools) {
    if (!hasRange(pool) && byPool.get(pool.name).length === 0) byPool.delete(pool.name);
  }
  return byPool;
}

const hasRange = (facts) => facts?.workers_min !== facts?.workers_max;

function poolNamed(name) {
  if (!pools.has(name)) {
    const title = make("h2", { text: name });
    const summary = make("p", { class: "muted" });
    const list = make("ul", { class: "tiles" });
    const head = make("div", { class: "pool-head" }, title, summary);
    const section = make("section", { class: "pool", "aria-label": `Pool ${name}` }, head, list);
    byId("pools").append(section);
    pools.set(name, { section, summary, list });
  }
  return pools.get(name);
}

function drawPool(part, workers, facts, onOpen) {
  const serving = workers.filter(isInRotation).length;
  // The pool's reported size counts only the workers that the cluster starts itself. Add its remote
  // workers (endpoints), whose names end in -r1, -r2 and so on.
  const remote = workers.filter((worker) => /-r\d+$/.test(worker.name)).length;
  const total = facts?.workers === undefined ? workers.length : facts.workers + remote;
  const words = [`${serving} of ${total} in rotation`, loadOf(workers)];
  const old = workers.flatMap((worker) => worker.old_pids ?? []).length;
  if (old) words.push(`${old} old ${old === 1 ? "process" : "processes"} still busy`);
  if (hasRange(facts)) {
    if (workers.length === 0) words.splice(0, words.length, "starts a worker on demand");
    words.unshift(`${facts.workers} of ${facts.workers_min}..${facts.workers_max} workers`);
  }
  if (facts) words.push(...answersOf(facts), ...failuresIn(facts, workers));
  const isKnown = workers.every((worker) => worker.state !== "unknown");
  setText(part.summary, isKnown ? words.join(" · ") : "");
  workers.forEach((worker, place) => {
    const tile = tileOf(worker, onOpen);
    if (part.list.children[place] !== tile.item) {
      part.list.insertBefore(tile.item, part.list.children[place] ?? null);
    }
    drawTile(tile, worker);
  });
}

// Return how much of a pool is in use. A worker with --concurrency is "busy" from its first request
// on, so count its lanes instead.
function loadOf(workers) {
  const isBusy = (worker) => worker.state === "busy";
  if (!workers.some((worker) => worker.concurrency)) return `${workers.filter(isBusy).length} busy`;
  const serving = workers.filter((worker) => isInRotation(worker) || worker.running);
  const used = serving.reduce((sum, one) => sum + (one.running ?? Number(isBusy(one))), 0);
  const all = serving.reduce((sum, one) => sum + (one.concurrency ?? 1), 0);
  return `${count(used)} of ${counted(all, "lane")} in use`;
}

// Return the texts that describe a pool's answers. They let a user compare pools, for example two
// versions of a model.
function answersOf(facts) {
  const words = [counted(facts.tries.answer, "answer")];
  if (facts.errors) words.push(counted(facts.errors, "error"));
  if (facts.p99_ms !== null) words.push(`p99 ${duration(facts.p99_ms)}`);
  if (facts.weight !== null) words.push(`weight ${facts.weight}`);
  if (facts.routes.length) words.push(`routes ${facts.routes.join(", ")}`);
  return words;
}

function failuresIn(facts, workers) {
  // Do not take the deaths from `tries`: it counts each request of a batch, although their worker
  // died only once. Add up the workers' own counts instead. A pool with a range reports its total,
  // which includes the workers that have since been scaled away.
  const died = hasRange(facts) ? facts.died : workers.reduce((sum, one) => sum + one.died, 0);
  const failures = { ...facts.tries, died };
  return ["timeout", "died", "garbled"]
    .filter((end) => failures[end])
    .map((end) => `${count(failures[end])} ${end}`);
}

function tileOf(worker, onOpen) {
  if (!tiles.has(worker.name)) {
    const name = make("span", { class: "name", text: worker.name });
    const sign = make("span", { class: "sign", "aria-hidden": "true" });
    const state = make("span", { class: "state" });
    const what = make("span", { class: "what" });
    const age = make("span", { class: "age" });
    const parts = ["", "", ""].map((text) => make("span", { text }));
    const figures = make("span", { class: "small" }, ...parts);
    const memory = make("span", { class: "small" }, make("span", {}), make("span", {}));
    const brief = make("span", { class: "brief" }, make("span"), make("span", { "data-kind": "errors" }));
    const button = make(
      "button",
      { type: "button", class: "tile", "data-worker": worker.name },
      make("span", { class: "tile-head" }, name, make("span", { class: "mark" }, sign, state)),
      make("span", { class: "tile-body" }, what, age),
      figures,
      memory,
      brief,
    );
    button.addEventListener("click", () => onOpen(worker.name));
    const item = make("li", {}, button);
    const tile = { item, button, sign, state, what, age, figures, memory, brief, worker: null };
    tiles.set(worker.name, tile);
  }
  return tiles.get(worker.name);
}

function drawTile(tile, worker) {
  const look = lookOf(worker.state);
  const before = tile.worker;
  tile.worker = worker;
  if (before !== null && before.state !== worker.state) {
    if (!isInRotation(before) || !isInRotation(worker)) unannounced.set(worker.name, worker.state);
  }
  setData(tile.button, "tone", look.tone);
  setData(tile.button, "state", worker.state);
  setText(tile.sign, look.sign);
  setText(tile.state, worker.state);
  setText(tile.what, activityOf(worker));
  setData(tile.what, "kind", worker.request ? "request" : whyText(worker) ? "why" : "rest");
  drawAge(tile);
  const [served, second, restarts] = tile.figures.children;
  setText(served, `${count(worker.served)} served`);
  // The tile has room for either the errors or the p99 latency, and errors matter more. The
  // worker's dialog shows both.
  const p99 = worker.p99_ms ? `p99 ${duration(worker.p99_ms)}` : "";
  setText(second, worker.errors ? counted(worker.errors, "error") : p99);
  setData(second, "kind", worker.errors ? "errors" : "");
  setText(restarts, worker.restarts ? `↻ ${count(worker.restarts)}` : "");
  const [load, errors] = tile.brief.children;
  setText(load, running(worker));
  setText(errors, worker.errors ? counted(worker.errors, "error") : "");
  const [own, shared] = tile.memory.children;
  setText(own, worker.own_memory_bytes ? `${size(worker.own_memory_bytes)} own` : "");
  setText(shared, worker.shared_memory_bytes ? `${size(worker.shared_memory_bytes)} shared` : "");
}

function activityOf(worker) {
  const share = running(worker) && `${running(worker)} requests`;
  if (worker.request) return share || worker.request;
  return whyText(worker) || recentDeath(worker) || share || "no request";
}

function recentDeath(worker) {
  const isRecent = worker.last_death && worker.last_death_age_s < RECENT_DEATH_S;
  return isRecent ? `${worker.last_death}, ${duration(worker.last_death_age_s * 1000)} ago` : "";
}

function drawAge({ age, worker }) {
  const isHolding = worker.request !== null && worker.request_age_ms !== null;
  // The page normally gets a status once a second. A request that was younger than that has
  // probably ended since, so only the age of an older request keeps counting up.
  const isLong = isHolding && worker.request_age_ms >= STATUS_EVERY_MS;
  const heldMs = worker.request_age_ms + performance.now() - receivedAt;
  setText(age, isLong ? duration(heldMs) : isHolding ? "< 1 s" : "");
}

// Tell screen readers about workers that have changed state. The text is read aloud, so combine the
// changes into one sentence, and update it at most every few seconds.
function announceChanges() {
  if (unannounced.size === 0 || performance.now() - announcedAt < ANNOUNCE_EVERY_MS) return;
  announcedAt = performance.now();
  const changes = [...unannounced];
  unannounced.clear();
  const words = changes.slice(0, 3).map(([name, state]) => `${name} is ${state}`);
  if (changes.length > 3) words.push(`${changes.length - 3} more have changed`);
  setText(byId("said"), words.join(", "));
}
