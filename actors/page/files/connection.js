// The connection to the server. It polls, so every update passes the application's login and any proxy.

import { token } from "./token.js";

const INTERVAL_MS = 1000;
const MIN_INTERVAL_MS = 50; // however often the view request changes
const LATE_AFTER_MS = 3000; // such as when a task blocks the server's event loop
const UPDATE_TIMEOUT_MS = 8000;
const HIDDEN_TIMEOUT_MS = 60000; // a hidden tab disconnects after this long
const MAX_RETRY_DELAY_MS = 10000;
const MAX_MISSES = 20; // consecutive responses from other worker processes before the dashboard switches to one of them
const MAX_HEADER_LENGTH = 6000; // nginx accepts 8 KB per header

const viewer = crypto.getRandomValues(new Uint32Array(4)).join("-");
let requests = 0;

export class Connection {
  request = {};
  #hooks;
  #polling = null; // the AbortController of the running loop
  #isChanged = false;
  #wake = () => {};
  #retryDelay = 500;
  #timers = {};

  /** `hooks`: `state(name, details)` for connecting, live, late, lost and full, and `message(data, redacted)`. */
  constructor(hooks) {
    this.#hooks = hooks;
    document.addEventListener("visibilitychange", () => this.#onVisibilityChange());
    addEventListener("online", () => this.open());
  }

  /** Starts polling, unless that is running. After a failure, it starts again with exponential backoff. */
  async open() {
    if (this.#polling) return;
    clearTimeout(this.#timers.retry);
    const polling = (this.#polling = new AbortController());
    const { isFull, reason } = await this.#poll(polling.signal);
    if (polling.signal.aborted) return;
    this.#polling = null;
    const wait = this.#retryDelay * (0.75 + Math.random() / 2);
    this.#retryDelay = Math.min(this.#retryDelay * 2, MAX_RETRY_DELAY_MS);
    this.#hooks.state(isFull ? "full" : "lost", { reason, until: Date.now() + wait });
    this.#timers.retry = setTimeout(() => this.open(), wait);
  }

  /** Merges `changes` into the view request and sends it. */
  updateRequest(changes) {
    Object.assign(this.request, changes);
    this.#isChanged = true;
    this.#wake();
  }

  /** Shows updates until a request fails, and then returns `{isFull, reason}`. */
  async #poll(signal) {
    let [seen, misses, wasRedacted] = [0, 0, false];
    while (true) {
      this.#isChanged = false;
      const late = setTimeout(() => this.#hooks.state("late"), LATE_AFTER_MS);
      const { update, redacted, ...failure } = await fetchUpdate(seen, this.request, signal);
      clearTimeout(late);
      if (!update) return failure;
      if (update.seq === undefined) {
        if (redacted !== wasRedacted || ++misses >= MAX_MISSES) seen = 0;
        continue;
      }
      [seen, misses, wasRedacted] = [update.seq, 0, redacted];
      this.#retryDelay = 500;
      this.#hooks.state("live");
      try {
        this.#hooks.message(update, redacted);
      } catch (error) {
        reportError(error); // one update that cannot be shown must not end the updates
      }
      await new Promise((resolve) => setTimeout(resolve, MIN_INTERVAL_MS));
      if (this.#isChanged) continue;
      await new Promise((resolve) => setTimeout((this.#wake = resolve), INTERVAL_MS - MIN_INTERVAL_MS));
    }
  }

  #onVisibilityChange() {
    clearTimeout(this.#timers.hidden);
    if (!document.hidden) {
      this.open();
    } else {
      this.#timers.hidden = setTimeout(() => {
        clearTimeout(this.#timers.retry);
        this.#polling?.abort();
        this.#polling = null;
        this.#hooks.state("connecting");
      }, HIDDEN_TIMEOUT_MS);
    }
  }
}

/** Returns `{update, redacted}`, or after a failure `{isFull, reason}`. */
async function fetchUpdate(seen, wish, stop) {
  try {
    const headers = { "Tenure-View": encode(++requests, seen, wish), ...token.headers() };
    const signal = AbortSignal.any([stop, AbortSignal.timeout(UPDATE_TIMEOUT_MS)]);
    const answer = await fetch("live.json", { headers, redirect: "manual", signal });
    const text = await answer.text();
    if (answer.ok) return { update: JSON.parse(text), redacted: answer.headers.has("Tenure-Redacted") };
    const isFull = answer.status === 429 && text.startsWith("Viewer limit");
    return { isFull, reason: isFull ? text.trim() : answer.status ? `HTTP ${answer.status}` : "redirected; reload to log in" };
  } catch {
    return {};
  }
}

/** Returns the request as ASCII JSON. If it is too long, the oldest expanded and collapsed paths are left out. */
function encode(seq, seen, wish) {
  const escape = (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
  const text = JSON.stringify({ viewer, seq, seen, wish }).replace(/[^ -~]/g, escape);
  const { folded = [], unfolded = [] } = wish;
  if (text.length <= MAX_HEADER_LENGTH || folded.length + unfolded.length === 0) return text;
  const newest = (paths) => paths.slice(Math.ceil(paths.length / 4));
  return encode(seq, seen, { ...wish, folded: newest(folded), unfolded: newest(unfolded) });
}
