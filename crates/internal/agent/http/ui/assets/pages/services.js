// The list of services.
//
// The list is joined from the names of the services and the failing checks, because a summary by the agent would make
// a server send every instance after each change.
import { segment } from "../api.js";
import { h } from "../dom.js";
import { HEALTH_FILTERS, byHealth, followFailing, followMissingPermissions, groupBy, healthOf, instancesOn } from "../health.js";
import { List } from "../list.js";
import { whole } from "../tables.js";
import {
  badge, blank, command, compare, heading, hiddenByAcls, mayBeFiltered, pending, serviceLink, tags,
} from "../widgets.js";

/**
 * @typedef {object} Row
 * @property {string} name @property {string} kind @property {string[]} tags
 * @property {Health} [health] Missing if no failure is known, but some may be.
 * @property {number} critical Instances. @property {number} warning @property {number | undefined} total
 */

/** Most nodes whose services are looked up. */
const LOOKUPS_MAX = 200;

/** Interval of the polls while the services stay the same. The page has no blocking query left for them. */
const POLL_MS = 30_000;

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
  /** @param {Feed<Api.ServiceTags>} feed @param {string} name */
  const has = (feed, name) => Object.hasOwn(feed.data ?? {}, name);
  /** The nodes whose failing checks affect more than the service that they name: checks of the node, or of a proxy. */
  const nodesToLookUp = () => {
    const indirect = proxies.data && failing.checks()?.filter((check) => !check.ServiceID || has(proxies, check.ServiceName));
    return indirect && [...new Set(indirect.map((check) => check.Node))];
  };
  const lookups = page.follow(async (read) => {
    const nodes = nodesToLookUp();
    /** @type {[node: string, found: Maybe<Api.NodeServices>][]} */
    const all = [];
    for (const node of nodes?.slice(0, LOOKUPS_MAX) ?? []) all.push([node, await read(`catalog/node-services/${segment(node)}`)]);
    return nodes ? all : null;
  }, { every: POLL_MS, after: names });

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
  const remark = h("p.note", { hidden: true },
    `More than ${LOOKUPS_MAX} nodes have failing node or proxy checks, so the health of some services is unknown here.`);
  const hidden = h("p.note", { hidden: true },
    "Health covers only the instances for which you have ", h("code", "service:read"), " and ", h("code", "node:read"), ".");
  page.element.append(heading("Services"), remark, hidden, list.element);

  let lookedUp = "";
  page.draw = () => {
    const nodes = nodesToLookUp();
    if (lookedUp !== JSON.stringify(nodes)) lookups.refresh();
    lookedUp = JSON.stringify(nodes);
    remark.hidden = (nodes?.length ?? 0) <= LOOKUPS_MAX;
    const isComplete = Boolean(nodes && (nodes.length === 0 || lookups.data) && remark.hidden);
    const instances = failingInstances(failing.checks() ?? [], new Map(lookups.data));
    const counts = new Map(totals.data?.Services?.map((row) => [row.Name, row.Total]));
    const rows = !proxies.isSettled ? undefined : names.data && Object.entries(names.data).map(([name, own]) => {
      const states = [...(instances.get(name)?.values() ?? [])];
      const critical = states.filter((health) => health === "critical").length;
      /** @type {Row} */
      const row = {
        name,
        kind: has(proxies, name) ? "proxy" : has(gateways, name) ? "gateway" : "",
        tags: [...(own ?? [])].sort(),
        health: critical ? "critical" : states.length ? "warning" : isComplete ? "passing" : undefined,
        critical,
        warning: states.length - critical,
        total: counts.get(name),
      };
      return row;
    });
    rows?.sort((a, b) => byHealth(a.health ?? "passing", b.health ?? "passing") || compare(a.name, b.name));
    list.show(rows, () => !rows ? pending(names)
      : hiddenByAcls(names, "No service is visible", missing)
        ?? blank("No services yet", "Register a service with its agent, and it appears here.",
          command("proconsul services register -name web -port 8080")),
    names.isFiltered);
    hidden.hidden = !rows?.length || !mayBeFiltered(failing.feed);
  };
}

/** @param {Row} row */
const healthCell = ({ critical, warning, health }) => [
  critical > 0 && badge("critical", `${whole.format(critical)} critical`),
  warning > 0 && badge("warning", `${whole.format(warning)} warning`),
  health === "passing" && badge("passing"),
  !health && h("span.note", "unknown"),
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
      const [instances, key] = [services.get(name) ?? new Map(), `${node}\n${id}`];
      services.set(name, instances.set(key, instances.get(key) ?? health));
    };
    const found = lookups.get(node);
    const onNode = found?.Services ? instancesOn({ ...found.Node, Services: found.Services, Checks }) : [];
    const sidecars = new Set(onNode.flatMap((it) => it.sidecars.map((sidecar) => sidecar.Service)));
    for (const { Service, health } of onNode.filter((it) => it.failing)) {
      add(Service.Service, Service.ID, health);
      // A proxy without its instance on this node is still an endpoint of its service in the mesh.
      if (Service.Proxy?.DestinationServiceName && !sidecars.has(Service)) add(Service.Proxy.DestinationServiceName, Service.ID, health);
    }
    for (const check of Checks) if (check.ServiceID) add(check.ServiceName, check.ServiceID, healthOf(check));
  }
  return services;
}
