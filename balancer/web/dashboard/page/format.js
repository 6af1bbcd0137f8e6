// Format numbers, durations, sizes and times.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const tenths = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const hundredths = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

export const NOTHING = "–";

export function count(number) {
  if (number === null) return NOTHING;
  return number < 1e6 ? whole.format(number) : compact.format(number);
}

// Return a number with its noun, such as "1 error" or "2 errors".
export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

export function rate(perSecond) {
  return perSecond < 10 ? tenths.format(perSecond) : whole.format(perSecond);
}

export function duration(ms) {
  if (ms === null || ms === undefined) return NOTHING;
  if (ms < 10) return `${hundredths.format(ms)}\u00a0ms`;
  if (ms < 1000) return `${whole.format(ms)}\u00a0ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(1)}\u00a0s`;
  return longDuration(ms / 1000);
}

// Format a duration with its two largest units.
export function longDuration(seconds) {
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const days = Math.floor(hours / 24);
  if (days) return `${days} d ${hours % 24} h`;
  if (hours) return `${hours} h ${minutes % 60} min`;
  if (minutes) return `${minutes} min ${Math.floor(seconds % 60)} s`;
  return `${Math.floor(seconds)} s`;
}

export function size(bytes) {
  if (bytes === null || bytes === undefined) return NOTHING;
  const units = ["B", "KiB", "MiB", "GiB"];
  let place = 0;
  while (bytes >= 1024 && place < units.length - 1) {
    bytes /= 1024;
    place += 1;
  }
  return `${tenths.format(bytes)} ${units[place]}`;
}

export function timeOfDay(iso) {
  const date = new Date(iso);
  return Number.isNaN(date.getTime()) ? "" : date.toLocaleTimeString("en-GB");
}

export const dateAndTime = (iso) =>
  new Date(iso).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });

// Return how many requests a worker with --concurrency is running, such as "12 of 64". Return ""
// for other workers.
export const running = ({ running, concurrency }) =>
  concurrency ? `${running} of ${concurrency}` : "";

// Return why a worker gets no requests, and which of its old processes still work.
export const whyText = ({ why, old_pids = [] }) =>
  [why, ...old_pids.map((pid) => `old process ${pid} is still busy`)].filter(Boolean).join("; ");
