// The Jobs tab, apart from its table: plots, warnings, and the failed jobs with their actions.

import { confirmJobAction, signIn } from "./admin.js";
import { byId, el, setText } from "./dom.js";
import * as format from "./format.js";
import { Plot } from "./plot.js";
import { isMounted, token } from "./token.js";

const REFRESH_MS = 5000; // the list can change while its length does not

const listUrl = (job) => `jobs/failed.json?job=${encodeURIComponent(job)}`;

export class Jobs {
  #plots = ["Finished per second", "Backlog", "Running", "Failed"].map(
    (title, number) => new Plot({
      title, value: (sample) => sample[number + 1], show: number ? format.count : format.rate, minScale: 10,
      maxGap: 60, note: "Over all processes, since this tab was opened",
    }),
  );
  #plottedAt = 0;
  #counts = new Map(); // failed jobs by name
  #job = null;
  #access = {};
  #rendered = {};
  #loaded = { key: "", at: 0 };
  #isLoading = false;

  constructor() {
    byId("job-plots").append(...this.#plots.map((plot) => plot.root));
    byId("retry-all").addEventListener("click", () => this.#act("retry", null));
    byId("discard-all").addEventListener("click", () => this.#act("discard", null));
    byId("jobs-sign-in").addEventListener("click", () => signIn(listUrl(this.#job)));
  }

  /** `hasToken` says whether the server has an admin token, and `redacted` whether it has refused this viewer. */
  show({ problem, sample, unserved, failed }, hasToken, redacted) {
    const isAuthorized = isMounted && !redacted;
    this.#access = { hasToken, isAuthorized, canAct: hasToken || isAuthorized };
    if (sample && sample[0] > this.#plottedAt) {
      this.#plottedAt = sample[0];
      for (const plot of this.#plots) if (plot.value(sample) != null) plot.add([sample]);
    }
    document.body.toggleAttribute("data-stale", problem != null);
    const since = sample ? ` Showing the data of ${format.date(sample[0])}.` : "";
    setText(byId("stale"), problem == null ? "" : `Cannot read the store (${problem}).${since}`);
    setText(byId("unserved"), unserved.length ? `No process serves the backlog of ${unserved.join(", ")}. Start one, and check its TENURE_JOBS or jobs= setting.` : "");

    this.#counts = new Map(failed);
    byId("failed").hidden = !sample;
    byId("no-failed").hidden = failed.length > 0;
    byId("some-failed").hidden = !failed.length;
    byId("retry-all").disabled = byId("discard-all").disabled = !this.#access.canAct;
    byId("enable-actions").hidden = this.#access.canAct || isMounted;
    byId("enable-mounted-actions").hidden = this.#access.canAct || !isMounted;
    this.#select(this.#counts.has(this.#job) ? this.#job : (failed[0]?.[0] ?? null));
  }

  #select(job) {
    if (job !== this.#job) this.#showList([], false);
    this.#job = job;
    this.#render("failed-names", [...this.#counts.keys()], (name) =>
      el("button", { type: "button", onclick: () => this.#select(name) }, name, " ", el("b", {})));
    [...this.#counts].forEach(([name, count], number) => {
      const button = byId("failed-names").children[number];
      button.setAttribute("aria-pressed", name === job);
      setText(button.lastChild, format.count(count));
    });
    this.#load();
  }

  async #load() {
    const job = this.#job;
    const key = JSON.stringify([job, this.#counts.get(job), this.#access, token.value]);
    if (job == null || this.#isLoading || (key === this.#loaded.key && Date.now() < this.#loaded.at + REFRESH_MS)) return;
    this.#isLoading = true;
    const loaded = (this.#loaded = { key, at: Date.now() });
    let problem = "";
    try {
      const answer = await fetch(listUrl(job), { headers: token.headers(), redirect: "manual" });
      const text = await answer.text();
      if (!answer.ok) problem = answer.status === 503 ? text.trim() : `The server returned HTTP ${answer.status}.`;
      else if (job === this.#job) this.#showList(JSON.parse(text).failed, answer.headers.has("Tenure-Redacted"));
    } catch {
      problem = "The server is unreachable.";
    }
    setText(byId("failed-problem"), problem);
    loaded.at = Date.now();
    this.#isLoading = false;
    this.#load(); // the selection may have changed meanwhile
  }

  #showList(failed, redacted) {
    const { canAct, hasToken } = this.#access;
    const total = this.#counts.get(this.#job);
    byId("jobs-redacted").hidden = !redacted || isMounted; // a mounted dashboard says so at the top
    byId("jobs-sign-in").hidden = !hasToken;
    setText(byId("failed-note"), failed.length && failed.length < total ? `the oldest ${failed.length} of ${format.count(total)}` : "");
    const button = (action, text, id) =>
      el("button", { type: "button", "data-action": action, disabled: !canAct, onclick: () => this.#act(action, id) }, text);
    this.#render("failed-list", failed.map((each) => ({ ...each, canAct })), ({ id, enqueued_at, attempts, error, location, arguments: values }) =>
      el("li", {},
        el("div", {},
          el("p", { class: "error" }, error),
          el("p", {}, el("code", { class: "arguments" }, `${this.#job}(${values})`)),
          el("small", {}, el("code", {}, id), ` · ${format.count(attempts)} ${attempts === 1 ? "attempt" : "attempts"}`,
            enqueued_at == null ? null : ` · enqueued ${format.date(enqueued_at)}`,
            location ? ` · raised at ${location}` : null)),
        button("retry", "Retry", id), button("discard", "Discard", id)));
  }

  /** Replaces a list only if it changed, to preserve focus and text selection. */
  #render(id, items, create) {
    const text = JSON.stringify(items);
    if (text !== this.#rendered[id]) byId(id).replaceChildren(...items.map(create));
    this.#rendered[id] = text;
  }

  #act(action, id) {
    confirmJobAction(action, this.#job, id, this.#access.isAuthorized, () => {
      this.#loaded.key = "";
      this.#load();
    });
  }
}
