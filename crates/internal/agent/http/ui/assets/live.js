// Keeps the data of a page current, by blocking queries or by polling.
//
// Reads allow stale responses, so that pages work without a leader. A browser opens six HTTP/1 connections to an agent,
// and each blocking query holds one. So a page has at most three blocking queries, and a hidden tab has none.
import { request } from "./api.js";

/** @import { ApiError } from "./api.js" */

/** Interval of retries, and of queries whose response has no index to block on. */
const RETRY_MS = 2000;

/**
 * Wait time of a blocking query, and interval of retries after a refusal. A result can change without a higher index,
 * when a snapshot is restored between two requests or when permissions change. Only the end of the wait reveals that.
 */
const WAIT_MS = 5000;

/**
 * Returns the least time between the starts of two requests of a feed, so that a catalog that changes all the time
 * keeps neither a server nor the browser busy.
 * @param {number} costMs The time that the query takes when it does not block. @param {number} chars Size of its response.
 */
const spacing = (costMs, chars) => Math.max(250, Math.min(10 * costMs, 5000), Math.min(chars / 400, 15_000));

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
  /** The response's `X-Consul-Index`. */
  index = 0;
  /** ACLs have removed results. */
  isFiltered = false;
  deniesByDefault = false;
  /** The feeds that poll after this one. @type {Feed<unknown>[]} */
  dependents = [];
  /** The least time between the starts of two requests, in milliseconds. */
  spacing = 0;
  #cost = 0;
  #running = new AbortController();
  #waiting = new AbortController();

  /** @param {FeedSource<T>} source @param {FeedOptions} options @param {Page} page */
  constructor(source, options, page) {
    this.source = source;
    this.options = options;
    this.page = page;
    options.after?.dependents.push(this);
  }

  /** The first request has ended, with or without success. */
  get isSettled() {
    return this.data !== undefined || this.error !== undefined;
  }

  /** Starts anew. With an index, the first request blocks. */
  start(index = 0) {
    this.stop();
    if (this.page.signal.aborted) return;
    this.#running = new AbortController();
    void this.#run(index, this.#running.signal);
  }

  stop() {
    this.#running.abort();
    this.#waiting.abort();
  }

  /** Makes a polling feed read again as soon as its spacing allows. */
  refresh() {
    this.#waiting.abort();
  }

  /** Reads at once. With `stale: false`, the data includes the page's own writes. @param {QueryParams} [params] */
  async readNow(params = {}) {
    this.stop();
    try {
      await this.#read(params, this.page.signal);
    } finally {
      this.start(this.error || this.options.every ? 0 : this.index);
    }
  }

  /** @param {number} firstIndex @param {AbortSignal} signal */
  async #run(firstIndex, signal) {
    const { every, optional } = this.options;
    let index = firstIndex;
    while (!signal.aborted) {
      const [began, waiting] = [performance.now(), (this.#waiting = new AbortController())];
      let pause;
      try {
        await this.#read({ index, wait: index && `${WAIT_MS}ms` }, signal);
        index = every ? 0 : this.index;
        pause = Math.max(every || index ? 0 : RETRY_MS, this.spacing) - (performance.now() - began);
      } catch (thrown) {
        if (signal.aborted) return;
        const error = /** @type {ApiError} */ (thrown);
        [index, pause] = [0, error.isTemporary ? RETRY_MS : WAIT_MS];
        // Old data may stay only while the frame reports an outage.
        const keepsData = error.status === 0 || (error.isTemporary && !optional);
        this.#publish(keepsData ? this.data : undefined, error);
      }
      // A tab that was opened in the background loads its data once. The frame restarts its feeds when it is shown.
      if (document.hidden) return;
      await sleep(pause, signal);
      if (every && !this.error) await sleep(began + every - performance.now(), waiting.signal);
    }
  }

  /** Reads the source once. @param {QueryParams} more Further parameters. @param {AbortSignal} signal */
  async #read(more, signal) {
    const [{ source }, { params, accept }, began] = [this, this.options, performance.now()];
    /** @type {{text: string, headers: Headers}[]} */
    const responses = [];
    /** @template R @param {string} path @param {RequestOptions} [options] @returns {Promise<R>} */
    const read = async (path, options = {}) => {
      const all = { ...options, params: { stale: true, ...options.params, ...more }, signal };
      const response = await request(options.body ? "POST" : "GET", path, all);
      responses.push(response);
      return response.data;
    };
    /** @type {T} */
    const data = await (typeof source === "string" ? read(source, { params, accept }) : source(read));
    signal.throwIfAborted();
    // A blocking query may have waited, so its time can only correct a cost that one slow request has made too high.
    this.#cost = Math.min(more.index ? this.#cost : Infinity, performance.now() - began);
    this.spacing = spacing(this.#cost, responses.reduce((chars, it) => chars + it.text.length, 0));

    const headers = responses.at(-1)?.headers ?? new Headers();
    const text = typeof source === "string" ? responses[0].text : JSON.stringify(data);
    const [index, isFiltered] = [Number(headers.get("X-Consul-Index")), headers.has("X-Consul-Results-Filtered-By-ACLs")];
    const isSame = this.data !== undefined && text === this.text && isFiltered === this.isFiltered;
    if (!isSame || index !== this.index) for (const feed of this.dependents) feed.refresh();
    Object.assign(this, { text, index, isFiltered, deniesByDefault: headers.get("X-Consul-Default-ACL-Policy") === "deny" });
    this.#publish(isSame ? this.data : data, undefined);
  }

  /** @param {T | undefined} data @param {ApiError | undefined} error */
  #publish(data, error) {
    // A page that fails to draw must not end its feed.
    if (data !== this.data || error?.message !== this.error?.message) queueMicrotask(() => this.page.update());
    [this.data, this.error] = [data, error];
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

  /** @template T @param {FeedSource<T>} source @param {FeedOptions} [options] @returns {Feed<T>} */
  follow(source, options = {}) {
    const feed = new Feed(source, options, this);
    this.#feeds.push(feed);
    feed.start();
    return feed;
  }

  /** Draws the frame and the page. */
  update() {
    if (this.signal.aborted) return;
    this.onChange();
    this.draw();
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
