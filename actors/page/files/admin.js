// The dialogs for signing in and for confirming admin actions.

import { byId, el, setText } from "./dom.js";
import * as format from "./format.js";
import { token } from "./token.js";

const TEXTS = {
  stop: ["Stop", "The actor stops after its current message and is not restarted. Queued messages are discarded."],
  restart: ["Restart", "The actor restarts after its current message. Its mailbox is preserved."],
  retry: ["Retry", "A retried job returns to its queue with the same id and arguments, and gets all its attempts again."],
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

async function checkToken(url) {
  const answer = await fetch(url, { headers: token.headers() });
  if (!answer.ok) return `The server returned HTTP ${answer.status}.`;
  return answer.headers.has("Tenure-Redacted") ? INVALID_TOKEN : null;
}

/** Asks for confirmation, and for the token on first use, then sends the action. */
export function confirmAction(name, path) {
  const [verb, what] = TEXTS[name];
  const title = [`${verb} `, el("span", { class: "name" }, path), "?"];
  ask(title, what, el("button", { type: "button", class: name }, verb), () => send(`actor/${name}`, { path }));
}

/** Like `confirmAction`, for the job `id`, or for all in `state` of each of `queues`. Calls `done` after each attempt. */
export function confirmJobAction(name, { job, id, state, queues }, isAuthorized, done) {
  const [verb, what] = TEXTS[name];
  const total = id ? 1 : queues.reduce((sum, { count }) => sum + count, 0);
  const title = id ? `${verb} ${job} ${id}?` : `${verb} all ${state} jobs${job ? ` of ${job}` : ""}${total ? ` (${format.count(total)})` : ""}?`;
  const go = el("button", { type: "button", class: name === "retry" ? "restart" : "stop" }, `${verb} ${id ? "job" : "jobs"}`);
  const submit = (report) => (id ? send(`jobs/${name}`, { job, id }) : sendForAll(name, state, queues, total, report));
  ask([title], what, go, (report) => submit(report).finally(done), isAuthorized);
}

/** Sends an action in parts, until it is complete or its dialog is closed. */
async function sendForAll(name, state, queues, total, report) {
  let changed = 0;
  for (const { job, count } of queues) {
    let [after, left] = ["", count];
    while (after != null && byId("order").open) {
      const problem = await send(`jobs/${name}`, { job, id: null, state, after }, (part) => {
        [changed, left] = [changed + part.count, left - part.count];
        after = name === "retry" && left <= 0 ? null : part.after; // jobs that have failed again are not retried forever
      });
      if (problem) return problem;
      report(`${format.count(changed)} of ${format.count(Math.max(changed, total))} done`);
    }
  }
  return null;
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

/** Asks for the token, which the next requests then carry. `url` is a route that is redacted without it. */
export function signIn(url = "tree.json?limit=1") {
  token.value = "";
  const what = "The token is in the application's admin_token_file. This tab keeps it until you reload or close it.";
  ask(["Sign in"], what, el("button", { type: "button" }, "Sign in"), () => checkToken(url));
}

/** Shows a dialog whose button `go` calls `submit(report)`, which returns an error text or null. A login needs no token. */
function ask(title, what, go, submit, isLoggedIn = false) {
  const needsToken = () => !isLoggedIn && !token.value;
  const dialog = byId("order");
  const problem = el("p", { class: "error", role: "alert" });
  const progress = el("p", { role: "status" });
  const secret = el("input", { type: "password", id: "token", autocomplete: "off", spellcheck: false, value: "" });
  const field = el("p", { hidden: !needsToken() }, el("label", { for: "token" }, "Admin token"), secret);
  const run = async () => {
    token.value ||= secret.value.trim();
    if (needsToken()) {
      secret.focus();
      return;
    }
    go.disabled = true;
    try {
      // A header cannot carry other characters, and no valid token has them.
      setText(problem, /^[!-~]{0,4096}$/.test(token.value) ? ((await submit((text) => setText(progress, text))) ?? "") : INVALID_TOKEN);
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
}
