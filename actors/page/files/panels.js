// Component tabs: jobs, entities, tubes, channels, schedules, leases and nodes. The server defines the columns.

import { el, setText } from "./dom.js";
import * as format from "./format.js";

const FORMATTERS = { count: format.count, rate: format.rate, bytes: format.bytes, time: format.time, date: format.date };

function write(cell, { kind, title }, value, target) {
  const isNone = target !== true && (value == null || value === "" || value === 0);
  cell.className = isNone ? `${kind} none` : kind;
  cell.dataset.title = title; // for narrow screens, which show no column headings
  if (target === true) return;
  setText(target || cell, value == null ? "–" : (FORMATTERS[kind] ?? String)(value));
  if (kind === "state") cell.dataset.state = value;
}

/** A table that reuses its elements, to preserve text selection and scroll position. */
class PanelTable {
  constructor({ title, columns }, fill) {
    this.fill = fill;
    this.columns = columns;
    this.note = el("small", {});
    this.age = el("small", { class: "age" });
    this.body = el("tbody", {});
    const heads = columns.map(({ kind, title }) => el("th", { class: kind, scope: "col" }, title));
    this.table = el(
      "div",
      { class: "plain", tabindex: 0, role: "group", "aria-label": title },
      el("table", {}, el("thead", {}, el("tr", {}, ...heads)), this.body),
    );
    this.empty = el("p", { class: "empty" }, "No entries.");
    this.root = el("section", {}, el("h2", {}, title, this.note, this.age), this.table, this.empty);
  }

  show({ note, rows, age, problem }) {
    setText(this.note, note);
    setText(this.age, [problem != null && `Cannot read the store (${problem})`, format.age("Read", age)].filter(Boolean).join(" · "));
    this.table.classList.toggle("stale", problem != null);
    this.table.hidden = !rows.length;
    this.empty.hidden = rows.length > 0 || !this.columns.length;
    while (this.body.rows.length > rows.length) this.body.lastChild.remove();
    for (const [number, row] of rows.entries()) {
      const line = this.body.rows[number] ?? this.body.appendChild(el("tr", {}, ...row.map(() => el("td"))));
      row.forEach((value, position) => {
        const [cell, column] = [line.cells[position], this.columns[position]];
        write(cell, column, value, this.fill(cell, column.title, row));
      });
    }
  }
}

export class Panels {
  /** `fill(cell, title, row)` returns an element for the cell's text, true if it has filled the cell, or false. */
  constructor(root, fill = () => false) {
    this.root = root;
    this.fill = fill;
    this.shape = "";
    this.tables = [];
  }

  show(tables) {
    const shape = JSON.stringify(tables.map(({ title, columns }) => [title, columns]));
    if (shape !== this.shape) {
      this.shape = shape;
      this.tables = tables.map((each) => new PanelTable(each, this.fill));
      this.root.replaceChildren(...this.tables.map((each) => each.root));
    }
    tables.forEach((each, number) => this.tables[number].show(each));
  }
}
