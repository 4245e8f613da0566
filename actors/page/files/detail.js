// The detail pane: one actor's state, related actors and admin actions.

import { el, setText } from "./dom.js";
import * as format from "./format.js";
import { Plot } from "./plot.js";

const ENTITY_PATH = /:[^/]*#\d+/;

export class Detail {
  /** `hooks`: `open(path)` shows another actor, `close()` hides the pane, `confirmAction(name, path)` stops or restarts one. */
  constructor(root, hooks) {
    this.root = root;
    this.hooks = hooks;
    this.path = null;
    this.sections = new Map();
    this.rate = new Plot({ title: "Handled per second", value: ([, rate]) => rate, show: format.rate });
    this.depth = new Plot({ title: "Queued", value: ([, , queued]) => queued, show: format.count });
    this.trail = el("nav", { class: "trail", "aria-label": "Ancestors" });
    this.title = el("h2", { tabindex: -1 });
    this.state = el("span", { class: "state" });
    this.body = el("span", { class: "body" });
    this.facts = el("dl", {});
    this.rest = el("div", { class: "rest" });
    this.since = el("span", {});
    this.ago = el("p", { class: "none" });
    const button = (name, title) => el("button", { type: "button", onclick: () => hooks.confirmAction(name, this.path) }, title);
    this.restart = button("restart", "Restart…");
    this.stop = button("stop", "Stop…");
    this.orders = el("p", { class: "orders", hidden: true }, this.restart, this.stop);
    root.append(
      el("header", {},
        el("div", {}, this.trail, this.title, el("p", {}, this.state, " ", this.body), this.orders),
        el("button", { class: "quiet", type: "button", "aria-label": "Close", title: "Close (Esc)", onclick: hooks.close }, "✕")),
      el("div", { class: "inside" }, this.facts, el("div", { class: "pair" }, this.rate.root, this.depth.root), this.rest),
    );
  }

  open(path) {
    this.path = path;
    this.root.hidden = path == null;
    if (path == null) return;
    this.rate.clear();
    this.depth.clear();
    this.sections.clear();
    this.rest.replaceChildren();
    this.facts.replaceChildren();
    this.orders.hidden = true;
    this.#name(path);
    setText(this.state, "");
    setText(this.body, "");
    this.root.querySelector(".inside").scrollTop = 0;
  }

  show({ actor, track, fresh }, adminEnabled, redacted) {
    if (this.path == null || (actor && actor.path !== this.path)) return;
    this.root.classList.toggle("gone", actor === null);
    const isHidden = redacted && ENTITY_PATH.test(this.path) && !this.path.includes(":[redacted]");
    const state = actor?.state ?? (isHidden ? "unknown" : "ended");
    setText(this.state, state);
    this.state.dataset.state = state;
    if (actor === null) {
      const text = isHidden ? "Sign in to see an entity." : "There is no actor at this path: it has stopped or has not started yet.";
      this.#section("gone", text, () => [text]);
      this.#keepSections(["gone"]);
      this.orders.hidden = true;
      return;
    }
    if (fresh) {
      this.rate.clear();
      this.depth.clear();
    }
    this.rate.add(track);
    this.depth.add(track);
    setText(this.body, actor.body);
    this.#renderCounters(actor);
    this.#renderSections(actor);
    this.#renderActions(actor, adminEnabled);
  }

  /** Rebuilds a section only when `data` changes, to preserve hover state and text selection. */
  #section(name, data, make) {
    const serialized = JSON.stringify(data);
    let section = this.sections.get(name);
    if (!section) {
      section = { root: el("section", {}) };
      this.sections.set(name, section);
    }
    if (section.serialized !== serialized && !isSelecting(section.root)) {
      section.serialized = serialized;
      section.root.replaceChildren(...make());
    }
  }

  /** Keeps only the named sections, in this order. */
  #keepSections(names) {
    const roots = names.map((name) => this.sections.get(name).root);
    const old = [...this.rest.children];
    for (const name of this.sections.keys()) if (!names.includes(name)) this.sections.delete(name);
    if (roots.length !== old.length || roots.some((root, position) => root !== old[position])) this.rest.replaceChildren(...roots);
  }

  #name(path) {
    const names = path.split("/").slice(1);
    this.trail.replaceChildren(
      ...names.slice(0, -1).flatMap((name, position) => ["/", this.#link(`/${names.slice(0, position + 1).join("/")}`, name)]),
      "/",
    );
    setText(this.title, names.at(-1));
  }

  #link(path, text = path) {
    return el("a", { href: `#${encodeURI(path)}`, title: path }, text);
  }

  #renderCounters(actor) {
    const facts = [
      ["Queued", `${format.count(actor.queued)} of ${format.count(actor.capacity)}`, `When full: ${actor.policy.replaceAll("_", " ")}`],
      ["Handled", format.count(actor.handled)],
      ["Restarts", format.count(actor.restarts), actor.restart ? `Restart policy: ${actor.restart}` : "Unsupervised"],
    ];
    if (actor.dropped) facts.push(["Dropped", format.count(actor.dropped), "Messages dropped because the mailbox was full"]);
    if (actor.abandoned) facts.push(["Abandoned", format.count(actor.abandoned), "Requests whose callers stopped waiting"]);
    if (actor.timers) facts.push(["Timers", format.count(actor.timers)]);
    this.facts.replaceChildren(...facts.map(([name, value, hint]) => el("div", { title: hint }, el("dt", {}, name), el("dd", {}, value))));
  }

  #renderSections(actor) {
    const names = [];
    const add = (title, data, make) => {
      names.push(title);
      this.#section(title, data, () => [el("h3", {}, title), ...make()]);
    };
    for (const { label, age, stack } of actor.jobs) {
      add(label, stack, () => [el("p", {}), el("ol", { class: "stack" }, ...stack.map(frame))]);
      setText(this.sections.get(label).root.children[1], `Running for ${format.time(Math.floor(age))}`);
    }
    const moreJobs = actor.job_count - actor.jobs.length;
    if (moreJobs) add("Newer jobs", moreJobs, () => [el("p", {}, `${format.count(moreJobs)} more`)]);
    if (actor.message && !actor.jobs.length) {
      add("Current message", [actor.message, actor.sender], () => [
        el("p", {}, el("b", {}, actor.message), this.since, ...(actor.sender ? [", from ", this.#link(actor.sender)] : [])),
      ]);
      setText(this.since, actor.age >= 0.001 ? ` for ${format.time(actor.age)}` : "");
    }
    if (actor.waiting_for.length) {
      add("Waiting for", actor.waiting_for, () => actor.waiting_for.map((wait) => el("p", {}, format.wait(wait))));
    }
    if (actor.stack.length && !actor.jobs.length) add("Stack", actor.stack, () => [el("ol", { class: "stack" }, ...actor.stack.map(frame))]);
    if (actor.error) {
      const { error, error_handling: handling, error_location: location } = actor;
      add("Last error", [error, handling, location], () => [
        el("p", { class: "error" }, error),
        handling && el("p", {}, "While handling ", el("b", {}, handling)),
        location && el("ol", { class: "stack", "aria-label": "Raised at" }, frame(location)),
        this.ago,
      ].filter(Boolean));
      setText(this.ago, `${format.time(actor.error_age)} ago`);
    }
    const queued = Object.entries(actor.mailbox);
    if (queued.length) {
      const chips = () => queued.map(([name, number]) => el("li", {}, name, el("b", {}, ` × ${format.count(number)}`)));
      add("Mailbox", queued, () => [el("ul", { class: "chips" }, ...chips())]);
    }
    if (actor.budget) add("Budget", actor.budget, () => budget(actor.budget));
    const actors = (title, paths, total) => {
      if (paths.length) add(title, [paths, total], () => this.#actors(paths, total));
    };
    actors("Children", actor.children, actor.child_count);
    actors("Watched by", actor.watchers, actor.watcher_count);
    actors("Watches", actor.watching, actor.watching_count);
    this.#keepSections(names);
  }

  #actors(paths, total) {
    const more = total > paths.length ? [el("p", { class: "none" }, `and ${format.count(total - paths.length)} more`)] : [];
    return [el("ul", { class: "actors" }, ...paths.map((path) => el("li", {}, this.#link(path)))), ...more];
  }

  #renderActions(actor, adminEnabled) {
    const isFixed = actor.state !== "restarting" && (!actor.restart || actor.restart === "temporary");
    this.orders.hidden = !adminEnabled || actor.path.includes(":[redacted]");
    this.restart.disabled = isFixed;
    this.restart.title = isFixed ? "Failed, temporary and unsupervised actors cannot be restarted" : "";
  }
}

/** Returns whether text inside `root` is selected. Rebuilding it would clear the selection. */
function isSelecting(root) {
  const selection = getSelection();
  return selection?.type === "Range" && root.contains(selection.anchorNode);
}

/** Renders a stack frame such as `/path/to/file.py:12 in function`. */
function frame(line) {
  const [, file, number, name] = /^(.*):(\d+) in (.*)$/.exec(line) ?? [null, line, "", ""];
  const short = file.split("/").slice(-2).join("/");
  return el("li", { title: line }, name || short, name ? el("small", {}, `${short}:${number}`) : null);
}

function budget({ path, count, most, size, most_bytes: mostBytes }) {
  const meter = (value, limit, show) =>
    limit == null ? null : el("p", {}, el("meter", { value, max: limit, high: limit * 0.8 }), ` ${show(value)} of ${show(limit)}`);
  const messages = (value) => format.counted(value, "message");
  return [el("p", {}, path), meter(count, most, messages), meter(size, mostBytes, format.bytes)].filter(Boolean);
}
