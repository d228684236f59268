// Reasons why a page cannot be sure that something is passing: ACLs hide a part of it, or the rest of it has yet to arrive.
import { agent } from "./address.js";
import { sleep } from "./live.js";
import { isAnonymous } from "./token.js";

/** @typedef {{Resource: string, Segment?: string}} Subject Without a segment, it stands for the rules on all names. */

/** An instance and its checks are visible only with both `service:read` and `node:read`. @type {Subject[]} */
const CATALOG = [{ Resource: "service" }, { Resource: "node" }];

/** Time that an agent gets to write the rest of a registration to the catalog. */
const SETTLE_MS = 1000;

/**
 * Returns a function that lists the subjects that the user may not read, once that is known. Its first call starts the query.
 * @param {Page} page @param {Subject[]} subjects
 */
function followUnreadable(page, subjects) {
  const body = subjects.map((it) => ({ ...it, Access: "read" }));
  /** @type {Feed<{Allow: boolean}[]> | undefined} */
  let decisions;
  return () => {
    decisions ??= page.follow((read) => read("internal/acl/authorize", { body }), { every: 5000, optional: true });
    return decisions.isSettled ? subjects.filter((_, at) => !decisions?.data?.[at].Allow) : undefined;
  };
}

/** Returns a function that names the missing permissions on the catalog, or both if the rules differ by name. @param {Page} page */
export function followMissingPermissions(page) {
  const unreadable = followUnreadable(page, CATALOG);
  return () => {
    const denied = unreadable();
    return denied && (denied.length ? denied : CATALOG).map((it) => `${it.Resource}:read`);
  };
}

/**
 * Returns a function that tells whether ACLs may have removed instances or checks from a feed, once that is known. The agent does
 * not report that to an anonymous caller, so the function then relies on the caller's permissions.
 * @param {Page} page @param {string} [service] The service that the page shows, if it is only one.
 * @returns {(feed: Feed<unknown>) => boolean | undefined}
 */
export function followHiding(page, service) {
  const sidecar = service ? [{ Resource: "service", Segment: `${service}-sidecar-proxy` }] : [];
  const unreadable = followUnreadable(page, [...CATALOG, ...sidecar]);
  return (feed) => {
    if (feed.isFiltered || !agent.hasAcls || !isAnonymous()) return feed.isFiltered;
    const denied = unreadable();
    return denied && denied.length > 0;
  };
}

/**
 * Returns a function that takes the keys of a list's rows, and returns the keys whose health is known.
 *
 * The health of a row comes from other queries than the row, and an agent registers a service and its sidecar in separate
 * writes. So a row that arrives on an open page is known only after a moment, when those queries have been repeated.
 * @param {Page} page @param {Feed<unknown>[]} feeds The sources of the health, in the order in which they depend on each other.
 */
export function followArrivals(page, feeds) {
  /** @type {Set<string> | undefined} */
  let known;
  let isConfirming = false;
  /** @param {string[]} keys */
  const confirm = async (keys) => {
    isConfirming = true;
    await sleep(Math.max(SETTLE_MS, ...feeds.map((feed) => feed.spacing)), page.signal);
    try {
      for (const feed of feeds) await feed.readNow();
      known = new Set(keys);
    } catch {
      // The feed reports its error, and the rows stay unknown until the next attempt.
    }
    isConfirming = false;
    page.update();
  };
  /** @param {string[] | undefined} keys Undefined while the list is missing. @returns {Set<string>} */
  return (keys) => {
    if (!keys) return new Set();
    known = new Set(keys.filter((key) => known?.has(key) ?? true));
    if (!isConfirming && keys.some((key) => !known?.has(key))) void confirm(keys);
    return known;
  };
}
