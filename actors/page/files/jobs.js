// The Jobs tab. Its view is in the URL fragment: `#jobs` is the overview, `#jobs?state=failed&job=NAME&match=TEXT`
// a list, and `#jobs?id=ID` one job.

import { confirmJobAction, confirmPause, confirmSelection } from "./admin.js";
import { byId, el, setText } from "./dom.js";
import * as format from "./format.js";
import { ageOf, link, query, Resource, STATES } from "./job-requests.js";
import * as views from "./job-views.js";
import { Panels } from "./panels.js";
import { Plot } from "./plot.js";

const MAX_RUNNING = 200;

const PLOTS = [
  ["Finished per second", format.rate, 10],
  ["Failed in the last minute", format.count, 10],
  ["Longest wait", format.time, 10],
  ["Waiting", format.count, 10],
];

export class Jobs {
  #plots = PLOTS.map(([title, show, minScale], number) => new Plot({
    title, value: (sample) => sample[number + 1], show, minScale, maxGap: 90, note: "Over all processes, since this page was loaded",
  }));
  #table = new Panels(byId("queues"), (cell, title, row) => this.#fillCell(cell, title, row));
  #resource = new Resource(() => this.#showResponse());
  #query = null;
  #route = {};
  #guess = null; // the last search, if it was taken for an id
  #queues = []; // the rows of the table, by column title
  #summary = { workers: [], schedules: [], has_table: true };
  #access = {};
  #plottedAt = 0;
  #rendered = {};

  constructor() {
    byId("job-plots").append(...this.#plots.map((plot) => plot.root));
    byId("job-name").addEventListener("change", (event) => go({ state: this.#route.state ?? "all", job: event.target.value, match: this.#route.match }));
    byId("job-search").addEventListener("keydown", (event) => event.key === "Enter" && this.#search(event.target.value));
  }

  /** Shows the view that a query string names. */
  open(search) {
    if (search === this.#query) return;
    this.#query = search;
    const route = Object.fromEntries(new URLSearchParams(search));
    if ((route.job || route.match) && !route.id) route.state ??= "all";
    if (!route.id) byId("job-search").value = route.match ?? "";
    this.#route = route;
    document.body.dataset.jobs = route.id ? "job" : route.state ? "list" : "overview";
    byId("jobs").scrollTop = 0;
    this.#update();
  }

  /** `hasToken` says whether the server has an admin token, and `redacted` whether it has refused this viewer. */
  show(summary, tables, hasToken, redacted) {
    const { problem, sample, unserved, removed, missed } = summary;
    this.#setAccess(hasToken, redacted);
    this.#summary = summary;
    if (sample && sample[0] > this.#plottedAt) {
      this.#plottedAt = sample[0];
      for (const plot of this.#plots) if (plot.value(sample) != null) plot.add([sample]);
    }
    document.body.toggleAttribute("data-stale", problem != null);
    const since = sample ? ` Showing the data of ${format.date(sample[0])}.` : "";
    setText(byId("stale"), problem == null ? "" : `Cannot read the store (${problem}).${since}`);
    setText(byId("unserved"), [
      unserved.length && `No process serves the backlog of ${unserved.join(", ")}. Start one, and check its TENURE_JOBS or jobs= setting.`,
      removed.length && `This version does not define ${removed.join(", ")}, and no process serves that backlog. Restore the job (after a rename, pass the old name as name=), or cancel its calls.`,
      missed.length && `No process has enqueued the last tick of ${missed.join(", ")}.`,
    ].filter(Boolean).join(" "));
    byId("enable-actions").hidden = this.#access.canAct;
    const [{ columns = [], rows = [] } = {}] = tables;
    this.#queues = rows.map((row) => Object.fromEntries(columns.map(({ title }, position) => [title, row[position]])));
    this.#table.show(tables.map(withActions));
    this.#update();
  }

  #setAccess(hasToken, redacted) {
    const isAuthorized = !redacted;
    this.#access = { hasToken, isAuthorized, canAct: hasToken || isAuthorized };
  }

  #search(text) {
    const wanted = text.trim().toWellFormed();
    const { job, state = this.#summary.has_table ? "all" : "failed", match } = this.#route;
    const inLogLine = /\b[0-9a-fA-F]{24}\b|[\w.-]+-\d{8}T\d{6}Z/.exec(wanted)?.[0];
    const id = inLogLine ?? (this.#access.isAuthorized ? null : wanted); // only an id can be found without signing in
    this.#guess = id ? { id, text: wanted } : null;
    if (this.#queues.some((queue) => queue.Job === wanted)) go({ state: "all", job: wanted });
    else if (id) go({ id });
    else if (wanted && wanted === match && !this.#route.id) this.#resource.searchAgain();
    else if (wanted || match) go({ state, job, match: wanted });
  }

  /** Returns the tables of another tab, with a column for `fillScheduleCell` in that of the app's schedules. */
  withRunButtons(tables, hasToken, redacted) {
    this.#setAccess(hasToken, redacted);
    return tables.map((table) => (table.title === "Cron jobs" ? withActions(table) : table));
  }

  fillScheduleCell(cell, title, [job]) {
    if (title === "Job" && this.#summary.has_table) return linkIn(cell, { state: "all", job });
    if (title !== "Action") return false;
    const key = JSON.stringify([job, this.#access.canAct]);
    if (cell.dataset.key !== key) cell.replaceChildren(this.#runButton(job));
    cell.dataset.key = key;
    return true;
  }

  #url() {
    const { id, job, state, match, after, whole } = this.#route;
    if (id) return `jobs/job.json${query({ id, whole })}`;
    if (state) return `jobs/list.json${query({ job, state: state === "all" ? "" : state, match, after })}`;
    return this.#summary.has_table ? `jobs/list.json?state=running&limit=${MAX_RUNNING}` : null;
  }

  #showResponse() {
    // What looked like a job's id can be an argument, such as the id of a document.
    if (this.#resource.response.isMissing && this.#guess && this.#guess.id === this.#route.id) {
      location.replace(`#jobs${query({ state: this.#summary.has_table ? "all" : "failed", match: this.#guess.text })}`);
      return;
    }
    this.#update();
  }

  #update() {
    const { id, state, whole } = this.#route;
    const hooks = { canAct: this.#access.canAct, act: (action, job) => this.#act(action, { job: job.job, id: job.id, state: job.state }) };
    if (this.#summary.sample !== undefined) this.#resource.follow(this.#url(), this.#access);
    const { data, problem } = this.#resource.response;
    for (const id of ["workers", "job-list", "job-page"]) byId(id).classList.toggle("stale", problem != null);
    this.#showFilters();
    setText(byId("job-problem"), problem ?? "");
    setText(byId("job-age"), [format.age("Counted", this.#summary.age), ageOf(this.#resource.response)].filter(Boolean).join(" · "));
    if (id) this.#render("job-page", data, () => (data ? views.page(data, hooks, whole) : []));
    else if (state) this.#showList(data, hooks);
    else this.#showWorkers(data);
    for (const each of document.querySelectorAll("#jobs time")) setText(each, views.relative(each.dataset.at));
  }

  /** Returns the number of jobs in a state, in the queues that the route selects, if that is known. */
  #total(state) {
    const { job } = this.#route;
    return job ? this.#queues.find((queue) => queue.Job === job)?.[views.capitalized(state)] : this.#summary.totals?.[state];
  }

  #showFilters() {
    const { id, job, state, match } = this.#route;
    const states = this.#summary.has_table ? ["all", ...STATES] : ["failed"];
    this.#render("job-states", [job, state, id, match, states], () => [
      link({}, { "aria-current": !id && !state && "page" }, "Overview"),
      ...states.map((each) => link({ state: each, job, match }, { "aria-current": each === state && "page", "data-state": each }, views.capitalized(each), el("b", {}))),
    ]);
    for (const each of byId("job-states").querySelectorAll("[data-state]:not([data-state=all])")) {
      const total = this.#total(each.dataset.state);
      setText(each.lastChild, total != null && !match ? format.count(total) : "");
      each.lastChild.className = total ? "" : "none";
    }
    const names = [...new Set([...this.#queues.map((queue) => queue.Job), ...(job ? [job] : [])])];
    this.#render("job-name", [names, job], () => [
      el("option", { value: "" }, "All jobs"), ...names.map((name) => el("option", { value: name, selected: name === job }, name)),
    ]);
  }

  #showList(data, hooks) {
    const { job, state, match, after } = this.#route;
    // Among jobs in any state, the buttons of a search apply to the failed ones.
    const target = state === "all" && match ? "failed" : state;
    const actions = data?.jobs.some((each) => each.state === target) ? views.actionsFor(target) : [];
    const queue = this.#summary.has_table && this.#queues.find((each) => each.Job === job);
    const isSchedule = this.#summary.schedules.includes(job);
    this.#render("job-actions", [actions, job, state, match, queue?.State === "paused", Boolean(queue), isSchedule], () => [
      ...actions.map((action) => {
        const onclick = () => confirmSelection(action, { job, state: target, match }, this.#access.isAuthorized, () => this.#resource.reload());
        const [verb, now = ""] = views.label(action, target).split(/(?= )/);
        const which = match ? (target === state ? " matching" : " matching failed") : " all";
        return el("button", { type: "button", id: `${action}-all`, disabled: !hooks.canAct, onclick }, verb + which + now);
      }),
      ...(isSchedule ? [this.#runButton(job)] : []),
      ...(queue ? [this.#pauseButton(job, queue.State === "paused")] : []),
    ]);
    this.#render("job-list", data?.jobs, () => (data?.jobs ?? []).map((each) => views.row(each, hooks)));
    const what = `${state === "all" ? "" : `${state} `}jobs${job ? ` of ${job}` : ""}${match ? ` match “${match}”` : ""}`;
    const isSearching = match && (data ? data.isPartial : !this.#resource.response.problem);
    const progress = data ? `Searched ${format.counted(data.searched, "job")}…` : "Searching…";
    const hint = match && ["all", "succeeded"].includes(state) ? " A succeeded job expires, and keeps its arguments only with keep_result." : "";
    setText(byId("no-jobs"), isSearching ? progress : data?.jobs.length === 0 ? `No ${after ? "older " : ""}${what}.${hint}` : "");
    this.#render("job-pages", [this.#route, data?.after, data?.searchedAt], () => [
      data?.searchedAt && views.searchNote(data.searchedAt, () => this.#resource.searchAgain()),
      after && link({ state, job, match }, {}, "← Newest"), data?.after && link({ state, job, match, after: data.after }, { rel: "next" }, "Older →"),
    ].filter(Boolean));
  }

  #showWorkers(data) {
    const running = Map.groupBy(data?.jobs ?? [], (job) => job.worker ?? "Unknown process");
    const workers = this.#summary.workers.map(([name, joinedAt, jobs]) => ({ name, joinedAt, jobs }));
    for (const name of running.keys()) if (!workers.some((each) => each.name === name)) workers.push({ name, jobs: [] });
    for (const each of workers) each.running = running.get(each.name)?.toReversed() ?? (data && !data.after ? [] : null);
    byId("workers").hidden = !this.#summary.has_table || !this.#summary.sample;
    setText(byId("workers-note"), data?.after ? `with the ${MAX_RUNNING} newest running jobs` : workers.length ? "" : "none");
    this.#render("worker-list", workers, () => workers.map(views.worker));
  }

  /** Makes the names and counts in the table links, and adds the last column's button. Returns whether it did. */
  #fillCell(cell, title, row) {
    const [job, state, isPaused] = [row[0], title.toLowerCase(), row[1] === "paused"];
    const { has_table: hasTable } = this.#summary;
    if (title === "Action") {
      const isSchedule = this.#summary.schedules.includes(job);
      const key = JSON.stringify([job, isPaused, isSchedule, this.#access.canAct]);
      if (cell.dataset.key !== key) cell.replaceChildren(...[isSchedule && this.#runButton(job), hasTable && this.#pauseButton(job, isPaused)].filter(Boolean));
      cell.dataset.key = key;
      return true;
    }
    if (hasTable ? title !== "Job" && !STATES.includes(state) : state !== "failed") return false;
    const target = linkIn(cell, { state: title === "Job" ? "all" : state, job });
    target.dataset.state = state;
    return target;
  }

  #pauseButton(job, isPaused) {
    const action = isPaused ? "resume" : "pause";
    const onclick = () => confirmPause(action, job, this.#access.isAuthorized, () => this.#resource.reload());
    return el("button", { type: "button", "data-action": action, disabled: !this.#access.canAct, onclick }, views.capitalized(action));
  }

  #runButton(job) {
    const onclick = () => confirmJobAction("retry", { job, id: job, state: "schedule" }, this.#access.isAuthorized, (run) => run && this.#summary.has_table && go({ id: run.id }));
    return el("button", { type: "button", "data-action": "run", disabled: !this.#access.canAct, onclick }, "Run now");
  }

  /** Replaces the content of an element only if `data` has changed, to preserve focus and text selection. */
  #render(id, data, create) {
    const text = JSON.stringify([data, this.#access.canAct]);
    if (text !== this.#rendered[id]) byId(id).replaceChildren(...create());
    this.#rendered[id] = text;
  }

  #act(action, target) {
    confirmJobAction(action, target, this.#access.isAuthorized, () => this.#resource.reload());
  }
}

function withActions(table) {
  return !table.columns.length ? table : { ...table, columns: [...table.columns, { title: "Action", kind: "action" }], rows: table.rows.map((row) => [...row, ""]) };
}

/** Returns the link in a table's cell, which it creates or updates. */
function linkIn(cell, route) {
  const [target, href] = [cell.firstElementChild ?? cell.appendChild(el("a")), `#jobs${query(route)}`];
  if (target.getAttribute("href") !== href) target.setAttribute("href", href);
  return target;
}

function go(route) {
  location.hash = `#jobs${query(route)}`;
}
