// The list of services.
//
// The list is joined from the names of the services and the failing checks, because a summary by the agent would make
// a server send every instance after each change.
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { followArrivals, followHiding, followMissingPermissions } from "../doubts.js";
import {
  HEALTH_FILTERS, byHealth, catalogKey, failingStrays, followFailing, groupBy, healthOf, instancesOn, worstFirst,
} from "../health.js";
import { List } from "../list.js";
import { whole } from "../tables.js";
import {
  badge, blank, command, compare, heading, hiddenByAcls, mayBeFiltered, notice, pending, serviceLink, tags,
} from "../widgets.js";

/**
 * @typedef {object} Row
 * @property {string} name @property {string} kind @property {string[]} tags
 * @property {Health} health
 * @property {number} critical Instances. @property {number} warning @property {number | undefined} total
 */

/** Most nodes whose services are looked up. */
const LOOKUPS_MAX = 200;

/** Interval of the polls while the services stay the same. */
const POLL_MS = 30_000;

const UNKNOWN = "The health of a service without a visible failure is therefore unknown here. Open the service to see more.";

/** @param {Page} page */
export default function open(page) {
  /** @type {Feed<Api.ServiceTags>} */
  const names = page.follow("catalog/services");
  /** @type {Feed<Api.ServiceTags>[]} */
  const [proxies, gateways] = ['ServiceKind == "connect-proxy"', 'ServiceKind matches "gateway"']
    .map((filter) => page.follow("catalog/services", { params: { filter }, every: POLL_MS, after: names }));
  /** It needs `operator:read`. @type {Feed<Api.Overview>} */
  const totals = page.follow("internal/ui/catalog-overview", { every: POLL_MS, after: names, optional: true });
  const failing = followFailing(page);
  const missing = followMissingPermissions(page);
  const hides = followHiding(page);
  /** @param {Feed<Api.ServiceTags>} feed @param {string} name */
  const has = (feed, name) => Object.hasOwn(feed.data ?? {}, name);
  /** The failing checks of nodes and of possible proxies, which affect other services. @type {Api.Check[]} */
  let indirect = [];
  const lookups = page.follow(async (read) => {
    const covered = indirect.map(subjectOf);
    /** @type {[node: string, found: Maybe<Api.NodeServices>][]} */
    const nodes = [];
    for (const node of nodesOf(indirect).slice(0, LOOKUPS_MAX)) nodes.push([node, await read(`catalog/node-services/${segment(node)}`)]);
    return { covered, nodes };
  }, { every: POLL_MS, after: names });
  const arrivals = followArrivals(page, [failing, proxies, lookups]);

  /** @type {List<Row>} */
  const list = new List(page, {
    noun: "service",
    key: (row) => row.name,
    text: (row) => `${row.name} ${row.kind} ${row.tags.join(" ")}`,
    filters: [
      ...HEALTH_FILTERS.map(([name, label, test]) => /** @type {[string, string, (row: Row) => boolean]} */ (
        [name, label, (row) => row.kind !== "proxy" && test(row)])),
      ["proxies", "Proxies", (row) => row.kind === "proxy"],
    ],
    columns: [
      ["Service", "", (row) => [serviceLink(row.name), row.kind && h("span.tag", row.kind)]],
      ["Health", "m", healthCell],
      ["Instances", "s minor", (row) => (row.total === undefined ? "–" : whole.format(row.total))],
      ["Tags", "minor", (row) => tags(row.tags)],
    ],
  });
  const remarks = h("div.stack");
  page.element.append(heading("Services"), remarks, list.element);

  page.draw = () => {
    const known = arrivals(names.data && Object.keys(names.data));
    const checks = names.data ? worstFirst(failing.data) : [];
    indirect = checks.filter(({ ServiceID, ServiceName }) => !ServiceID || has(proxies, ServiceName) || !known.has(ServiceName));
    const covered = new Set(lookups.data?.covered);
    const isLookedUp = indirect.every((check) => covered.has(subjectOf(check)));
    if (!isLookedUp) lookups.refresh();
    const [isHidden, hasTooMany] = [hides(failing), nodesOf(indirect).length > LOOKUPS_MAX];
    const isComplete = failing.data && proxies.data && isLookedUp && !hasTooMany && isHidden === false;
    const instances = failingInstances(checks, new Map(lookups.data?.nodes));
    const counts = new Map(totals.data?.Services?.map((row) => [row.Name, row.Total]));
    const rows = !proxies.isSettled || !failing.isSettled ? undefined : names.data && Object.entries(names.data).map(([name, own]) => {
      const states = [...(instances.get(catalogKey(name))?.values() ?? [])];
      const critical = states.filter((health) => health === "critical").length;
      /** @type {Row} */
      const row = {
        name,
        kind: has(proxies, name) ? "proxy" : has(gateways, name) ? "gateway" : "",
        tags: [...(own ?? [])].sort(),
        health: critical ? "critical" : states.length ? "warning" : isComplete && known.has(name) ? "passing" : "unknown",
        critical,
        warning: states.length - critical,
        total: counts.get(name),
      };
      return row;
    });
    rows?.sort((a, b) => byHealth(a.health, b.health) || compare(a.name, b.name));
    list.show(rows, () => !rows ? pending(names)
      : hiddenByAcls(names, "No service is visible", missing)
        ?? blank("No services yet", "Register a service with its agent, and it appears here.",
          command("proconsul services register -name web -port 8080")),
    names.isFiltered);
    patch(remarks, Boolean(rows?.length) && [
      hasTooMany && notice("warning", h("b", `More than ${LOOKUPS_MAX} nodes have failing node or proxy checks. `), UNKNOWN),
      isHidden && notice("warning", h("b", failing.isFiltered ? "ACLs hide some checks. " : "ACLs may hide some checks. "), UNKNOWN,
        " This list needs ", h("code", "service:read"), " and ", h("code", "node:read"), " on all names."),
      isHidden === false && mayBeFiltered(failing)
        && h("p.note", "Without a token, the agent does not report whether an ACL rule for a single name hides a proxy or a node."),
    ]);
  };
}

/** The node or the instance that a check belongs to. @param {Api.Check} check */
const subjectOf = (check) => catalogKey(check.Node, check.ServiceID);

/** @param {Api.Check[]} checks */
const nodesOf = (checks) => [...new Set(checks.map((check) => check.Node))];

/** @param {Row} row */
const healthCell = ({ critical, warning, health }) => [
  critical > 0 && badge("critical", `${whole.format(critical)} critical`),
  warning > 0 && badge("warning", `${whole.format(warning)} warning`),
  critical + warning === 0 && badge(health),
];

/**
 * Returns the health of each failing instance, by service. An instance also fails with its node and with its sidecar.
 * @param {Api.Check[]} checks Critical checks first. @param {Map<string, Maybe<Api.NodeServices>>} lookups By node.
 */
function failingInstances(checks, lookups) {
  /** @type {Map<string, Map<string, Health>>} */
  const services = new Map();
  for (const [node, Checks] of groupBy(checks, (check) => check.Node)) {
    /** @param {string} name @param {string} id @param {Health} health */
    const add = (name, id, health) => {
      const [instances, key] = [services.get(catalogKey(name)) ?? new Map(), catalogKey(node, id)];
      services.set(catalogKey(name), instances.set(key, instances.get(key) ?? health));
    };
    const found = lookups.get(node);
    const onNode = found?.Services ? instancesOn({ ...found.Node, Services: found.Services, Checks }) : [];
    for (const { Service, health } of onNode.filter((it) => it.failing)) add(Service.Service, Service.ID, health);
    for (const { Service, health } of failingStrays(onNode, onNode)) add(Service.Proxy?.DestinationServiceName ?? "", Service.ID, health);
    for (const check of Checks) if (check.ServiceID) add(check.ServiceName, check.ServiceID, healthOf(check));
  }
  return services;
}
