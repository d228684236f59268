// The list of nodes, joined from the nodes without their services, the failing checks and the gossip members.
import { agent, here } from "../address.js";
import { h, patch } from "../dom.js";
import { followArrivals, followHiding } from "../doubts.js";
import {
  HEALTH_FILTERS, assess, byHealth, catalogKey, followFailing, groupBy, hiddenChecksNotice, ifSure, summary,
} from "../health.js";
import { List, lines } from "../list.js";
import { badge, blank, command, count, heading, hiddenByAcls, named, nodeLink, pending, tags } from "../widgets.js";
import { programOf } from "../words.js";

/** @typedef {{node: Api.Node, services: number, program: string} & ReturnType<typeof assess>} Row `services` counts failing instances. */

/** The list of members has no blocking query, and is large in a large cluster. */
const MEMBERS_INTERVAL_MS = 30_000;

/** The metadata that users have set. @param {Api.Node} node */
const ownMeta = (node) =>
  Object.entries(node.Meta ?? {}).filter(([key]) => !key.startsWith("consul-")).map(([key, value]) => `${key}=${value}`);

/** @param {Page} page */
export default function open(page) {
  /** @type {Feed<Api.Node[]>} */
  const nodes = page.follow("catalog/nodes");
  const failing = followFailing(page);
  const [hides, arrivals] = [followHiding(page), followArrivals(page, [failing])];
  /** The agent knows only the members of its own datacenter. @type {Feed<Api.ListedMember[]> | undefined} */
  const members = here.peer || here.dc !== agent.datacenter ? undefined
    : page.follow("agent/members", { every: MEMBERS_INTERVAL_MS, after: nodes, optional: true });
  /** @type {List<Row>} */
  const list = new List(page, {
    noun: "node",
    key: (row) => row.node.Node,
    text: ({ node, program }) => `${node.Node} ${node.Address} ${program} ${ownMeta(node).join(" ")}`,
    filters: HEALTH_FILTERS,
    columns: [
      ["Node", "", (row) => lines(nodeLink(row.node.Node),
        summary(row.failing) ?? (row.services > 0 && `${count(row.services, "service")} failing`))],
      ["Health", "s", (row) => badge(row.health)],
      ["Address", "m minor", (row) => named(row.node.Address)],
      ["Program", "m wide-only", (row) => row.program],
      ["Metadata", "l wide-only", (row) => tags(ownMeta(row.node))],
    ],
  });
  const remarks = h("div.stack");
  page.element.append(heading("Nodes"), remarks, list.element);

  page.draw = () => {
    const known = arrivals(nodes.data?.map((node) => node.Node));
    const checks = groupBy(failing.data ?? [], (check) => catalogKey(check.Node));
    const programs = new Map(members?.data?.map((member) => [member.Name, programOf(member)]));
    const rows = failing.data && nodes.data?.map((node) => {
      const own = checks.get(catalogKey(node.Node)) ?? [];
      const services = new Set(own.map((check) => check.ServiceID).filter(Boolean)).size;
      const state = ifSure(assess(own.filter((check) => !check.ServiceID)), known.has(node.Node));
      return { node, services, program: programs.get(node.Node) ?? "", ...state };
    });
    // The agent has sorted the nodes by name, and this sort is stable.
    rows?.sort((a, b) => byHealth(a.health, b.health));
    list.show(rows, () => !rows ? pending(nodes.data ? failing : nodes)
      : hiddenByAcls(nodes, "No node is visible", "node:read")
        ?? blank("No nodes yet", "A node appears here when its agent joins the datacenter.",
          command("proconsul agent -data-dir DIR -retry-join SERVER")),
    nodes.isFiltered);
    patch(remarks, Boolean(rows?.length) && hiddenChecksNotice(failing, hides(failing),
      "The health here covers only a node's own checks, so a passing node may have failing services that are not shown."));
  };
}
