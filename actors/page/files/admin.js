// The dialogs for signing in and for confirming admin actions.

import { byId, el, setText } from "./dom.js";
import { token } from "./token.js";

const TEXTS = {
  stop: ["Stop", "The actor stops after its current message and is not restarted. Queued messages are discarded."],
  restart: ["Restart", "The actor restarts after its current message. Its mailbox is preserved."],
  retry: ["Retry", "A retried job returns to its queue with the same id and arguments, and gets all its attempts again."],
  discard: ["Discard", "A discarded job is deleted with its arguments and error. This cannot be undone."],
};

const INVALID_TOKEN = "Invalid admin token.";

async function send(url, body) {
  const answer = await fetch(url, {
    method: "POST",
    headers: { "Content-Type": "application/json", ...token.headers() },
    body: JSON.stringify(body),
    redirect: "manual", // a redirect to a login page would look like success
  });
  if (answer.ok) return null;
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

/** Like `confirmAction`, for one failed job or, if `id` is null, all of `job`. Calls `done` after each attempt. */
export function confirmJobAction(name, job, id, isAuthorized, done) {
  const [verb, what] = TEXTS[name];
  const title = id == null ? `${verb} all failed jobs of ${job}?` : `${verb} ${job} ${id}?`;
  const go = el("button", { type: "button", class: name === "retry" ? "restart" : "stop" }, verb);
  ask([title], what, go, () => send(`jobs/${name}`, { job, id }).finally(done), isAuthorized);
}

/** Asks for the token, which the next requests then carry. `url` is a route that is redacted without it. */
export function signIn(url = "tree.json?limit=1") {
  token.value = "";
  const what = "The token is in the application's admin_token_file. This tab keeps it until you reload or close it.";
  ask(["Sign in"], what, el("button", { type: "button" }, "Sign in"), () => checkToken(url));
}

/** Shows a dialog whose button `go` calls `submit`, which returns an error text or null. A login needs no token. */
function ask(title, what, go, submit, isLoggedIn = false) {
  const needsToken = () => !isLoggedIn && !token.value;
  const dialog = byId("order");
  const problem = el("p", { class: "error", role: "alert" });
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
      setText(problem, /^[!-~]{0,4096}$/.test(token.value) ? ((await submit()) ?? "") : INVALID_TOKEN);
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
    problem,
    el("p", { class: "buttons" }, el("button", { type: "button", class: "quiet", onclick: () => dialog.close() }, "Cancel"), go),
  );
  dialog.showModal();
  (needsToken() ? secret : go).focus();
}
