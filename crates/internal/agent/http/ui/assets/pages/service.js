// One service: its instances, map, routing, intentions and proxies, each in a tab.
import { agent, here, href } from "../address.js";
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { followArrivals, followHiding, followMissingPermissions } from "../doubts.js";
import {
  HEALTH_FILTERS, addressOf, byHealth, failingStrays, hiddenProxyNotice, ifSure, instanceKey, summary, withSidecars,
} from "../health.js";
import { List, lines, onPhones } from "../list.js";
import { whole } from "../tables.js";
import {
  badge, blank, command, heading, hiddenByAcls, instanceLink, named, nodeLink, pending, serviceLink, table, tabs, tags,
} from "../widgets.js";
import { upstreamText } from "../words.js";
import { intentionList } from "./intentions.js";
import { mapView } from "./service-map.js";
import { routingView } from "./service-routing.js";

/** @typedef {AssessedInstance & {isStray?: boolean}} Row */
/** @typedef {{element: HTMLElement, draw: () => void}} View */

/** The tabs by the last segment of their address, which is the one that Consul's UI has. */
const TABS = new Map([
  ["instances", "Instances"], ["topology", "Map"], ["routing", "Routing"], ["intentions", "Intentions"],
  ["proxies", "Proxies"], ["services", "Linked services"],
]);

/** @param {Page} page */
export default function open(page) {
  const [name, asked] = here.parts;
  const tab = here.peer ? "instances" : asked === "upstreams" ? "services" : TABS.has(asked) ? asked : "instances";
  const params = { peer: here.peer };
  // Without `near`, the agent streams these queries, and a stream does not report that ACLs have removed results.
  /** @type {Feed<Api.Instance[]>[]} */
  const [instances, proxies] = ["service", "connect"]
    .map((route) => page.follow(`health/${route}/${segment(name)}`, { params: { ...params, near: "_agent" } }));
  const [hides, arrivals] = [followHiding(page, name), followArrivals(page, [proxies])];
  const kind = () => instances.data?.[0]?.Service.Kind ?? "";
  /** @type {Row[] | undefined} */
  let rows;

  /** @type {Record<string, () => View>} */
  const views = {
    instances: () => instancesView(page, instances, () => rows),
    topology: () => mapView(page, name, () => (instances.isSettled ? kind() : undefined)),
    routing: () => routingView(page, name),
    intentions: () => intentionList(page, name),
    proxies: () => proxiesView(page, name, proxies),
    services: () => linkedView(page, name),
  };
  const [top, view] = [h("div.stack"), views[tab]()];
  page.element.append(top, view.element);

  page.draw = () => {
    // Proxies and gateways have no sidecars.
    const isHidden = !kind() && hides(proxies);
    const known = arrivals(instances.data?.map(instanceKey));
    const own = withSidecars(instances.data ?? [], proxies.data ?? [])
      .map((row) => ifSure(row, Boolean(proxies.data) && isHidden === false && known.has(instanceKey(row))));
    const strays = failingStrays(own, proxies.data ?? []).map((row) => ({ ...row, isStray: true }));
    rows = proxies.isSettled ? instances.data && [...own, ...strays].sort((a, b) => byHealth(a.health, b.health)) : undefined;
    const shown = here.peer ? ["instances"] : tabsOf(kind());
    const states = /** @type {Health[]} */ (["critical", "warning", "unknown", "passing"]).map((health) => {
      const n = rows?.filter((row) => row.health === health).length;
      return Boolean(n) && badge(health, `${whole.format(n ?? 0)} ${health}`);
    });
    patch(top,
      heading(name, {
        trail: [["Services", href(["services"])]],
        beside: [kind() && h("span.tag", kind()), h("span", states), instances.isFiltered && h("span.note", "ACLs hide instances")],
        actions: dashboardLink(name),
      }),
      isHidden && (own.length > 0 || (proxies.isFiltered && !instances.isFiltered)) && hiddenProxyNotice(proxies),
      tabs(shown.map((it) => [it, TABS.get(it) ?? it, href(["services", name, it], params)]), tab));
    view.draw();
  };
}

/** @param {string} kind */
function tabsOf(kind) {
  if (kind === "") return ["instances", "topology", "routing", "intentions", "proxies"];
  if (kind === "ingress-gateway" || kind === "api-gateway") return ["instances", "topology", "services", "intentions"];
  return kind === "terminating-gateway" ? ["instances", "services"] : ["instances"];
}

/** @param {string} name */
function dashboardLink(name) {
  const values = new Map([["Service.Name", name], ["Datacenter", here.dc], ["Service.Namespace", "default"],
    ["Service.Partition", "default"]]);
  const address = agent.serviceDashboard.replace(/{{\s*([\w.]+)\s*}}/g, (_, it) => encodeURIComponent(values.get(it) ?? ""));
  return /^https?:/i.test(address) && h("a.button", { href: address, target: "_blank", rel: "noreferrer" }, "Dashboard ↗");
}

/** @param {Page} page @param {string} noun @param {[string, string, (row: Row) => Child]} last */
const instanceList = (page, noun, last) => /** @type {List<Row>} */ (new List(page, {
  noun,
  plural: noun === "proxy" ? "proxies" : undefined,
  key: (/** @type {Row} */ row) => instanceKey(row),
  text: ({ Node, Service }) => `${Service.ID} ${Node.Node} ${addressOf(Node, Service)} ${Service.Tags?.join(" ") ?? ""}`,
  filters: HEALTH_FILTERS,
  columns: [
    ["Instance", "", ({ Node, Service, failing, isStray }) => lines(
      [instanceLink(Service.Service, Node.Node, Service.ID),
        isStray && h("span.tag", { title: "This proxy has no instance of the service on its node." }, "no instance")],
      onPhones(["on ", nodeLink(Node.Node)], summary(failing)))],
    ["Health", "s", (row) => badge(row.health)],
    ["Node and address", "m minor", ({ Node, Service }) => lines(nodeLink(Node.Node), named(addressOf(Node, Service)))],
    last,
  ],
}));

/** @param {Page} page @param {Feed<unknown>} feed @param {() => Row[] | undefined} rows @returns {View} */
function instancesView(page, feed, rows) {
  const list = instanceList(page, "instance", ["Tags", "m wide-only", (row) => tags(row.Service.Tags)]);
  const missing = followMissingPermissions(page);
  const otherwise = () => !rows() ? pending(feed)
    : hiddenByAcls(feed, "No instance is visible", missing)
      ?? blank("This service has no instances", "Instances appear here as soon as an agent registers them.",
        command("proconsul services register -name NAME -port PORT"));
  return { element: list.element, draw: () => list.show(rows(), otherwise, feed.isFiltered) };
}

/** @param {Page} page @param {string} name @param {Feed<Api.Instance[]>} feed @returns {View} */
function proxiesView(page, name, feed) {
  const list = instanceList(page, "proxy", ["Upstreams", "l wide-only", ({ Service: { Proxy, Kind } }) => [
    Kind !== "connect-proxy" && h("span.note", Kind || "native"),
    Proxy?.Mode === "transparent" && h("span.note", "transparent "),
    tags(Proxy?.Upstreams?.map(upstreamText)),
  ]]);
  const missing = followMissingPermissions(page);
  const otherwise = () => !feed.data ? pending(feed, "service:read")
    : hiddenByAcls(feed, "No proxy is visible", missing)
      ?? blank("This service is not in the mesh", ["To give ", named(name), " a sidecar proxy, add this to its definition:"],
        command("connect { sidecar_service {} }"));
  return { element: list.element, draw: () => list.show(feed.data && withSidecars(feed.data, []), otherwise, feed.isFiltered) };
}

/** The services behind a gateway. @param {Page} page @param {string} name @returns {View} */
function linkedView(page, name) {
  /** @type {Feed<Api.GatewayService[] | null>} */
  const feed = page.follow(`catalog/gateway-services/${segment(name)}`);
  const element = h("section");
  const draw = () => patch(element, feed.data === undefined ? pending(feed, "service:read")
    : feed.data?.length
      ? table("Linked services", ["Service", "Port", "Protocol", "Hosts"],
        feed.data.map((it) => [serviceLink(it.Service.Name), it.Port || "–", it.Protocol || "–", tags(it.Hosts)]))
      : hiddenByAcls(feed, "No linked service is visible", "service:read")
        ?? blank("No linked services", "The config entry of a gateway names the services behind it.",
          command("proconsul config write gateway.hcl")));
  return { element, draw };
}
