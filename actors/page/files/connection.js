// The connection to the server. It reconnects with exponential backoff and resends the view request.

import { PollingSocket } from "./polling.js";
import { isMounted } from "./token.js";

const IDLE_TIMEOUT_MS = 8000; // the server sends an update every second
const HIDDEN_TIMEOUT_MS = 60000; // a hidden tab disconnects after this long
const MAX_RETRY_DELAY_MS = 10000;

export class Connection {
  /** `hooks`: `state(name, details)` for live, lost and full, and `message(data, redacted)`. */
  constructor(hooks) {
    this.hooks = hooks;
    this.request = {};
    this.retryDelay = 500;
    this.timers = {};
    document.addEventListener("visibilitychange", () => this.#onVisibilityChange());
    addEventListener("online", () => this.retry());
  }

  open(polls = isMounted) {
    clearTimeout(this.timers.retry);
    const url = new URL("live", document.baseURI);
    url.protocol = url.protocol.replace("http", "ws");
    const socket = polls ? new PollingSocket() : new WebSocket(url, "tenure.ui.v1");
    this.socket = socket;
    this.canFallBack = !polls;
    socket.onopen = () => {
      this.canFallBack = false;
      socket.send(JSON.stringify({ wish: this.request }));
    };
    socket.onmessage = (event) => {
      if (socket !== this.socket) return;
      const data = JSON.parse(event.data);
      this.retryDelay = 500;
      this.#resetIdleTimer();
      this.hooks.state("live");
      this.hooks.message(data, socket.redacted === true);
      if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify({ seen: data.seq }));
    };
    socket.onclose = (event) => socket === this.socket && this.#onDisconnect(event);
    this.#resetIdleTimer();
  }

  /** Merges `changes` into the view request and sends it. */
  updateRequest(changes) {
    Object.assign(this.request, changes);
    if (this.socket?.readyState === WebSocket.OPEN) this.socket.send(JSON.stringify({ wish: this.request }));
  }

  retry() {
    if (!this.socket) this.open();
  }

  #resetIdleTimer() {
    clearTimeout(this.timers.silence);
    this.timers.silence = setTimeout(() => this.#onDisconnect({ code: 0, reason: "" }), IDLE_TIMEOUT_MS);
  }

  #onDisconnect(event) {
    clearTimeout(this.timers.silence);
    const socket = this.socket;
    this.socket = null;
    socket?.close();
    if (this.canFallBack) return this.open(true); // a proxy may not forward WebSockets
    const wait = this.retryDelay * (0.75 + Math.random() / 2);
    this.retryDelay = Math.min(this.retryDelay * 2, MAX_RETRY_DELAY_MS);
    this.hooks.state(event.code === 1013 ? "full" : "lost", { reason: event.reason, until: Date.now() + wait });
    this.timers.retry = setTimeout(() => this.retry(), wait);
  }

  #onVisibilityChange() {
    clearTimeout(this.timers.hidden);
    if (!document.hidden) {
      this.retry();
    } else {
      this.timers.hidden = setTimeout(() => {
        clearTimeout(this.timers.silence);
        clearTimeout(this.timers.retry);
        const socket = this.socket;
        this.socket = null;
        socket?.close();
      }, HIDDEN_TIMEOUT_MS);
    }
  }
}
