// Health checks: their order, the failing checks of a datacenter, and how checks are shown.
import { h, printable } from "./dom.js";
import { badge, compare, mayBeFiltered, named } from "./widgets.js";

const RANKS = { critical: 0, warning: 1, passing: 2 };

/** @param {Api.Check} check @returns {Health} */
export const healthOf = ({ Status }) => (Status === "passing" || Status === "warning" ? Status : "critical");

/** Orders the worst first. @param {Health} a @param {Health} b */
export const byHealth = (a, b) => RANKS[a] - RANKS[b];

/** @param {Maybe<Api.Check[]>} checks */
export const worstFirst = (checks) =>
  [...(checks ?? [])].sort((a, b) => byHealth(healthOf(a), healthOf(b)) || compare(a.CheckID, b.CheckID));

/** Returns the health of the worst check, and that check if it fails. @param {Maybe<Api.Check[]>} checks */
export function assess(checks) {
  const failing = worstFirst(checks?.filter((check) => check.Status !== "passing")).at(0);
  return { health: failing ? healthOf(failing) : /** @type {Health} */ ("passing"), failing };
}

/** Filters of a list whose rows have a health. @type {[string, string, (row: {health?: Health}) => boolean][]} */
export const HEALTH_FILTERS = [
  ["", "All", () => true],
  ["critical", "Critical", (row) => row.health === "critical"],
  ["warning", "Warning", (row) => row.health === "warning"],
  ["passing", "Passing", (row) => row.health === "passing"],
];

/**
 * Follows the failing checks of the datacenter. Servers index checks by status, so these two queries cost little in a
 * large catalog. Lists take their health from here, and never from a dump of all instances.
 * @param {Page} page
 */
export function followFailing(page) {
  /** @type {Feed<Api.Check[]>[]} */
  const [critical, warning] = [page.follow("health/state/critical"), page.follow("health/state/warning")];
  return {
    /** The feed that explains why checks are missing. */
    get feed() {
      return warning.error || warning.isFiltered ? warning : critical;
    },
    /** ACLs may hide every failing check, so that their absence proves nothing. */
    isHidden: () => [critical, warning].every((feed) => !feed.data?.length) && [critical, warning].some(mayBeFiltered),
    /** Critical checks come first. Undefined until both lists are known. */
    checks: () => (warning.data && critical.data?.concat(warning.data)),
  };
}

/**
 * An instance and its checks are visible only with both `service:read` and `node:read`. Returns a function that names the
 * missing permissions, or both if the rules differ by name.
 * @param {Page} page
 */
export function followMissingPermissions(page) {
  const body = ["service", "node"].map((Resource) => ({ Resource, Access: "read" }));
  /** @type {Feed<{Allow: boolean}[]> | undefined} */
  let decisions;
  return () => {
    decisions ??= page.follow((read) => read("internal/acl/authorize", { body }), { every: 5000, optional: true });
    const denied = body.filter((_, at) => !decisions?.data?.[at].Allow);
    return decisions.isSettled ? (denied.length ? denied : body).map((it) => `${it.Resource}:read`) : undefined;
  };
}

/**
 * Returns the instances with their sidecars and their health, the worst first. An instance is only as healthy as its sidecars:
 * the proxies on its node that name its ID, or that name its service and no ID.
 * @param {Api.Instance[]} instances @param {Api.Instance[]} proxies
 */
export function withSidecars(instances, proxies) {
  const byDestination = groupBy(proxies, ({ Node, Service: { Proxy } }) =>
    `${Node.Node}\n${Proxy?.DestinationServiceID || `\n${Proxy?.DestinationServiceName ?? ""}`}`);
  const rows = instances.map((instance) => {
    const { Node, Service } = instance;
    const sidecars = [Service.ID, `\n${Service.Service}`].flatMap((name) => byDestination.get(`${Node.Node}\n${name}`) ?? []);
    const checks = [...new Set([instance, ...sidecars].flatMap((it) => it.Checks ?? []))];
    return { ...instance, sidecars, checks, ...assess(checks) };
  });
  return rows.sort((a, b) => byHealth(a.health, b.health) || compare(a.Service.ID, b.Service.ID));
}

/** Returns the instances of a node, as `withSidecars` does. @param {Api.NodeInfo} node */
export function instancesOn(node) {
  const checks = groupBy(node.Checks, (check) => check.ServiceID);
  const all = node.Services.map((Service) => ({ Node: node, Service, Checks: ["", Service.ID].flatMap((id) => checks.get(id) ?? []) }));
  return withSidecars(all, all);
}

/** Groups items by a key. @template T @param {T[]} items @param {(item: T) => string} keyOf */
export function groupBy(items, keyOf) {
  /** @type {Map<string, T[]>} */
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.get(key)?.push(item)) groups.set(key, [item]);
  }
  return groups;
}

/** The start of a check's output, for one line. @param {Api.Check} check */
export function outputLine({ Output, Notes }) {
  return (Output || Notes) && h("bdi", { title: printable(Output || Notes, 1000) }, printable(Output || Notes, 300));
}

/** The name of a check and the start of its output. @param {Api.Check | undefined} check */
export const summary = (check) => check && [named(check.Name), (check.Output || check.Notes) && ": ", outputLine(check)];

/** Most checks that a page shows with their output. */
const CHECKS_SHOWN_MAX = 200;

/** Checks with their whole output, the worst first. @param {Api.Check[]} checks */
export function checkList(checks) {
  if (checks.length === 0) return h("p.note", "No check is registered, so this counts as passing.");
  const item = (/** @type {Api.Check} */ check) => h("li", { "data-key": check.CheckID },
    h("div.row", badge(healthOf(check)), h("b", named(check.Name)),
      h("span.note", named([check.ServiceID || "node", check.Type].filter(Boolean).join(" · ")))),
    check.Notes && h("p.note.theirs", check.Notes),
    check.Output && h("pre.output", { tabindex: check.Output.length > 400 && 0 }, check.Output));
  return [
    h("ul.checks", worstFirst(checks).slice(0, CHECKS_SHOWN_MAX).map(item)),
    checks.length > CHECKS_SHOWN_MAX && h("p.note", `These are the worst ${CHECKS_SHOWN_MAX} of ${checks.length} checks.`),
  ];
}

/** Where an instance listens. @param {Api.Node} node @param {Api.Service} service */
export function addressOf(node, { Address, Port, SocketPath }) {
  const host = Address || node.Address;
  return SocketPath || (Port ? `${host.includes(":") ? `[${host}]` : host}:${Port}` : host);
}
