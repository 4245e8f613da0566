// A replacement for the WebSocket. It polls, so every update passes the application's login and any proxy.

import { token } from "./token.js";

const INTERVAL_MS = 1000;
const MIN_INTERVAL_MS = 50; // however often the view request changes
const MAX_MISSES = 20; // consecutive responses from other worker processes before the dashboard switches to one of them
const MAX_HEADER_LENGTH = 6000; // nginx accepts 8 KB per header

const viewer = crypto.getRandomValues(new Uint32Array(4)).join("-");
let requests = 0;

export class PollingSocket {
  readyState = WebSocket.OPEN;
  redacted = false;
  #wish = {};
  #isChanged = false;
  #wake = () => {};

  constructor() {
    queueMicrotask(() => this.#run().catch(() => this.onclose({ code: 0, reason: "" })));
  }

  send(text) {
    const { wish } = JSON.parse(text);
    if (!wish) return; // the next request is the acknowledgment
    this.#wish = wish;
    this.#isChanged = true;
    this.#wake();
  }

  close() {
    this.readyState = WebSocket.CLOSED;
  }

  async #run() {
    this.onopen();
    let seen = 0;
    let misses = 0;
    while (this.readyState === WebSocket.OPEN) {
      this.#isChanged = false;
      const headers = { "Tenure-View": encode(++requests, seen, this.#wish), ...token.headers() };
      const answer = await fetch("live.json", { headers, redirect: "manual" });
      const text = await answer.text();
      if (!answer.ok) {
        const isFull = answer.status === 429 && text.startsWith("Viewer limit");
        const reason = isFull ? text.trim() : answer.status ? `HTTP ${answer.status}` : "redirected; reload to log in";
        this.onclose({ code: isFull ? 1013 : 0, reason });
        return;
      }
      const redacted = answer.headers.has("Tenure-Redacted");
      const { seq } = JSON.parse(text);
      if (seq === undefined) {
        if (redacted !== this.redacted || ++misses >= MAX_MISSES) seen = 0;
        continue;
      }
      [seen, misses, this.redacted] = [seq, 0, redacted];
      this.onmessage({ data: text });
      await new Promise((resolve) => setTimeout(resolve, MIN_INTERVAL_MS));
      if (this.#isChanged) continue;
      await new Promise((resolve) => setTimeout((this.#wake = resolve), INTERVAL_MS - MIN_INTERVAL_MS));
    }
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
