// The stored entities on the Entities tab. The view is in the URL fragment: `#entities` lists the failing ones,
// `#entities?type=TYPE&key=KEY` is one entity, and `#entities?key=KEY` those of any type.

import { confirmJobAction, confirmRedrive } from "./admin.js";
import { byId, el, setText } from "./dom.js";
import * as format from "./format.js";
import { ageOf, link, query, Resource } from "./job-requests.js";
import { buttons, entityLink, relative } from "./job-views.js";

const SECTIONS = [["reminders", "Reminders"], ["pending", "Pending messages"], ["dead_letters", "Dead letters"]];

export class Entities {
  #resource = new Resource(() => this.#update());
  #route = "";
  #access = null;
  #rendered = "";

  constructor() {
    const onkeydown = ({ key, target }) => key === "Enter" && (location.hash = `#entities${query({ key: target.value.toWellFormed() })}`);
    const label = "Find an entity by key or Type:key";
    byId("entities").append(
      el("div", { class: "tools" },
        el("input", { id: "entity-search", type: "search", placeholder: label, "aria-label": label, maxlength: 1024, autocomplete: "off", spellcheck: "false", onkeydown }),
        el("kbd", { "aria-hidden": "true" }, "/"),
        el("small", { id: "entity-age", class: "age" }),
        el("a", { id: "entity-back", href: "#entities" }, "← Failing entities")),
      el("p", { id: "entity-problem", class: "notice", role: "alert" }),
      el("div", { id: "entity-view" }));
  }

  /** Shows the view that a query string names. */
  open(search) {
    const { type, key, hex, whole } = Object.fromEntries(new URLSearchParams(search));
    const route = query({ type, key, hex, whole });
    if (route === this.#route) return;
    this.#route = route;
    byId("entity-search").value = key ? [type, key].filter(Boolean).join(":") : "";
    document.body.toggleAttribute("data-entity", route !== "");
    this.#update();
  }

  /** Refreshes the view while the tab is open. The arguments are those of `Jobs.show`. */
  show(hasToken, redacted) {
    const isAuthorized = !redacted;
    this.#access = { hasToken, isAuthorized, canAct: Boolean(hasToken || isAuthorized) };
    this.#update();
  }

  #update() {
    const { isAuthorized, canAct } = this.#access ?? {};
    if (this.#access) this.#resource.follow(this.#route ? `entities/entity.json${this.#route}` : "entities/failing.json", this.#access);
    const { data, problem, redacted } = this.#resource.response;
    byId("entity-view").classList.toggle("stale", problem != null);
    setText(byId("entity-problem"), problem ?? "");
    setText(byId("entity-age"), ageOf(this.#resource.response));
    const button = (entity) => el("button", {
      type: "button", "data-action": "redrive", disabled: !canAct || redacted,
      title: canAct ? null : "Actions need an admin token or a login. Or use tenure entities redrive.",
      onclick: () => confirmRedrive(entity, isAuthorized, () => this.#resource.reload()),
    }, this.#route ? "Run failing deliveries now" : "Run now");
    const hooks = { canAct, act: (action, job) => confirmJobAction(action, job, isAuthorized, () => this.#resource.reload()) };
    const text = JSON.stringify([data, canAct]); // unchanged content keeps the focus and the text selection
    if (text !== this.#rendered) byId("entity-view").replaceChildren(...(!data ? [] : this.#route ? found(data, button, hooks, this.#route) : failing(data, redacted, button)));
    this.#rendered = text;
    for (const each of document.querySelectorAll("#entities time")) setText(each, relative(each.dataset.at));
  }
}

const since = (seconds) => el("time", { "data-at": seconds, title: format.date(seconds) });

function failing({ entities, has_more: hasMore, is_readable: isReadable }, redacted, button) {
  const note = !isReadable ? "cannot be listed, because the store is in memory"
    : hasMore ? `the first ${entities.length}; tenure entities list --failing has all` : entities.length ? "over all processes" : "none";
  const rows = entities.map((entity) => el("li", {},
    el("div", {},
      el("p", {}, redacted ? `${entity.type} ${entity.key}` : entityLink(entity)),
      el("p", { class: "error" }, entity.error),
      el("small", {}, [entity.retrying && `${format.count(entity.retrying)} retrying`, entity.dead_letters && format.counted(entity.dead_letters, "dead letter")].filter(Boolean).join(" · "))),
    button(entity)));
  return [el("h2", {}, "Failing entities", el("small", {}, note)), el("ul", { id: "failing", class: "rows" }, ...rows)];
}

function found({ entities, is_readable: isReadable }, button, hooks, route) {
  if (!isReadable) return [el("p", { class: "empty" }, "Entities cannot be shown, because the store is in memory.")];
  if (!entities.length) return [el("p", { class: "empty" }, "No stored entity has this key. Case and spaces matter.")];
  const isWhole = new URLSearchParams(route).has("whole");
  return entities.map((entity) => {
    const isFailing = entity.dead_letters.length || SECTIONS.some(([name]) => entity[name].some((each) => each.error));
    const section = (name, title, row) => {
      const [count, shown] = [entity.counts[name], entity[name]];
      const note = count > shown.length ? `${shown.length} of ${format.count(count)}` : count ? format.count(count) : "none";
      return el("section", { "data-section": name }, el("h3", {}, title, el("small", {}, note)), el("ul", { class: "rows" }, ...shown.map(row)));
    };
    return el("article", {},
      el("header", {}, el("h2", {}, `${entity.type} ${entity.key}`, el("small", {}, `partition ${entity.partition}`)), isFailing ? button(entity) : null),
      entity.is_long && !isWhole ? el("p", { class: "cut" }, "Long values and lists are truncated. ", el("a", { href: `#entities${route}&whole=1` }, "Show all")) : null,
      section("jobs", "Unfinished and failed jobs", (job) => jobRow(job, hooks)),
      ...SECTIONS.map(([name, title]) => section(name, title, messageRow)),
      el("h3", {}, "State", el("small", {}, entity.version == null ? "none" : `version ${entity.version}`)),
      entity.version == null ? null : el("pre", {}, entity.state.join("\n")));
  });
}

function jobRow(job, hooks) {
  const time = ["due", "started", "finished"].find((name) => job[`${name}_at`] != null);
  return el("li", {}, el("div", {},
    el("p", {}, link({ id: job.id }, { class: "call" }, el("b", {}, job.job), ` ${job.id}`)),
    job.error && el("p", { class: "error" }, job.error),
    job.reason && el("p", { class: "reason" }, `${job.reason.text} ${job.reason.detail ?? ""}`),
    el("small", {}, el("span", { class: "state", "data-state": job.state }, job.state),
      ...(time ? [` · ${time} `, since(job[`${time}_at`])] : []), job.failures ? ` · ${format.counted(job.failures, "failed attempt")}` : null)), ...buttons(job, hooks));
}

function messageRow({ reminder, message_type: type, message, due, every, attempts, error }) {
  const at = Date.parse(due) / 1000; // "now" and "never" are no dates
  return el("li", {}, el("div", {},
    el("p", { class: "call" }, reminder == null ? null : `${reminder}: `, el("b", {}, type), ` ${message}`),
    error ? el("p", { class: "error" }, error) : null,
    el("small", {}, ...(due == null ? ["no attempts left"] : [error ? "next try " : "due ", at ? since(at) : due]),
      every ? ` · every ${format.time(every)}` : null, attempts ? ` · ${format.counted(attempts, "attempt")}` : null)));
}
