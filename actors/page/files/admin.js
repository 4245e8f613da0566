// The dialogs for signing in and for confirming admin actions.

import { byId, el, setText } from "./dom.js";
import * as format from "./format.js";
import { get, query } from "./job-requests.js";
import { capitalized } from "./job-views.js";
import { isWellFormed, token } from "./token.js";

const TEXTS = {
  stop: ["Stop", "The actor stops after its current message and is not restarted. Queued messages are discarded."],
  restart: ["Restart", "The actor restarts after its current message. Its mailbox is preserved. If it is waiting to restart, it restarts now."],
  retry: ["Retry", "A retried job returns to its queue with the same id and arguments, and gets all its attempts again."],
  run: ["Run", "Each job becomes due at once, instead of waiting for its time. It keeps its id and its count of attempts."],
  schedule: ["Run", "One run is enqueued: that of the latest tick if it was missed, and otherwise an extra one."],
  discard: ["Discard", "A discarded job is deleted with its arguments and error. This cannot be undone."],
  cancel: ["Cancel", "A cancelled job does not run again, and a running one is interrupted. This cannot be undone."],
  pause: ["Pause", "No process starts one of its jobs until it is resumed. Running jobs finish, and enqueueing continues."],
  resume: ["Resume", "Its waiting jobs start again."],
};

const INVALID_TOKEN = "Invalid admin token.";

/** Returns an error text, or null after it has passed the response to `accept`. */
async function send(url, body, accept = () => {}) {
  const answer = await fetch(url, {
    method: "POST",
    headers: { "Content-Type": "application/json", ...token.headers() },
    body: JSON.stringify(body),
    redirect: "manual", // a redirect to a login page would look like success
  });
  if (answer.ok) {
    accept(await answer.json());
    return null;
  }
  if (answer.status === 401 && token.value) return INVALID_TOKEN;
  if (answer.headers.get("Content-Type")?.startsWith("text/plain")) return (await answer.text()).trim();
  return [0, 401, 403].includes(answer.status) ? "Not authorized. Reload the dashboard and log in again." : `The server returned HTTP ${answer.status}.`;
}

async function checkToken() {
  const answer = await fetch("tree.json?limit=1", { headers: token.headers() });
  if (!answer.ok) return `The server returned HTTP ${answer.status}.`;
  return answer.headers.has("Tenure-Redacted") ? INVALID_TOKEN : null;
}

/** Asks for confirmation, and for the token on first use, then sends the action. */
export function confirmAction(name, path) {
  const [verb, what] = TEXTS[name];
  const title = [`${verb} `, el("span", { class: "name" }, path), "?"];
  ask(title, what, el("button", { type: "button", class: name }, verb), () => send(`actor/${name}`, { path }));
}

/** Like `confirmAction`, for the job `id`, which is in `state`, or to resume its name. Calls `done(response)` after each attempt. */
export function confirmJobAction(name, { job, id, state }, isAuthorized, done) {
  if (name === "resume") return confirmPause(name, job, isAuthorized, done);
  const [verb, what] = textsFor(name, state);
  const title = state === "schedule" ? `Run ${job} now?` : `${verb} ${job} ${id}${verb === "Run" ? " now" : ""}?`;
  const go = el("button", { type: "button", class: name === "retry" ? "restart" : "stop" }, verb === "Run" ? "Run now" : `${verb} job`);
  let response;
  ask([title], what, go, () => send(`jobs/${name}`, { job, id }, (answer) => (response = answer)).finally(() => done(response)), isAuthorized);
}

function textsFor(name, state) {
  return TEXTS[name === "retry" && state !== "failed" ? (state === "schedule" ? state : "run") : name];
}

/** Like `confirmJobAction`, for the jobs in `state` that `job` and `match` select. It counts them first. */
export async function confirmSelection(name, { job, state, match }, isAuthorized, done) {
  const [verb, what] = textsFor(name, state);
  const which = (count) => `${state} ${count === 1 ? "job" : "jobs"}${job ? ` of ${job}` : ""}${match ? ` matching “${match}”` : ""}`;
  const title = el("span", {}, `Counting the ${which()}…`);
  const go = el("button", { type: "button", class: name === "retry" ? "restart" : "stop", disabled: true }, verb === "Run" ? "Run now" : `${verb} jobs`);
  const isOpen = () => byId("order").open && title.isConnected;
  let [total, searched, changed, after] = [0, 0, 0, ""];
  // `after` has the time of the count, and outlives an error. So no job is added, and a second click repeats none.
  const submit = async (report) => {
    const problems = [];
    while (after != null && isOpen()) {
      const problem = await send(`jobs/${name}`, { job: job || null, id: null, state, match: match || null, after }, (part) => {
        [changed, after] = [changed + part.count, part.after];
        problems.push(...(part.problems ?? []));
      });
      if (problem) return problem;
      report(`${format.count(changed)} of ${format.count(Math.max(changed, total))} done`);
    }
    return problems.length ? capitalized(`${problems.join("; ")}.`) : null;
  };
  const report = ask([title], what, go, (report) => submit(report).finally(done), isAuthorized);
  while (isOpen()) {
    const { data, problem } = await get(`jobs/count.json${query({ job, state, match, after })}`);
    if (problem) return report(problem);
    [total, searched, after] = [total + data.count, searched + data.searched, data.after ?? data.start];
    report(data.after ? `Searched ${format.counted(searched, "job")}, found ${format.count(total)}` : "");
    if (data.after) continue;
    setText(title, total ? `${verb} ${total.toLocaleString("en-US")} ${which(total)}${verb === "Run" ? " now" : ""}?` : `There are no ${which()}.`);
    go.disabled = !total;
    if (isOpen() && document.activeElement.id !== "token") go.focus();
    return;
  }
}

/** Like `confirmAction`, to pause or resume all jobs of one name. */
export function confirmPause(name, job, isAuthorized, done) {
  const [verb, what] = TEXTS[name];
  const go = el("button", { type: "button", class: "restart" }, verb);
  ask([`${verb} ${job}?`], what, go, () => send(`jobs/${name}`, { job }).finally(done), isAuthorized);
}

/** Like `confirmAction`, to deliver an entity's failing messages now. */
export function confirmRedrive({ type, key, hex }, isAuthorized, done) {
  const what = "Its failing reminders and messages become due now, and its dead letters get all their attempts again. Other reminders keep their times.";
  const go = el("button", { type: "button", class: "restart" }, "Run now");
  ask([`Run the failing deliveries of ${type} ${key} now?`], what, go, () => send("entities/redrive", { type, key, hex }).finally(done), isAuthorized);
}

/** Asks for the token, which the next requests then carry. */
export function signIn() {
  token.value = "";
  const what = "The token is in the application's admin token file. If tenure run has generated it, it printed the file's path at startup. This tab keeps the token until you close it.";
  ask(["Sign in"], what, el("button", { type: "button" }, "Sign in"), () => checkToken());
}

/** Shows a dialog whose button `go` calls `submit(report)`, which returns an error text or null. A login needs no token.
 * Returns a `report`. */
function ask(title, what, go, submit, isLoggedIn = false) {
  const needsToken = () => !isLoggedIn && !token.value;
  const dialog = byId("order");
  const problem = el("p", { class: "error", role: "alert" });
  const progress = el("p", { role: "status" });
  const secret = el("input", { type: "password", id: "token", autocomplete: "off", spellcheck: false, value: "" });
  const field = el("p", { hidden: !needsToken() }, el("label", { for: "token" }, "Admin token"), secret);
  const run = async () => {
    if (go.disabled) return;
    const text = token.value || secret.value.trim();
    if (!isLoggedIn && !text) {
      secret.focus();
      return;
    }
    token.value = text;
    go.disabled = true;
    try {
      setText(problem, isWellFormed(text) ? ((await submit((line) => setText(progress, line))) ?? "") : INVALID_TOKEN);
    } catch {
      setText(problem, "The server is unreachable.");
    }
    if (problem.textContent === INVALID_TOKEN) token.value = "";
    go.disabled = false;
    field.hidden = !needsToken();
    if (!problem.textContent) dialog.close();
    else if (needsToken()) secret.select();
  };
  go.addEventListener("click", run);
  secret.addEventListener("keydown", (event) => event.key === "Enter" && run());
  dialog.replaceChildren(
    el("h2", { id: "order-title" }, ...title),
    el("p", {}, what),
    field,
    progress,
    problem,
    el("p", { class: "buttons" }, el("button", { type: "button", class: "quiet", onclick: () => dialog.close() }, "Close"), go),
  );
  dialog.showModal();
  (needsToken() ? secret : go).focus();
  return (text) => setText(progress, text);
}
