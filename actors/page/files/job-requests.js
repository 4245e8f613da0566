// Requests for jobs, which bypass the live connection because they read the store, and links to their views.

import { el } from "./dom.js";
import * as format from "./format.js";
import { token } from "./token.js";

const PAGE_SIZE = 50;
const MIN_REFRESH_MS = 2000;
const MAX_REFRESH_MS = 30000;
const REFRESH_SHARE = 0.01; // a request that is slow in the store is repeated less often
const TIMEOUT_MS = 30000;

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
 * Keeps one resource current. `response` is `{data, at, problem, isMissing, redacted}`, and `show()` follows its arrival.
 *
 * After an error, the last data stays, unless it was read from another URL or with other access.
 *
 * A search is shown in parts until it has filled a page. It can read every job, so only `searchAgain` repeats it.
 * Meanwhile, the jobs that it has found are kept current.
 */
export class Resource {
  response = {};
  #url = null;
  #key = "";
  #turn = 0; // a response to an earlier one is dropped
  #found = null; // the data of a finished search
  #staleAt = 0;
  #isLoading = false;

  constructor(show) {
    this.show = show;
  }

  /** Loads `url` if it is new or stale, or if `access` has changed. Null loads nothing. */
  follow(url, access) {
    const key = JSON.stringify([url, access, token.value]);
    const isNew = key !== this.#key;
    [this.#url, this.#key] = [url, key];
    if (!isNew) return this.#load();
    this.response = {};
    this.searchAgain();
  }

  searchAgain() {
    [this.#turn, this.#found] = [this.#turn + 1, null];
    this.reload();
  }

  reload() {
    this.#staleAt = 0;
    this.#load();
  }

  async #load() {
    if (this.#url == null || this.#isLoading || Date.now() < this.#staleAt) return;
    const turn = this.#turn;
    [this.#isLoading, this.#staleAt] = [true, Infinity];
    const result = await (this.#found ? withCurrentStates(this.#found) : this.#read(this.#url, turn));
    this.#isLoading = false;
    if (this.#staleAt) this.#staleAt = Date.now() + Math.max(MIN_REFRESH_MS, Math.min(MAX_REFRESH_MS, (result.cost ?? 0) / REFRESH_SHARE));
    if (turn === this.#turn) {
      if (result.data?.searched != null) this.#found = result.data;
      this.#accept(result);
    }
    this.#load(); // the view may have changed meanwhile
  }

  #accept(result) {
    const isFinal = result.data || result.isMissing || result.isDenied;
    this.response = isFinal ? result : { ...this.response, problem: result.problem };
    this.show();
  }

  async #read(url, turn) {
    let result = await get(url);
    if (result.data?.searched == null) return result;
    while (result.data?.after && result.data.jobs.length < PAGE_SIZE && turn === this.#turn) {
      const { jobs, searched, after } = result.data;
      this.#accept({ data: { jobs, searched, isPartial: true } });
      const [path, search] = url.split("?");
      result = await get(path + query({ ...Object.fromEntries(new URLSearchParams(search)), after, limit: PAGE_SIZE - jobs.length }));
      if (result.data) Object.assign(result.data, { jobs: [...jobs, ...result.data.jobs], searched: searched + result.data.searched });
    }
    return result.data ? { ...result, cost: 0, data: { ...result.data, searchedAt: result.at } } : result;
  }
}

/** Returns the result of a search again. Its jobs keep their arguments, which a success may have deleted. */
async function withCurrentStates(found) {
  if (!found.jobs.length) return { data: found };
  const result = await get(`jobs/states.json${query({ ids: found.jobs.map((job) => job.id).join() })}`);
  const calls = new Map(found.jobs.map((job) => [job.id, { task: job.task, arguments: job.arguments }]));
  return result.data ? { ...result, data: { ...found, jobs: result.data.jobs.map((job) => ({ ...job, ...calls.get(job.id) })) } } : result;
}

/** Returns `{data, redacted, at, cost}` or `{problem, isMissing, isDenied}`. `at` is in seconds, and `cost` in milliseconds. */
export async function get(url) {
  try {
    const answer = await fetch(url, { headers: token.headers(), redirect: "manual", signal: AbortSignal.timeout(TIMEOUT_MS) });
    const text = await answer.text();
    const cost = Number(/store;dur=(\d+)/.exec(answer.headers.get("Server-Timing"))?.[1] ?? 0);
    if (answer.ok) return { data: JSON.parse(text), redacted: answer.headers.has("Tenure-Redacted"), at: Date.now() / 1000, cost };
    const isOwn = answer.headers.get("Content-Type")?.startsWith("text/plain");
    const problem = isOwn ? text.trim() : `The server returned HTTP ${answer.status}.`;
    return { problem, isMissing: answer.status === 404, isDenied: [401, 403].includes(answer.status) };
  } catch {
    return { problem: "The server is unreachable." };
  }
}

/** Returns the age of a response as text, or nothing if it is recent. */
export const ageOf = ({ at }) => format.age("Read", Date.now() / 1000 - at);
