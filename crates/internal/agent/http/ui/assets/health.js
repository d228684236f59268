// Health checks: their order, the failing checks of a datacenter, and how checks are shown.
import { h, printable } from "./dom.js";
import { badge, compare, mayBeFiltered, named, notice } from "./widgets.js";

/** A short doubt must not move a row, so `unknown` ranks like `passing`. */
const RANKS = { critical: 0, warning: 1, passing: 2, unknown: 2 };

/** The catalog accepts any text as a status, and such a check counts as critical. @param {Api.Check} check @returns {Health} */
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

/** Returns a row that is passing only if there is no doubt. @template {{health: Health}} T @param {T} row @param {boolean} isSure */
export const ifSure = (row, isSure) => (isSure || row.health !== "passing" ? row : { ...row, health: /** @type {Health} */ ("unknown") });

/** Explains why instances are `unknown`. @param {Feed<unknown>} feed The proxies. */
export const hiddenProxyNotice = (feed) => notice("warning",
  h("b", feed.isFiltered ? "A proxy of this service is hidden by ACLs. " : "A proxy of this service may be hidden by ACLs. "),
  "An instance fails with its proxy, so its health is unknown without ", h("code", "service:read"), " on the proxy and ",
  h("code", "node:read"), " on the proxy's node.");

/**
 * Tells that a list lacks the checks that ACLs hide.
 * @param {Feed<unknown>} failing @param {boolean | undefined} isHidden Undefined until it is known. @param {string} consequence
 */
export const hiddenChecksNotice = (failing, isHidden, consequence) => (isHidden
  ? notice("warning", h("b", failing.isFiltered ? "ACLs hide some checks. " : "ACLs may hide some checks. "), consequence,
    " This list needs ", h("code", "service:read"), " and ", h("code", "node:read"), " on all names.")
  : isHidden === false && mayBeFiltered(failing)
    && h("p.note", "Without a token, the agent does not report whether an ACL rule for a single name hides a proxy or a node."));

/** Filters of a list whose rows have a health. @type {[string, string, (row: {health: Health}) => boolean][]} */
export const HEALTH_FILTERS = [
  ["", "All", () => true],
  ["critical", "Critical", (row) => row.health === "critical"],
  ["warning", "Warning", (row) => row.health === "warning"],
  ["unknown", "Unknown", (row) => row.health === "unknown"],
  ["passing", "Passing", (row) => row.health === "passing"],
];

/**
 * Follows the checks of the datacenter that are not passing, whatever their status is. Servers apply the filter, so the response
 * stays small in a large catalog. Lists take their health from here, and never from a dump of all instances.
 * @param {Page} page @param {FeedOptions} [options] @returns {Feed<Api.Check[]>}
 */
export const followFailing = (page, options) => page.follow("health/state/any", { ...options, params: { filter: 'Status != "passing"' } });

/** Joins names to a key. The catalog ignores their letter case. @param {(string | undefined)[]} names */
export const catalogKey = (...names) => names.join("\n").toLowerCase();

/** @param {Api.Instance} instance */
export const instanceKey = ({ Node, Service }) => catalogKey(Node.Node, Service.ID);

/**
 * Returns the instances with their sidecars and their health, the worst first. An instance is only as healthy as its sidecars:
 * the proxies on its node that name its service, with its ID or with no ID.
 * @param {Api.Instance[]} instances @param {Api.Instance[]} proxies
 */
export function withSidecars(instances, proxies) {
  const byDestination = groupBy(proxies, ({ Node, Service: { Proxy } }) =>
    catalogKey(Node.Node, Proxy?.DestinationServiceName, Proxy?.DestinationServiceID));
  const rows = instances.map((instance) => {
    const { Node, Service } = instance;
    const sidecars = [Service.ID, ""].flatMap((id) => byDestination.get(catalogKey(Node.Node, Service.Service, id)) ?? []);
    const checks = [...new Set([instance, ...sidecars].flatMap((it) => it.Checks ?? []))];
    return { ...instance, sidecars, checks, ...assess(checks) };
  });
  return rows.sort((a, b) => byHealth(a.health, b.health) || compare(a.Service.ID, b.Service.ID));
}

/**
 * Returns the failing proxies that are the sidecar of none of these instances. Callers in the mesh are still sent to such a
 * proxy, so it counts towards its service.
 * @param {ReturnType<typeof withSidecars>} instances @param {Api.Instance[]} proxies
 */
export function failingStrays(instances, proxies) {
  const sidecars = new Set(instances.flatMap((it) => it.sidecars.map(instanceKey)));
  const strays = proxies.filter((it) => it.Service.Kind === "connect-proxy" && !sidecars.has(instanceKey(it)));
  return withSidecars(strays, []).filter((it) => it.failing);
}

/** Returns the instances of a node, as `withSidecars` does. @param {Api.NodeInfo} node */
export function instancesOn(node) {
  const checks = groupBy(node.Checks, (check) => catalogKey(check.ServiceID));
  const all = node.Services.map((Service) =>
    ({ Node: node, Service, Checks: ["", Service.ID].flatMap((id) => checks.get(catalogKey(id)) ?? []) }));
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
      h("span.note", named([check.ServiceID || "node", check.Type].filter(Boolean).join(" · ")),
        check.Status !== healthOf(check) && [" · registered with the status ", named(check.Status)])),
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
