// The health of all services, for the list of services and the map.
//
// It is joined from the names of the services, the failing checks and the services of the nodes that have such checks, because a
// summary by the agent would make a server send every instance after each change.
import { segment } from "./api.js";
import { followArrivals, followHiding } from "./doubts.js";
import { catalogKey, failingStrays, groupBy, healthOf, instancesOn, worstFirst } from "./health.js";

/** Most nodes whose services are looked up. */
export const LOOKUPS_MAX = 200;

/** Interval of the polls while the services stay the same. */
export const CATALOG_POLL_MS = 30_000;

/** @param {Feed<Api.ServiceTags>} feed @param {string} name */
export const has = (feed, name) => Object.hasOwn(feed.data ?? {}, name);

/** The node or the instance that a check belongs to. @param {Api.Check} check */
const subjectOf = (check) => catalogKey(check.Node, check.ServiceID);

/** @param {Api.Check[]} checks */
const nodesOf = (checks) => [...new Set(checks.map((check) => check.Node))];

/**
 * Returns a function that assesses the services from the latest responses. A page calls it each time it draws.
 * @param {Page} page @param {Feed<Api.ServiceTags>} names @param {Feed<Api.Check[]>} failing
 */
export function followServiceHealth(page, names, failing) {
  const polled = { every: CATALOG_POLL_MS, after: names };
  /** @type {Feed<Api.ServiceTags>} */
  const proxies = page.follow("catalog/services", { ...polled, params: { filter: 'ServiceKind == "connect-proxy"' } });
  /** The failing checks of nodes and of possible proxies, which affect other services. @type {Api.Check[]} */
  let indirect = [];
  const lookups = page.follow(async (read) => {
    const covered = indirect.map(subjectOf);
    /** @type {[node: string, found: Maybe<Api.NodeServices>][]} */
    const nodes = [];
    for (const node of nodesOf(indirect).slice(0, LOOKUPS_MAX)) nodes.push([node, await read(`catalog/node-services/${segment(node)}`)]);
    return { covered, nodes };
  }, polled);
  const [hides, arrivals] = [followHiding(page), followArrivals(page, [failing, proxies, lookups])];

  return () => {
    const keys = names.data && Object.keys(names.data).map((name) => catalogKey(name));
    const [listed, known] = [new Set(keys), arrivals(keys)];
    const checks = names.data ? worstFirst(failing.data) : [];
    indirect = checks.filter(({ ServiceID, ServiceName }) =>
      !ServiceID || has(proxies, ServiceName) || !known.has(catalogKey(ServiceName)));
    const covered = new Set(lookups.data?.covered);
    const isLookedUp = indirect.every((check) => covered.has(subjectOf(check)));
    if (!isLookedUp) lookups.refresh();
    const [isHidden, hasTooMany] = [hides(failing), nodesOf(indirect).length > LOOKUPS_MAX];
    const isTraced = Boolean(names.data && failing.data && proxies.data) && isLookedUp && !hasTooMany;
    const failures = failingInstances(checks, new Map(lookups.data?.nodes));
    return {
      proxies, isHidden, hasTooMany,
      isSettled: names.isSettled && failing.isSettled && proxies.isSettled,
      /** It is known which services each visible failing check affects. */
      isTraced,
      /** The failing services that are not among the catalog's names, such as one that has a proxy but no instance. */
      unlisted: [...failures].filter(([key]) => !listed.has(key)).map(([, it]) => it.name),
      /** Returns the health of a service, and the numbers of its failing instances. @param {string} name */
      of(name) {
        const states = [...(failures.get(catalogKey(name))?.instances.values() ?? [])];
        const critical = states.filter((it) => it === "critical").length;
        const isSure = isTraced && isHidden === false && known.has(catalogKey(name));
        /** @type {Health} */
        const health = critical ? "critical" : states.length ? "warning" : isSure ? "passing" : "unknown";
        return { health, critical, warning: states.length - critical };
      },
    };
  };
}

/**
 * Returns the health of each failing instance, by service. An instance also fails with its node and with its sidecar.
 * @param {Api.Check[]} checks Critical checks first. @param {Map<string, Maybe<Api.NodeServices>>} lookups By node.
 */
function failingInstances(checks, lookups) {
  /** @type {Map<string, {name: string, instances: Map<string, Health>}>} */
  const services = new Map();
  for (const [node, Checks] of groupBy(checks, (check) => check.Node)) {
    /** @param {string} name @param {string} id @param {Health} health */
    const add = (name, id, health) => {
      const [service, key] = [services.get(catalogKey(name)) ?? { name, instances: new Map() }, catalogKey(node, id)];
      if (!service.instances.has(key)) service.instances.set(key, health);
      services.set(catalogKey(name), service);
    };
    const found = lookups.get(node);
    const onNode = found?.Services ? instancesOn({ ...found.Node, Services: found.Services, Checks }) : [];
    for (const { Service, health } of onNode.filter((it) => it.failing)) add(Service.Service, Service.ID, health);
    for (const { Service, health } of failingStrays(onNode, onNode)) add(Service.Proxy?.DestinationServiceName ?? "", Service.ID, health);
    for (const check of Checks) if (check.ServiceID) add(check.ServiceName, check.ServiceID, healthOf(check));
  }
  return services;
}
