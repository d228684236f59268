// The list of services.
//
// The list is joined from the names of the services and the failing checks, because a summary by the agent would make
// a server send every instance after each change.
import { get, segment } from "../api.js";
import { h } from "../dom.js";
import { HEALTH_FILTERS, byHealth, followFailing, healthOf } from "../health.js";
import { List } from "../list.js";
import { whole } from "../tables.js";
import {
  badge, blank, command, compare, heading, hiddenByAcls, mayBeFiltered, pending, serviceLink, tags,
} from "../widgets.js";

/** @template T @typedef {import("../live.js").Feed<T>} Feed */
/**
 * @typedef {object} Row
 * @property {string} name @property {string} kind @property {string[]} tags @property {Health} health
 * @property {number} critical Instances. @property {number} warning @property {number | undefined} total
 */

/** Most nodes whose services are looked up, and the time for which a node's services are cached. */
const LOOKUPS_MAX = 200;
const LOOKUP_CACHE_MS = 30_000;

/** @param {import("../live.js").Page} page */
export default function open(page) {
  /** @type {Feed<Api.ServiceTags>} */
  const names = page.follow("catalog/services");
  /** @type {Feed<Api.ServiceTags>[]} */
  const [proxies, gateways] = ['ServiceKind == "connect-proxy"', 'ServiceKind matches "gateway"']
    .map((filter) => page.follow("catalog/services", { params: { filter }, every: 300_000, optional: true }));
  /** It needs `operator:read`. @type {Feed<Api.Overview>} */
  const totals = page.follow("internal/ui/catalog-overview", { every: 10_000, optional: true });
  const failing = followFailing(page);
  const lookups = new NodeLookups(page);
  let isHealthKnown = false;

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
      ["Health", "m", (row) => (isHealthKnown ? healthCell(row) : h("span.note", "…"))],
      ["Instances", "s minor", (row) => (row.total === undefined ? "–" : whole.format(row.total))],
      ["Tags", "minor", (row) => tags(row.tags)],
    ],
  });
  const remark = h("p.note", { hidden: true },
    `More than ${LOOKUPS_MAX} nodes have failing node or proxy checks, so some affected services appear healthy here.`);
  const hidden = h("p.note", { hidden: true },
    "Health covers only the instances for which you have ", h("code", "service:read"), " and ", h("code", "node:read"), ".");
  page.element.append(heading("Services"), remark, hidden, list.element);

  let knownNames = names.data;
  page.draw = () => {
    if (knownNames && knownNames !== names.data) for (const feed of [proxies, gateways, totals]) feed.refresh();
    knownNames = names.data;
    /** @param {Feed<Api.ServiceTags>} feed @param {string} name */
    const has = (feed, name) => Object.hasOwn(feed.data ?? {}, name);
    const checks = failing.checks() ?? [];
    isHealthKnown = failing.checks() !== undefined;
    const indirect = checks.filter((check) => !check.ServiceID || has(proxies, check.ServiceName));
    const nodes = [...new Set(indirect.map((check) => check.Node))];
    remark.hidden = nodes.length <= LOOKUPS_MAX;
    void lookups.load(nodes.slice(0, LOOKUPS_MAX));
    const instances = failingInstances(checks, lookups);
    const counts = new Map(totals.data?.Services?.map((row) => [row.Name, row.Total]));
    const rows = !proxies.isSettled ? undefined : names.data && Object.entries(names.data).map(([name, own]) => {
      const states = [...(instances.get(name)?.values() ?? [])];
      const critical = states.filter((health) => health === "critical").length;
      /** @type {Row} */
      const row = {
        name,
        kind: has(proxies, name) ? "proxy" : has(gateways, name) ? "gateway" : "",
        tags: [...(own ?? [])].sort(),
        health: critical ? "critical" : states.length ? "warning" : "passing",
        critical,
        warning: states.length - critical,
        total: counts.get(name),
      };
      return row;
    });
    rows?.sort((a, b) => byHealth(a.health, b.health) || compare(a.name, b.name));
    list.show(rows, () => !rows ? pending(names)
      : hiddenByAcls(names, "No service is visible", "service:read")
        ?? blank("No services yet", "Register a service with its agent, and it appears here.",
          command("proconsul services register -name web -port 8080")),
    names.isFiltered);
    hidden.hidden = !rows?.length || !mayBeFiltered(failing.feed);
  };
}

/** @param {Row} row */
const healthCell = ({ critical, warning }) => [
  critical > 0 && badge("critical", `${whole.format(critical)} critical`),
  warning > 0 && badge("warning", `${whole.format(warning)} warning`),
  critical + warning === 0 && badge("passing"),
];

/**
 * Returns the health of each failing instance, by service. An instance also fails with its node and with its sidecar.
 * @param {Api.Check[]} checks Critical checks first. @param {NodeLookups} lookups
 */
function failingInstances(checks, lookups) {
  /** @type {Map<string, Map<string, Health>>} */
  const services = new Map();
  for (const check of checks) {
    /** @param {string} name @param {string} id */
    const add = (name, id) => {
      const [instances, key] = [services.get(name) ?? new Map(), `${check.Node}\n${id}`];
      services.set(name, instances.set(key, instances.get(key) ?? healthOf(check)));
    };
    if (check.ServiceID) add(check.ServiceName, check.ServiceID);
    for (const { ID, Service, Proxy } of lookups.servicesOf(check.Node)) {
      if (!check.ServiceID) add(Service, ID);
      else if (ID === check.ServiceID && Proxy?.DestinationServiceName) {
        add(Proxy.DestinationServiceName, Proxy.DestinationServiceID || ID);
      }
    }
  }
  return services;
}

/** The services on nodes whose failing checks affect more than the service that they name. */
class NodeLookups {
  /** @type {Map<string, {at: number, services: Api.Service[]}>} */
  #known = new Map();
  #isLoading = false;

  /** @param {import("../live.js").Page} page */
  constructor(page) {
    this.page = page;
  }

  /** @param {string} node */
  servicesOf(node) {
    return this.#known.get(node)?.services ?? [];
  }

  /** Reads the nodes that are not cached, one at a time, and then draws the page. @param {string[]} nodes */
  async load(nodes) {
    const missing = nodes.filter((node) => Date.now() - (this.#known.get(node)?.at ?? 0) > LOOKUP_CACHE_MS);
    if (this.#isLoading || missing.length === 0) return;
    this.#isLoading = true;
    const options = { params: { stale: true }, signal: this.page.signal };
    for (const node of missing) {
      let services = this.servicesOf(node);
      try {
        /** @type {Maybe<{Services: Maybe<Api.Service[]>}>} */
        const found = await get(`catalog/node-services/${segment(node)}`, options);
        services = found?.Services ?? [];
      } catch {
        if (this.page.signal.aborted) return;
      }
      this.#known.set(node, { at: 0, services });
    }
    for (const node of missing) this.#known.set(node, { at: Date.now(), services: this.servicesOf(node) });
    this.#isLoading = false;
    this.page.draw();
  }
}
