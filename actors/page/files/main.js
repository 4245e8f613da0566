// Entry point: routes server updates to the components, and user input to the server.

import { Detail } from "./detail.js";
import { byId, el, setText } from "./dom.js";
import * as format from "./format.js";
import { Connection } from "./connection.js";
import { confirmAction, signIn } from "./admin.js";
import { Entities } from "./entities.js";
import { Jobs } from "./jobs.js";
import { Panels } from "./panels.js";
import { Plot } from "./plot.js";
import { Table } from "./table.js";

const KEYS = [
  ["↑ ↓", "select an actor"],
  ["→ ←", "expand or collapse"],
  ["Enter", "show details"],
  ["Esc", "close"],
  ["/", "filter actors, or find a job or an entity"],
  ["s", "sort by another column"],
  ["1 to 9", "switch tabs"],
  ["?", "show this help"],
];

/** Rounds a byte axis up to a power of two: 64 MB, 128 MB. */
const nextPowerOfTwo = (value) => 2 ** Math.ceil(Math.log2(value * 1.1));

const plots = [
  new Plot({ title: "Messages per second", value: ([, rate]) => rate, show: format.rate, minScale: 10 }),
  new Plot({ title: "Queued", value: ([, , queued]) => queued, show: format.count, minScale: 10 }),
  new Plot({
    title: "Event loop lag", value: ([, , , , delay]) => delay, show: format.time, minScale: 0.005,
    note: "How late timers fire. High values mean that a task is blocking the event loop",
  }),
  new Plot({ title: "Memory", value: ([, , , , , memory]) => memory, show: format.bytes, minScale: 1 << 20, ceiling: nextPowerOfTwo }),
];
byId("plots").append(...plots.map((plot) => plot.root));

const link = new Connection({ state: showConnection, message: show });
const table = new Table(byId("table"), { updateRequest: (request) => link.updateRequest(request), open: visit });
const detail = new Detail(byId("detail"), { close: () => visit(null), confirmAction });
const panels = new Panels(byId("tables"), (...cell) => jobs.fillScheduleCell(...cell));
const jobs = new Jobs();
const entities = new Entities();
let tab = "actors";
let head = {};
let updatedAt = null; // in seconds

// -- server updates

function show(message, redacted) {
  updatedAt = Date.now() / 1000;
  if (message.head) showHead((head = message.head));
  showAccess(redacted);
  if (message.begins) plots.forEach((plot) => plot.clear());
  if (message.points?.length) plots.forEach((plot) => plot.add(message.points));
  if (message.total != null) {
    table.show(message);
    showCount(message.total);
  }
  if ("actor" in message) detail.show(message, head.orders, redacted);
  if (message.jobs) jobs.show(message.jobs, message.part, head.orders, redacted);
  else if (message.part) panels.show(jobs.withRunButtons(message.part, head.orders, redacted));
  if (tab === "entities") entities.show(head.orders, redacted);
}

function showHead({ system, node, uptime, left, crashes, dead, tabs, home }) {
  setText(byId("system"), system);
  byId("system").title = system;
  document.title = `${system} · Tenure`;
  const some = (value, ...names) => value > 0 && format.counted(value, ...names);
  const facts = [
    node && node !== system ? `node ${node}` : "",
    left != null ? `shutting down, at most ${format.time(Math.max(0, Math.ceil(left)))} more` : `up ${format.time(Math.floor(uptime))}`,
    home ? some(crashes, "error") : some(crashes, "crash", "crashes"), // the count includes failed attempts
    some(dead, "dead letter"),
  ];
  setText(byId("facts"), facts.filter(Boolean).join(" · "));
  document.body.toggleAttribute("data-stopping", left != null);
  showTabs(tabs);
  selectTab();
}

function showAccess(redacted) {
  const hasLostAccess = redacted && byId("redacted").hidden;
  if (hasLostAccess) detail.open(detail.path); // it would keep a section in which text is selected
  byId("redacted").hidden = !redacted;
  byId("with-token").hidden = !head.orders;
  byId("without-token").hidden = head.orders;
  if (!redacted && detail.path?.includes(":[redacted]")) visit(null); // the actor is now listed under its real path
}

function showCount(total) {
  const filtered = table.request.filter.trim() !== "";
  setText(byId("shown"), filtered ? `${format.count(total)} of ${format.count(head.actors)}` : format.counted(head.actors, "actor"));
  if (!total) {
    table.empty.replaceChildren(
      filtered ? "No actors match this filter. " : "No actors yet.",
      filtered ? el("button", { type: "button", onclick: clearFilter }, "Show all") : "",
    );
  }
}

function showTabs(tabs) {
  const root = byId("tabs");
  const names = tabs.map(([name]) => name).join();
  if (root.dataset.names !== names) {
    root.dataset.names = names;
    root.replaceChildren(
      ...tabs.map(([name, title]) =>
        el("button", { type: "button", role: "tab", "data-tab": name, onclick: () => go(`#${name}`) }, title)),
    );
  }
}

function showConnection(state, { until, reason } = {}) {
  document.body.dataset.link = state;
  setText(byId("link"), { connecting: "Connecting", live: "Live", late: "Waiting for the server", lost: "Not connected", full: "Too many viewers" }[state]);
  if (state !== "live" && updatedAt != null) {
    setText(byId("facts"), `last update ${format.date(updatedAt)}`);
    document.body.removeAttribute("data-stopping");
  }
  byId("lost").hidden = until == null;
  clearInterval(showConnection.timer);
  if (until == null) return;
  const updateCountdown = () => {
    const left = Math.max(0, Math.ceil((until - Date.now()) / 1000));
    const what = state === "full" ? `${reason}.` : `No connection to the server${reason ? ` (${reason})` : ""}. Showing the last data received.`;
    setText(byId("lost-text"), `${what} ${left ? `Retrying in ${left} s.` : "Reconnecting…"}`);
  };
  updateCountdown();
  showConnection.timer = setInterval(updateCountdown, 500);
}

// -- user input

/** Changes the view. It is in the URL fragment, so that it can be shared and survives a reload. */
function go(hash) {
  if (hash !== location.hash) history.pushState(null, "", hash);
  opened();
}

/** Opens the detail pane, or with null closes it. */
function visit(path) {
  go(path == null ? "#actors" : `#${encodeURI(path)}`);
}

/** Returns the view that the URL fragment names, which is `#/PATH` for an actor, or `#TAB` with any `?QUERY`. */
function route() {
  const [, name, search = ""] = /^#([a-z]+)(\?.*)?$/.exec(location.hash) ?? [];
  try {
    return location.hash.startsWith("#/") ? { name: "actors", path: decodeURI(location.hash.slice(1)) } : { name, search };
  } catch {
    return { name: "actors" };
  }
}

function opened() {
  const { name, search, path = null } = route();
  jobs.open(name === "jobs" ? search : "");
  entities.open(name === "entities" ? search : "");
  selectTab();
  if (path === detail.path) return;
  document.body.toggleAttribute("data-detail", path != null);
  detail.open(path);
  if (path != null) table.choose(path);
  else table.focus();
  link.updateRequest({ actor: path });
}

/** Selects the tab that the URL names, if the system has it. */
function selectTab() {
  const wanted = route().name ?? head.home;
  const name = head.tabs?.some(([each]) => each === wanted) ? wanted : "actors";
  for (const each of byId("tabs").children) each.setAttribute("aria-selected", each.dataset.tab === name);
  if (name === tab) return;
  tab = name;
  byId("actors").hidden = name !== "actors";
  byId("jobs").hidden = name !== "jobs";
  byId("part").hidden = name === "actors" || name === "jobs";
  byId("entities").hidden = name !== "entities";
  byId("plots").hidden = name === "jobs";
  byId("job-plots").hidden = name !== "jobs";
  document.body.dataset.view = name;
  panels.show([]);
  link.updateRequest({ tab: name === "actors" ? "" : name });
}

function clearFilter() {
  byId("filter").value = "";
  table.filter("");
  table.focus();
}

function applyTheme(theme) {
  document.documentElement.dataset.theme = theme;
  setText(byId("theme"), { auto: "Auto", light: "Light", dark: "Dark" }[theme]);
  byId("theme").title = "Theme: system, light or dark";
}

function showKeys() {
  const dialog = byId("keys");
  dialog.replaceChildren(
    el("h2", { id: "keys-title" }, "Keyboard shortcuts"),
    el("dl", {}, ...KEYS.map(([key, what]) => el("div", {}, el("dt", {}, el("kbd", {}, key)), el("dd", {}, what)))),
    el("p", { class: "buttons" }, el("button", { type: "button", onclick: () => dialog.close() }, "Close")),
  );
  dialog.showModal();
}

function press(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
  if (event.target.matches(":is(#jobs, #entities) :is(input, select)")) return;
  const isTyping = event.target.matches("input");
  if (event.key === "Escape") {
    if (isTyping) clearFilter();
    else if (detail.path != null) visit(null);
  } else if (isTyping) {
    if (event.key === "Enter" || event.key === "ArrowDown") {
      table.focus();
      table.move(0);
    } else return;
  } else if (event.key === "/" && tab === "entities") {
    byId("entity-search").select();
  } else if (event.key === "/") {
    if (tab !== "jobs" && tab !== "actors") go("#actors");
    byId(tab === "jobs" ? "job-search" : "filter").select();
  } else if (event.key === "?") {
    showKeys();
  } else if (event.key === "s") {
    const order = ["path", "rate", "queued", "handled", "restarts", "age"];
    table.sort(order[(order.indexOf(table.request.sort) + 1) % order.length]);
  } else if (/^[1-9]$/.test(event.key)) {
    byId("tabs").children[event.key - 1]?.click();
  } else {
    if (document.activeElement === document.body && tab === "actors") {
      table.focus();
      table.key(event);
    }
    return;
  }
  event.preventDefault();
}

byId("filter").addEventListener("input", (event) => table.filter(event.target.value.toWellFormed()));
byId("retry").addEventListener("click", () => link.open());
byId("sign-in").addEventListener("click", () => signIn());
byId("help").addEventListener("click", showKeys);
byId("theme").addEventListener("click", () => {
  const themes = ["auto", "light", "dark"];
  const next = themes[(themes.indexOf(document.documentElement.dataset.theme) + 1) % themes.length];
  localStorage.setItem("theme", next);
  applyTheme(next);
});
addEventListener("keydown", press);
addEventListener("hashchange", opened);
addEventListener("popstate", opened);

applyTheme(localStorage.getItem("theme") ?? "auto");
byId("filter").value = table.request.filter;
Object.assign(link.request, table.request);
opened();
link.open();
