// Show the events, newest first. New events are held back while the list is scrolled down or the
// mouse points at it, so that it does not move.

import { byId, make, setText } from "./dom.js";
import { timeOfDay } from "./format.js";

const LINES_MAX = 500;

export class Feed {
  constructor() {
    this.list = byId("feed");
    this.more = byId("feed-more");
    this.pending = [];
    this.isHovered = false;
    this.list.addEventListener("pointerenter", (event) => {
      this.isHovered = event.pointerType === "mouse";
    });
    this.list.addEventListener("pointerleave", () => {
      this.isHovered = false;
      this.release();
    });
    this.list.addEventListener("scroll", () => this.release());
    this.more.addEventListener("click", () => {
      this.list.scrollTop = 0;
      this.isHovered = false;
      this.release();
    });
    byId("feed-warnings").addEventListener("change", (event) => {
      this.list.classList.toggle("warnings-only", event.target.checked);
    });
  }

  begin(events) {
    this.pending = [];
    this.list.replaceChildren();
    events.forEach((event) => this.show(event));
    this.updateCount();
  }

  add(event) {
    if (this.isPaused()) this.pending.push(event);
    else this.show(event);
    this.updateCount();
  }

  isPaused() {
    return this.isHovered || this.list.scrollTop > 4;
  }

  release() {
    if (this.isPaused()) return;
    this.pending.forEach((event) => this.show(event));
    this.pending = [];
    this.updateCount();
  }

  show(event) {
    this.list.prepend(lineOf(event));
    while (this.list.children.length > LINES_MAX) this.list.lastElementChild.remove();
  }

  updateCount() {
    if (this.pending.length > LINES_MAX) this.pending.splice(0, this.pending.length - LINES_MAX);
    this.more.hidden = this.pending.length === 0;
    setText(this.more, `${this.pending.length} new`);
    byId("feed-empty").hidden = this.list.children.length > 0;
  }
}

export function lineOf(event) {
  const [first, ...rest] = String(event.text ?? "").split("\n");
  const time = make("time", { datetime: event.time ?? "", text: timeOfDay(event.time) });
  const source = make("span", { class: "source", text: event.source ?? "" });
  const text = make("span", { class: "text", text: first });
  const line = make("li", { "data-level": event.level ?? "info" }, time, source, text);
  if (event.level === "warning" || event.level === "error") {
    time.before(make("span", { class: "visually-hidden", text: `${event.level}: ` }));
  }
  if (rest.length) {
    const all = make("pre", { text: rest.join("\n") });
    line.append(make("details", {}, make("summary", { text: "stack" }), all));
  }
  return line;
}
