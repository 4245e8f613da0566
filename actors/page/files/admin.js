// The confirmation dialog for admin actions. The token is kept in memory and sent only in the Authorization header.

import { byId, el, setText } from "./dom.js";

const TEXTS = {
  stop: ["Stop", "The actor stops after its current message and is not restarted. Queued messages are discarded."],
  restart: ["Restart", "The actor restarts after its current message. Its mailbox is preserved."],
};

let token = "";

async function send(name, path) {
  const answer = await fetch(`actor/${name}`, {
    method: "POST",
    headers: { "Content-Type": "application/json", Authorization: `Bearer ${token}` },
    body: JSON.stringify({ path }),
  });
  if (answer.ok) return null;
  if (answer.status === 401) {
    token = "";
    return "Invalid admin token.";
  }
  return answer.status === 403 ? "Admin actions are disabled: no admin token is configured." : (await answer.text()).trim();
}

/** Asks for confirmation, and for the token on first use, then sends the action. */
export function confirmAction(name, path) {
  const [verb, what] = TEXTS[name];
  const dialog = byId("order");
  const problem = el("p", { class: "error", role: "alert" });
  const secret = el("input", { type: "password", id: "token", autocomplete: "off", spellcheck: false, value: "" });
  const field = el("p", { hidden: token !== "" }, el("label", { for: "token" }, "Admin token"), secret);
  const go = el("button", { type: "button", class: name }, verb);
  const run = async () => {
    token ||= secret.value.trim();
    if (!token) {
      secret.focus();
      return;
    }
    go.disabled = true;
    try {
      setText(problem, (await send(name, path)) ?? "");
    } catch {
      setText(problem, "The server is unreachable.");
    }
    go.disabled = false;
    field.hidden = token !== "";
    if (!problem.textContent) dialog.close();
    else if (!token) secret.select();
  };
  go.addEventListener("click", run);
  secret.addEventListener("keydown", (event) => event.key === "Enter" && run());
  dialog.replaceChildren(
    el("h2", { id: "order-title" }, `${verb} `, el("span", { class: "name" }, path), "?"),
    el("p", {}, what),
    field,
    problem,
    el("p", { class: "buttons" }, el("button", { type: "button", class: "quiet", onclick: () => dialog.close() }, "Cancel"), go),
  );
  dialog.showModal();
  (token ? go : secret).focus();
}
