// Requests for jobs, which bypass the live connection because they read the store, and links to their views.

import { el } from "./dom.js";
import { token } from "./token.js";

const PAGE_SIZE = 50;
const MIN_REFRESH_MS = 2000;
const REFRESH_SHARE = 0.01; // a slow request is repeated less often

export const STATES = ["waiting", "scheduled", "retrying", "running", "succeeded", "failed", "cancelled"];

/** Returns a query string without the empty values. */
export function query(values) {
  const text = new URLSearchParams(Object.entries(values).filter(([, value]) => value)).toString();
  return text && `?${text}`;
}

/** Creates a link to the overview, to a list (`job`, `state`, `match`, `after`) or to one job (`id`). */
export function link(route, attributes, ...children) {
  return el("a", { href: `#jobs${query(route)}`, ...attributes }, ...children);
}

/**
 * Keeps one resource current. `show({data, problem, isMissing, redacted})` gets each response.
 *
 * A search is shown in parts until it has filled a page. It can read every job, so only `reload` repeats it.
 */
export class Resource {
  #url = null;
  #key = "";
  #staleAt = 0;
  #isLoading = false;

  constructor(show) {
    this.show = show;
  }

  /** Loads `url` if it is new or stale, or if `access` has changed. Null loads nothing. */
  follow(url, access) {
    const key = JSON.stringify([url, access, token.value]);
    if (key !== this.#key) this.#staleAt = 0;
    [this.#url, this.#key] = [url, key];
    this.#load();
  }

  reload() {
    this.#staleAt = 0;
    this.#load();
  }

  async #load() {
    const [url, began] = [this.#url, Date.now()];
    if (url == null || this.#isLoading || began < this.#staleAt) return;
    this.#isLoading = true;
    this.#staleAt = Infinity;
    let result = await get(url);
    while (result.data?.searched != null && result.data.after && result.data.jobs.length < PAGE_SIZE && this.#staleAt) {
      const { jobs, searched, after } = result.data;
      this.show({ data: { jobs, searched, isPartial: true } });
      const [path, search] = url.split("?");
      result = await get(path + query({ ...Object.fromEntries(new URLSearchParams(search)), after, limit: PAGE_SIZE - jobs.length }));
      if (result.data) Object.assign(result.data, { jobs: [...jobs, ...result.data.jobs], searched: searched + result.data.searched });
    }
    this.#isLoading = false;
    if (this.#staleAt && result.data?.searched == null) this.#staleAt = Date.now() + Math.max(MIN_REFRESH_MS, Math.min(30000, (Date.now() - began) / REFRESH_SHARE));
    if (url === this.#url && (this.#staleAt || result.data?.searched == null)) this.show(result);
    this.#load(); // the view may have changed meanwhile
  }
}

/** Returns `{data, redacted}` or `{problem, isMissing}`. */
export async function get(url) {
  try {
    const answer = await fetch(url, { headers: token.headers(), redirect: "manual" });
    const text = await answer.text();
    if (answer.ok) return { data: JSON.parse(text), redacted: answer.headers.has("Tenure-Redacted") };
    const isOwn = answer.headers.get("Content-Type")?.startsWith("text/plain");
    return { problem: isOwn ? text.trim() : `The server returned HTTP ${answer.status}.`, isMissing: answer.status === 404 };
  } catch {
    return { problem: "The server is unreachable." };
  }
}
