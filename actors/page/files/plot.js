// SVG plots of the last five minutes.

import { el, setText, svg } from "./dom.js";
import * as format from "./format.js";

const WINDOW_SECONDS = 300;
const HEIGHT = 100;

/** Rounds up to 1, 2 or 5 times a power of ten. */
function round(value) {
  const size = 10 ** Math.floor(Math.log10(value));
  return size * [1, 2, 5, 10].find((step) => step * size >= value * 0.9999);
}

export class Plot {
  /** `value` extracts a number from a sample and `show` formats it. The axis maximum is at least `minScale`,
      rounded up by `ceiling`. More than `maxGap` seconds between samples break the line. */
  constructor({ title, value, show, minScale = 1, ceiling = round, maxGap = 12, note = "" }) {
    Object.assign(this, { value, show, minScale, ceiling, maxGap, samples: [] });
    this.number = el("b", {});
    this.when = el("small", {});
    this.top = el("small", { class: "top-of-scale", "aria-hidden": "true" });
    this.area = svg("path", { class: "area" });
    this.line = svg("path", { class: "line" });
    this.mark = svg("path", { class: "mark" });
    const drawing = svg(
      "svg",
      { viewBox: `0 0 ${WINDOW_SECONDS} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("path", { class: "grid", d: `M0 ${HEIGHT / 2}H${WINDOW_SECONDS}M0 0.5H${WINDOW_SECONDS}` }),
      this.area, this.line, this.mark,
    );
    this.canvas = el(
      "div",
      { class: "canvas", onpointermove: (event) => this.#point(event), onpointerleave: () => this.#point(null) },
      drawing, this.top,
    );
    this.root = el("figure", { class: "plot", title: note },
      el("figcaption", {}, el("span", {}, title), this.number, this.when), this.canvas);
    this.#draw();
  }

  add(samples) {
    this.samples.push(...samples);
    const now = this.samples.at(-1)?.[0] ?? 0;
    const first = this.samples.findIndex(([at]) => at >= now - WINDOW_SECONDS - this.maxGap);
    if (first > 0) this.samples.splice(0, first);
    this.#draw();
  }

  clear() {
    this.samples = [];
    this.#draw();
  }

  #draw() {
    const samples = this.samples;
    const now = samples.at(-1)?.[0] ?? 0;
    const most = this.ceiling(Math.max(this.minScale, ...samples.map(this.value)));
    let line = "", area = "", before = null;
    const x = (sample) => (WINDOW_SECONDS - now + sample[0]).toFixed(1);
    for (const sample of samples) {
      const position = `${x(sample)} ${(HEIGHT - (this.value(sample) / most) * (HEIGHT - 4)).toFixed(1)}`;
      if (before && sample[0] - before[0] < this.maxGap) {
        line += `L${position}`;
        area += `L${position}`;
      } else {
        if (before) area += `V${HEIGHT}Z`;
        line += `M${position}`;
        area += `M${x(sample)} ${HEIGHT}L${position}`;
      }
      before = sample;
    }
    this.line.setAttribute("d", line);
    this.area.setAttribute("d", area && `${area}V${HEIGHT}Z`);
    setText(this.top, samples.length ? this.show(most) : "");
    this.#updateCaption();
  }

  #point(event) {
    if (event) {
      const box = this.canvas.getBoundingClientRect();
      this.pointed = (event.clientX - box.left) / box.width;
    } else {
      this.pointed = null;
    }
    this.#updateCaption();
  }

  #updateCaption() {
    const now = this.samples.at(-1)?.[0] ?? 0;
    let sample = this.samples.at(-1);
    if (this.pointed != null && sample) {
      const at = now - WINDOW_SECONDS + this.pointed * WINDOW_SECONDS;
      sample = this.samples.reduce((best, each) => (Math.abs(each[0] - at) < Math.abs(best[0] - at) ? each : best));
      this.mark.setAttribute("d", `M${(WINDOW_SECONDS - now + sample[0]).toFixed(1)} 0V${HEIGHT}`);
      setText(this.when, `${format.time(Math.round(now - sample[0]))} ago`);
    } else {
      this.mark.setAttribute("d", "");
      setText(this.when, "");
    }
    setText(this.number, sample ? this.show(this.value(sample)) : "–");
  }
}
