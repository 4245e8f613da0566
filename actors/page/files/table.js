// The virtualized actor table. Only rows near the viewport are requested and rendered.

import { el, setText } from "./dom.js";
import * as format from "./format.js";

const OVERSCAN = 30; // extra rows rendered above and below the viewport
const PREFETCH_MARGIN = 12; // request a new range when this few extra rows remain
const ORDER_KEY = `table ${location.pathname}`; // the tab keeps the sort order and the filter across reloads

const COLUMNS = [
  { name: "path", title: "Actor", hint: "In tree order" },
  { name: "state", title: "State" },
  { name: "queued", title: "Queued", sorts: true, hint: "Messages in the mailbox" },
  { name: "rate", title: "Per second", sorts: true, hint: "Messages handled per second" },
  { name: "handled", title: "Handled", sorts: true, hint: "Messages handled since it was spawned" },
  { name: "restarts", title: "Restarts", sorts: true },
  { name: "age", title: "Processing", sorts: true, hint: "The current message and its processing time so far" },
  { name: "error", title: "Last error" },
];

export class Table {
  /** `hooks`: `updateRequest(changes)` updates the view request, `open(path)` shows one actor. */
  constructor(root, hooks) {
    this.hooks = hooks;
    this.request = { first: 0, count: 60, sort: "path", filter: "", folded: [], unfolded: [] };
    Object.assign(this.request, JSON.parse(sessionStorage.getItem(ORDER_KEY)));
    this.lines = [];
    this.first = 0;
    this.total = 0;
    this.rows = new Map(); // keyed by row index
    this.serial = 0;
    this.selectedPath = null; // path of the selected actor
    this.opened = null; // the last path that was opened from here
    this.heads = new Map();
    this.head = el("div", { class: "line head", role: "row" }, ...COLUMNS.map((column) => this.#head(column)));
    this.body = el("div", { class: "lines", role: "rowgroup" });
    this.space = el("div", { class: "space", role: "presentation" }, this.body);
    this.empty = el("div", { class: "empty", hidden: true });
    this.scroller = el(
      "div",
      { class: "scroller", role: "treegrid", tabindex: 0, "aria-label": "Actors", onkeydown: (event) => this.key(event) },
      this.head, this.space, this.empty,
    );
    this.scroller.addEventListener("scroll", () => this.#scrolled(), { passive: true });
    new ResizeObserver(() => this.#scrolled()).observe(this.scroller);
    root.append(this.scroller);
    this.#sorted();
  }

  // -- server updates

  show({ total, first, lines, changes, line }) {
    this.total = total;
    if (lines) this.#setRows(first, lines);
    for (const [number, change] of Object.entries(changes ?? {})) {
      Object.assign(this.lines[number], change);
      this.#draw(this.rows.get(this.first + Number(number)), this.lines[number]);
    }
    const height = `calc(${total} * var(--row))`;
    if (this.space.style.height !== height) this.space.style.height = height;
    this.scroller.setAttribute("aria-rowcount", total + 1);
    this.empty.hidden = total > 0;
    if (lines) this.#markSelected();
    if (line != null && this.opened !== this.selectedPath) this.reveal(line); // opened through a link
  }

  /** Replaces the rendered range. Rows that stay in range keep their elements. */
  #setRows(first, lines) {
    const end = first + lines.length;
    const free = [...this.rows.keys()].filter((number) => number < first || number >= end);
    this.first = first;
    this.lines = lines;
    for (const [position, line] of lines.entries()) {
      const number = first + position;
      let row = this.rows.get(number);
      if (!row) {
        const old = free.pop();
        row = old === undefined ? this.#row() : this.rows.get(old);
        this.rows.delete(old);
        this.rows.set(number, row);
        row.number = number;
        row.root.style.top = `calc(${number} * var(--row))`;
        row.root.setAttribute("aria-rowindex", number + 2);
      }
      if (row.isFlat !== this.isFlat || !isSame(row.line, line)) this.#draw(row, line);
    }
    for (const number of free) {
      this.rows.get(number).root.remove();
      this.rows.delete(number);
    }
  }

  // -- user input

  filter(text) {
    this.#updateRequest({ filter: text, first: 0 });
    this.scroller.scrollTop = 0;
  }

  sort(name) {
    const sort = name === this.request.sort ? "path" : name;
    this.#updateRequest({ sort, first: 0 });
    this.scroller.scrollTop = 0;
    this.#sorted();
  }

  fold(path, open) {
    const without = (paths) => paths.filter((other) => other !== path);
    const { folded, unfolded } = this.request;
    this.#updateRequest({
      folded: open ? without(folded) : latest([...without(folded), path]),
      unfolded: open ? latest([...without(unfolded), path]) : without(unfolded),
    });
  }

  choose(path) {
    this.selectedPath = path;
    this.#markSelected();
  }

  /** Scrolls a row into view. */
  reveal(position) {
    const row = this.#rowHeight, top = position * row, height = this.scroller.clientHeight - row;
    if (top < this.scroller.scrollTop) this.scroller.scrollTop = top;
    else if (top + row > this.scroller.scrollTop + height) this.scroller.scrollTop = top + row - height;
  }

  focus() {
    this.scroller.focus({ preventScroll: true });
  }

  /** Moves the selection by `by` rows. */
  move(by) {
    const now = this.lines.findIndex((line) => line.path === this.selectedPath);
    const position = now < 0 ? this.#top() : Math.max(0, Math.min(this.total - 1, this.first + now + by));
    const line = this.lines[position - this.first];
    if (line) this.choose(line.path);
    this.reveal(position);
  }

  get isFlat() {
    return this.request.sort !== "path" || this.request.filter.trim() !== "";
  }

  #updateRequest(changes) {
    Object.assign(this.request, changes);
    sessionStorage.setItem(ORDER_KEY, JSON.stringify(this.request, ["sort", "filter"]));
    this.hooks.updateRequest(this.request);
  }

  /** Handles a navigation key when the table, or no element, has focus. */
  key(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const page = Math.max(1, Math.floor(this.scroller.clientHeight / this.#rowHeight) - 2);
    const steps = { ArrowDown: 1, j: 1, ArrowUp: -1, k: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity };
    const line = this.lines.find((each) => each.path === this.selectedPath);
    if (event.key in steps) {
      if (Number.isFinite(steps[event.key])) this.move(steps[event.key]);
      else this.scroller.scrollTop = steps[event.key] < 0 ? 0 : this.scroller.scrollHeight;
    } else if (event.key === "Enter" && line) {
      this.#open(line.path);
    } else if (event.key === "ArrowRight" && line?.below && !line.open && !this.isFlat) {
      this.fold(line.path, true);
    } else if (event.key === "ArrowLeft" && line && !this.isFlat) {
      if (line.open) this.fold(line.path, false);
      else this.#toParent(line);
    } else {
      return;
    }
    event.preventDefault();
  }

  #open(path) {
    this.opened = path;
    this.hooks.open(path);
  }

  #toParent(line) {
    const position = this.lines.indexOf(line);
    const parent = this.lines.slice(0, position).findLast((each) => each.level < line.level);
    if (parent) this.move(this.lines.indexOf(parent) - position);
  }

  /** In pixels. It depends on the table's width, and is unknown while the table is hidden. */
  get #rowHeight() {
    return this.head.offsetHeight || 1;
  }

  #top() {
    return Math.floor(this.scroller.scrollTop / this.#rowHeight);
  }

  #scrolled() {
    const top = this.#top();
    const seen = Math.ceil(this.scroller.clientHeight / this.#rowHeight) + 1;
    const { first, count } = this.request;
    const isAbove = first === 0 || top >= first + PREFETCH_MARGIN;
    const isBelow = first + count >= this.total || top + seen <= first + count - PREFETCH_MARGIN;
    if (!isAbove || !isBelow || count < seen + OVERSCAN) {
      this.#updateRequest({ first: Math.max(0, top - OVERSCAN), count: Math.min(400, seen + 2 * OVERSCAN) });
    }
  }

  // -- drawing

  #head({ name, title, hint, sorts }) {
    const cell = el("div", { class: `c-${name}`, role: "columnheader", title: hint });
    if (sorts || name === "path") {
      cell.append(el("button", { type: "button", onclick: () => this.sort(name) }, title));
    } else {
      cell.append(title);
    }
    this.heads.set(name, cell);
    return cell;
  }

  #sorted() {
    for (const [name, cell] of this.heads) {
      if (name === this.request.sort) cell.setAttribute("aria-sort", name === "path" ? "none" : "descending");
      else cell.removeAttribute("aria-sort");
    }
  }

  #markSelected() {
    for (const row of this.rows.values()) {
      const is = row.line.path === this.selectedPath;
      if (is !== row.is) row.root.setAttribute("aria-selected", (row.is = is));
      if (is) this.scroller.setAttribute("aria-activedescendant", row.root.id);
    }
  }

  #row() {
    const row = { root: el("div", { class: "line", role: "row", id: `line-${++this.serial}` }) };
    for (const { name } of COLUMNS) {
      row.root.append((row[name] = el("div", { class: `c-${name}`, role: "gridcell" })));
    }
    row.twisty = el("button", { class: "twisty", type: "button", tabindex: -1, "aria-hidden": "true" });
    row.above = el("span", { class: "above" });
    row.own = el("span", { class: "name" });
    row.body = el("span", { class: "body" });
    row.path.append(row.twisty, row.above, row.own, row.body);
    row.bar = el("i", { class: "bar" });
    row.depth = el("span", {});
    row.queued.append(row.bar, row.depth);
    row.message = el("span", {});
    row.since = el("span", { class: "since" });
    row.age.append(row.message, row.since);
    // Act on the actor that was under the pointer at pointerdown; rows may reorder before the click.
    let pressed = null;
    row.root.addEventListener("pointerdown", () => (pressed = { ...row.line }));
    row.root.addEventListener("click", (event) => {
      const line = pressed ?? row.line;
      pressed = null;
      if (event.target === row.twisty) {
        this.fold(line.path, !line.open);
      } else {
        this.choose(line.path);
        this.#open(line.path);
      }
    });
    this.body.append(row.root);
    return row;
  }

  #draw(row, line) {
    const split = line.path.lastIndexOf("/") + 1;
    const flat = this.isFlat;
    row.line = line;
    row.isFlat = flat;
    row.root.setAttribute("aria-level", line.level + 1);
    row.root.dataset.state = line.state;
    row.path.style.paddingInlineStart = flat ? "" : `${Math.min(line.level, 24) * 16}px`;
    row.path.title = line.path;
    row.twisty.hidden = flat;
    row.twisty.disabled = !line.below;
    row.twisty.dataset.open = line.open;
    if (line.below && !flat) row.root.setAttribute("aria-expanded", line.open);
    else row.root.removeAttribute("aria-expanded");
    setText(row.above, flat ? line.path.slice(0, split) : "");
    setText(row.own, line.path.slice(split));
    const isSum = line.errors != null; // it is collapsed, and has the values of its whole subtree
    setText(row.body, isSum ? `${line.body} · with ${format.count(line.below)} below` : line.body);
    setText(row.state, line.state);
    setText(row.depth, line.queued ? format.count(line.queued) : "0");
    const full = isSum ? 0 : line.queued / line.capacity;
    row.bar.style.inlineSize = full < 0.1 ? "0" : `${Math.min(100, 100 * full)}%`;
    row.queued.classList.toggle("none", !line.queued);
    row.queued.classList.toggle("hot", full >= 0.5);
    setText(row.rate, format.rate(line.rate));
    row.rate.classList.toggle("none", !line.rate);
    setText(row.handled, format.count(line.handled));
    setText(row.restarts, format.count(line.restarts));
    row.restarts.classList.toggle("none", !line.restarts);
    const doing = [line.message, ...line.waiting_for.map((wait) => `waiting for ${format.wait(wait)}`)].filter(Boolean);
    setText(row.message, doing.join(", "));
    row.age.title = doing.join("\n");
    setText(row.since, line.message && line.age >= 0.001 ? format.time(line.age) : "");
    row.age.classList.toggle("hot", line.age >= 10);
    row.root.classList.toggle("busy", line.message != null);
    setText(row.error, line.errors > 1 ? `${format.count(line.errors)} errors, last: ${line.error}` : (line.error ?? ""));
    row.error.title = line.error ?? "";
  }
}

/** Returns the most recent paths that fit within the server's message size limit. */
function latest(paths) {
  let room = 25000;
  return paths.reverse().filter((path) => (room -= JSON.stringify(path).length + 1) > 0).reverse();
}

function isSame(old, line) {
  return old !== undefined && Object.keys(line).every((name) => old[name] === line[name]);
}
