// Keeps the data of a page current, by blocking queries or by polling.
//
// Reads allow stale responses, so that pages work without a leader. A browser opens six HTTP/1 connections to an agent,
// and each blocking query holds one. So a page has at most three blocking queries, and a hidden tab has none.
import { request } from "./api.js";

/** @import { ApiError } from "./api.js" */

/** Interval of retries, and of queries whose response has no index to block on. */
const RETRY_MS = 2000;
/** Interval of retries after a refusal. */
const REFUSED_RETRY_MS = 15_000;

/**
 * Returns the least time between the starts of two requests of a feed, so that a catalog that changes all the time
 * keeps neither a server nor the browser busy.
 * @param {number} costMs The time that the query takes when it does not block. @param {number} chars Size of its response.
 */
const spacing = (costMs, chars) => Math.max(250, Math.min(10 * costMs, 5000), Math.min(chars / 400, 15_000));

/**
 * @typedef {object} FeedOptions
 * @property {import("./api.js").Options["params"]} [params]
 * @property {number[]} [accept]
 * @property {number} [every] Polls at this interval in milliseconds, in place of a blocking query.
 * @property {boolean} [once] Stops after the first success.
 * @property {boolean} [optional] The page does without this data, so that a failure is no outage.
 */

/** Waits until the time has passed or the signal is aborted. @param {number} ms @param {AbortSignal} signal */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve(undefined);
    };
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    signal.addEventListener("abort", end);
  });
}

/** The latest response of one query. @template T */
export class Feed {
  /** Undefined before the first response and after a refusal. It outlasts an outage. @type {T | undefined} */
  data;
  /** @type {ApiError | undefined} */
  error;
  /** The response as it was sent. */
  text = "";
  /** ACLs have removed results. */
  isFiltered = false;
  deniesByDefault = false;
  #running = new AbortController();
  #waiting = new AbortController();

  /** @param {string} path @param {FeedOptions} options @param {() => void} onChange */
  constructor(path, options, onChange) {
    this.path = path;
    this.options = options;
    this.onChange = onChange;
  }

  /** The first request has ended, with or without success. */
  get isSettled() {
    return this.data !== undefined || this.error !== undefined;
  }

  start() {
    this.stop();
    if (this.options.once && this.data !== undefined) return;
    this.#running = new AbortController();
    void this.#run(this.#running.signal);
  }

  stop() {
    this.#running.abort();
    this.#waiting.abort();
  }

  /** Makes a polling feed read again as soon as its spacing allows. */
  refresh() {
    this.#waiting.abort();
  }

  /** @param {AbortSignal} signal */
  async #run(signal) {
    const { every, once, accept } = this.options;
    let [index, cost] = [0, 0];
    while (!signal.aborted) {
      const [began, before, waiting] = [performance.now(), this.data, (this.#waiting = new AbortController())];
      const wasFiltered = this.isFiltered;
      let [pause, error] = [RETRY_MS, /** @type {ApiError | undefined} */ (undefined)];
      try {
        const params = { stale: true, ...this.options.params, index };
        const { data, text, headers } = await request("GET", this.path, { params, accept, signal });
        if (signal.aborted) return;
        if (index === 0) cost = performance.now() - began;
        if (text !== this.text || before === undefined) [this.data, this.text] = [data, text];
        this.isFiltered = headers.has("X-Consul-Results-Filtered-By-ACLs");
        this.deniesByDefault = headers.get("X-Consul-Default-ACL-Policy") === "deny";
        index = every ? 0 : Number(headers.get("X-Consul-Index"));
        pause = Math.max(every || index ? 0 : RETRY_MS, spacing(cost, text.length)) - (performance.now() - began);
      } catch (thrown) {
        if (signal.aborted) return;
        error = /** @type {ApiError} */ (thrown);
        index = 0;
        if (!error.isTemporary) [this.data, pause] = [undefined, REFUSED_RETRY_MS];
      }
      const hasChanged = this.data !== before || this.isFiltered !== wasFiltered || error?.message !== this.error?.message;
      this.error = error;
      // A page that fails to draw must not end its feed.
      if (hasChanged) queueMicrotask(this.onChange);
      // A tab that was opened in the background loads its data once. The frame restarts its feeds when it is shown.
      if ((once && !error) || document.hidden) return;
      await sleep(pause, signal);
      if (every && !error) await sleep(began + every - performance.now(), waiting.signal);
    }
  }
}

/** An open page: its element, and the feeds that end when the user leaves it. */
export class Page {
  /** @type {Feed<unknown>[]} */
  #feeds = [];
  #closed = new AbortController();
  /** Is aborted when the user leaves the page. */
  signal = this.#closed.signal;
  /** A form has changes that are not saved. */
  isDirty = false;
  /** Draws the page. It runs whenever a feed has changed. */
  draw = () => {};

  /** @param {HTMLElement} element @param {() => void} onChange */
  constructor(element, onChange) {
    this.element = element;
    this.onChange = onChange;
  }

  /** @template T @param {string} path Below `/v1/`. @param {FeedOptions} [options] @returns {Feed<T>} */
  follow(path, options = {}) {
    /** @type {Feed<T>} */
    const feed = new Feed(path, options, () => {
      if (this.signal.aborted) return;
      this.onChange();
      this.draw();
    });
    this.#feeds.push(feed);
    if (!this.signal.aborted) feed.start();
    return feed;
  }

  /** The error of a feed that the page needs and that is being retried. */
  get outage() {
    return this.#feeds.find((feed) => feed.error?.isTemporary && !feed.options.optional)?.error;
  }

  restart() {
    for (const feed of this.#feeds) feed.start();
  }

  pause() {
    for (const feed of this.#feeds) feed.stop();
  }

  close() {
    this.pause();
    this.#closed.abort();
  }
}
