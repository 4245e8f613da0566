// The content of the Jobs tab: a row of a list, the page of one job, and a worker. All functions only create elements.

import { el } from "./dom.js";
import * as format from "./format.js";
import { link, query } from "./job-requests.js";

const ACTIONS = { failed: ["retry", "discard"], scheduled: ["retry", "cancel"], retrying: ["retry", "cancel"], succeeded: [], cancelled: [] };
const TIME_LABELS = { waiting: "due", scheduled: "due", retrying: "next try", running: "started" };

export const capitalized = (text) => text[0].toUpperCase() + text.slice(1);

/** Returns the names of the actions that apply to jobs in a state. */
export const actionsFor = (state) => ACTIONS[state] ?? ["cancel"];

/** Returns the text of an action's button. */
export const label = (action, state) => (action === "retry" && state !== "failed" ? "Run now" : capitalized(action));

/** Returns how long ago or how far ahead a time is. */
export function relative(seconds) {
  const ago = Math.round(Date.now() / 1000 - seconds);
  return ago < 0 ? `in ${format.time(-ago)}` : `${format.time(ago)} ago`;
}

/** Creates an element whose text `Jobs` keeps current. */
function since(seconds) {
  return el("time", { "data-at": seconds, title: format.date(seconds) }, relative(seconds));
}

function badge({ state, is_cancelling: isCancelling }) {
  return el("span", { class: "state", "data-state": state }, isCancelling ? "cancelling" : state);
}

const timeOf = (job) => job.due_at ?? job.started_at ?? job.finished_at;
const timeLabel = (job) => TIME_LABELS[job.state] ?? job.state;

export function buttons(job, { canAct, act }) {
  return [...(job.reason?.code === "paused" ? ["resume"] : []), ...actionsFor(job.state)].map((action) =>
    el("button", { type: "button", "data-action": action, disabled: !canAct || job.is_cancelling, onclick: () => act(action, job) }, label(action, job.state)));
}

export function entityLink({ type, key, hex }) {
  return el("a", { href: `#entities${query(hex ? { type, hex } : { type, key })}` }, `${type} ${key}`);
}

function reason({ reason, holder }) {
  if (!reason) return null;
  const [before, after] = reason.code === "lock" ? reason.text.split(holder) : [reason.text];
  return el("p", { class: "reason" }, before, after == null ? null : link({ id: holder }, {}, holder), after, reason.detail && ` ${reason.detail}`);
}

export function row(job, hooks) {
  const time = timeOf(job);
  return el("li", {},
    el("div", {},
      el("p", {}, link({ id: job.id }, { class: "call" }, el("b", {}, job.task ?? job.job), job.arguments || job.task || job.state !== "succeeded" ? `(${job.arguments ?? ""})` : null)),
      job.error && el("p", { class: "error" }, job.error),
      reason(job),
      el("small", {}, badge(job), " · ", el("code", {}, job.id),
        ...(time == null ? [] : [` · ${TIME_LABELS[job.state] ?? "finished"} `, since(time)]),
        job.failures ? ` · ${format.counted(job.failures, "failed attempt")}` : null,
        job.state === "running" && job.worker ? ` · on ${job.worker}` : null,
        ...(job.entity ? [" · for ", entityLink(job.entity)] : []))),
    ...buttons(job, hooks));
}

/** The jobs of a search are kept current, but newer matches are not added. */
export function searchNote(searchedAt, onclick) {
  return el("p", {}, el("small", {}, "Searched ", since(searchedAt), " "), el("button", { type: "button", id: "search-again", onclick }, "Search again"));
}

export function page(job, hooks, isWhole) {
  const date = (seconds) => seconds != null && [format.date(seconds), " (", since(seconds), ")"];
  const facts = [
    ["Id", [el("code", {}, job.id)]],
    ["Task", job.task && [job.task]],
    ["Entity", job.entity && [entityLink(job.entity)]],
    ["Enqueued", date(job.enqueued_at)],
    [capitalized(timeLabel(job)), date(timeOf(job))],
    ["Failed attempts", job.failures && [format.count(job.failures)]],
    ["Priority", job.priority && [String(job.priority)]],
    ["Lock key", job.lock_key && [job.lock_key]],
    ["Unique key", job.unique_key && [job.unique_key]],
  ];
  const block = (title, lines, otherwise) =>
    [el("h3", {}, title), lines.length ? el("pre", {}, lines.join("\n")) : el("p", { class: "none" }, otherwise)];
  return [
    el("header", {}, el("h2", {}, link({ job: job.job, state: "all" }, {}, job.job), " ", badge(job)), ...buttons(job, hooks)),
    reason(job),
    job.is_cancelling ? el("p", { class: "reason" }, "It ends when its process has interrupted it. A thread must check is_cancelled; if it hangs, restart its worker to free its lock key.") : null,
    el("dl", {}, ...facts.filter(([, value]) => value).map(([name, value]) => el("div", {}, el("dt", {}, name), el("dd", {}, ...value)))),
    job.is_long && !isWhole ? el("p", { class: "cut" }, "Long values are truncated. ", link({ id: job.id, whole: 1 }, {}, "Show all")) : null,
    ...block("Arguments", job.arguments, job.state === "succeeded" ? "None are kept without keep_result." : "None."),
    ...(job.result == null ? [] : block("Result", [job.result])),
    ...(job.state !== "running" || job.reason ? [] : block("Stack, most recent call last", job.stack, `See this page on the dashboard of its process, ${job.worker} (host and PID).`)),
    el("h3", {}, `Attempts, newest first${job.may_lack_attempts ? "; earlier ones are not kept" : ""}`),
    job.attempts.length ? el("ol", {}, ...job.attempts.toReversed().map(attempt)) : el("p", { class: "none" }, "None."),
  ].filter(Boolean);
}

function attempt({ worker, started_at: began, ended_at: ended, error, location, traceback }, position) {
  const times = began == null ? [] : ended == null ? ["started ", since(began)] : [`${format.date(began)}, for ${format.time(Math.max(0, ended - began))}`];
  const lines = traceback.length ? traceback : location ? [`Raised at ${location}`] : [];
  const head = [
    error ? el("span", { class: "error" }, error) : el("span", {}, ended == null ? "Running" : "Succeeded"),
    el("small", {}, ...times, worker && ` on ${worker}`),
  ];
  return el("li", {}, lines.length ? el("details", { open: position === 0 }, el("summary", {}, ...head), el("pre", {}, lines.join("\n"))) : el("p", {}, ...head));
}

/** `running` is null if it is unknown. */
export function worker({ name, joinedAt, jobs, running }) {
  const calls = (running ?? []).map((job) =>
    el("li", {}, link({ id: job.id }, { class: "call" }, el("b", {}, job.task ?? job.job), `(${job.arguments ?? ""})`),
      el("small", {}, " ", el("code", {}, job.id), " · started ", since(job.started_at), job.is_cancelling ? " · cancelling" : null)));
  const isLost = running?.some((job) => job.reason?.code === "no_worker"); // the list of workers can be older than that of jobs
  const facts = isLost ? [el("span", { class: "error" }, "not responding")] : joinedAt == null ? [] : ["started ", since(joinedAt), ` · serves ${jobs.join(", ")}`];
  return el("li", {}, el("div", {},
    el("p", {}, el("b", {}, name), " ", el("small", {}, ...facts)),
    calls.length ? el("ul", {}, ...calls) : el("p", { class: "none" }, running ? "Idle" : "")));
}
