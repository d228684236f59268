// The list of nodes, joined from the nodes without their services and from the failing checks.
import { h } from "../dom.js";
import { HEALTH_FILTERS, assess, byHealth, followFailing, groupBy, summary } from "../health.js";
import { List, lines } from "../list.js";
import { badge, blank, command, count, heading, hiddenByAcls, named, nodeLink, pending, tags } from "../widgets.js";

/** @typedef {{node: Api.Node, services: number} & ReturnType<typeof assess>} Row `services` counts failing instances. */

/** The metadata that users have set. @param {Api.Node} node */
const ownMeta = (node) =>
  Object.entries(node.Meta ?? {}).filter(([key]) => !key.startsWith("consul-")).map(([key, value]) => `${key}=${value}`);

/** @param {import("../live.js").Page} page */
export default function open(page) {
  /** @type {import("../live.js").Feed<Api.Node[]>} */
  const nodes = page.follow("catalog/nodes");
  const failing = followFailing(page);
  let isHealthKnown = false;
  /** @type {List<Row>} */
  const list = new List(page, {
    noun: "node",
    key: (row) => row.node.Node,
    text: ({ node }) => `${node.Node} ${node.Address} ${ownMeta(node).join(" ")}`,
    filters: HEALTH_FILTERS,
    columns: [
      ["Node", "", (row) => lines(nodeLink(row.node.Node),
        summary(row.failing) ?? (row.services > 0 && `${count(row.services, "service")} failing`))],
      ["Health", "s", (row) => (isHealthKnown ? badge(row.health) : h("span.note", "…"))],
      ["Address", "m minor", (row) => named(row.node.Address)],
      ["Metadata", "l wide-only", (row) => tags(ownMeta(row.node))],
    ],
  });
  page.element.append(heading("Nodes"), list.element);

  page.draw = () => {
    isHealthKnown = failing.checks() !== undefined;
    const checks = groupBy(failing.checks() ?? [], (check) => check.Node);
    const rows = nodes.data?.map((node) => {
      const own = checks.get(node.Node) ?? [];
      const services = new Set(own.map((check) => check.ServiceID).filter(Boolean)).size;
      return { node, services, ...assess(own.filter((check) => !check.ServiceID)) };
    });
    // The agent has sorted the nodes by name, and this sort is stable.
    rows?.sort((a, b) => byHealth(a.health, b.health));
    list.show(rows, () => !rows ? pending(nodes)
      : hiddenByAcls(nodes, "No node is visible", "node:read")
        ?? blank("No nodes yet", "A node appears here when its agent joins the datacenter.",
          command("proconsul agent -data-dir DIR -retry-join SERVER")),
    nodes.isFiltered);
  };
}
