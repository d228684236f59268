// Writes that change only what the user has edited, and only in the version that the user has seen.
import { ApiError } from "./api.js";

/** Returns JSON that is equal for equal records: the API orders fields as it likes, and omits empty ones. @param {unknown} value */
export const canonical = (value) => JSON.stringify(value, (_, it) => {
  if (Array.isArray(it)) return it.length ? it : undefined;
  return it && typeof it === "object" ? Object.fromEntries(Object.keys(it).sort().map((name) => [name, it[name]])) : it || undefined;
});

/**
 * Returns a function that reads only the fields of a form that the user has changed. Controls alter what they are given,
 * such as line ends, so the other fields must be written back from the record.
 * @template {Record<string, unknown>} T @param {() => T} read @returns {() => Partial<T>}
 */
export function trackEdits(read) {
  const shown = read();
  return () => /** @type {Partial<T>} */ (
    Object.fromEntries(Object.entries(read()).filter(([name, value]) => canonical(value) !== canonical(shown[name]))));
}

/** The agent has rejected a request, so it has not been applied. @param {unknown} error */
export const isRejection = (error) => error instanceof ApiError && !error.isTemporary && error.status !== 404;

/**
 * The writes of one form.
 *
 * A write can be applied although it fails: its reply is lost, or the browser repeats it on a new connection, where it
 * collides with itself. So a failure counts only if the stored record is not the wanted one, and the next attempt does not
 * take the result of the last attempt for someone else's change.
 * @template T
 */
export class Writer {
  /** Recognizes the result of the last attempt. @type {((stored: T) => boolean) | undefined} */
  #isOwn;

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
  }

  /**
   * @param {object} change
   * @param {() => Promise<T>} change.read Reads the record from the leader.
   * @param {(stored: T) => string | false} change.conflict Describes how someone else's change prevents this one.
   * @param {(stored: T) => boolean} change.isDone The record is as this change would leave it.
   * @param {(stored: T) => Promise<unknown>} change.write
   * @returns {Promise<T>} The record as it was before the change.
   */
  async apply({ read, conflict, isDone, write }) {
    const stored = await read();
    const cause = !this.#isOwn?.(stored) && conflict(stored);
    if (cause) throw new Error(cause);
    if (isDone(stored)) return stored;
    // Requests go to the open datacenter, which may be another one by now.
    this.page.signal.throwIfAborted();
    try {
      await write(stored);
    } catch (error) {
      if (isRejection(error)) throw error;
      this.#isOwn = isDone;
      if (!await read().then(isDone, () => false)) throw error;
    }
    return stored;
  }
}
