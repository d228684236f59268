// The overview: whether the cluster is healthy, its servers, and what is failing now.
import { href } from "../address.js";
import { h, patch } from "../dom.js";
import { followHiding, followMissingPermissions } from "../doubts.js";
import { byHealth, followFailing, healthOf, outputLine } from "../health.js";
import { List, lines } from "../list.js";
import { whole } from "../tables.js";
import {
  aclBlank, badge, blank, card, compare, count, explain, heading, instanceLink, mayBeFiltered, named, nodeLink, notice, pending,
  table,
} from "../widgets.js";

/** @param {Page} page */
export default function open(page) {
  const failing = followFailing(page);
  const [hides, missing] = [followHiding(page), followMissingPermissions(page)];
  // The agent responds with status 429 while a server is unhealthy.
  /** @type {Feed<Api.Autopilot>} */
  const autopilot = page.follow("operator/autopilot/health", { every: 2000, accept: [429], optional: true });
  /** @type {Feed<string[]>} */
  const peers = page.follow("status/peers", { every: 5000, optional: true });
  /** @type {Feed<string>} */
  const leader = page.follow("status/leader", { every: 2000, optional: true });
  /** @type {Feed<Api.Overview>} */
  const totals = page.follow("internal/ui/catalog-overview", { every: 5000, optional: true });

  /** @type {List<Api.Check>} */
  const list = new List(page, {
    noun: "failing check",
    key: (check) => `${check.Node} ${check.CheckID}`,
    text: (check) => `${check.Node} ${check.ServiceName} ${check.ServiceID} ${check.Name} ${check.Output}`,
    columns: [
      ["Status", "s", (check) => badge(healthOf(check))],
      ["Affects", "l", ({ Node, ServiceName, ServiceID }) => ServiceID
        ? lines(instanceLink(ServiceName, Node, ServiceID), ["on ", nodeLink(Node)])
        : lines(nodeLink(Node), "the whole node")],
      ["Check", "minor", (check) => lines(named(check.Name), outputLine(check))],
    ],
  });
  const top = h("div.stack");
  page.element.append(heading("Overview"), top, h("h2", "Failing now"), list.element);

  page.draw = () => {
    const checks = failing.data?.toSorted((a, b) => byHealth(healthOf(a), healthOf(b)));
    const isComplete = hides(failing) === false && !mayBeFiltered(failing);
    // Only the leader reports on the servers, so its last report says nothing once it is gone.
    const report = leader.data === "" ? undefined : autopilot.data;
    const servers = report?.Servers
      ? serverTable(report.Servers)
      : [peerTable(peers.data ?? [], leader.data), autopilot.error?.status === 403
        && h("p.note", "Names, health and lag are hidden. ", explain(autopilot.error, "operator:read"))];
    patch(top,
      report && clusterHealth(report),
      tiles(report, peers.data, totals.data, isComplete || checks?.length ? checks : undefined, isComplete),
      card("Servers", report || peers.data ? servers : pending(peers)));
    list.show(checks, () => !checks ? pending(failing)
      : isComplete ? blank("Nothing is failing", "Checks that turn critical or warn appear here, with their output.")
        : aclBlank("No failing check is visible", missing()),
    failing.isFiltered);
  };
}

/** @param {Api.Autopilot} report */
function clusterHealth(report) {
  const unhealthy = report.Servers?.filter((server) => !server.Healthy).length ?? 0;
  const tolerance = report.FailureTolerance > 0
    ? `It can lose ${count(report.FailureTolerance, "server")} and keep its quorum.`
    : "It has no voter to spare.";
  return report.Healthy
    ? notice("passing", h("b", "The cluster of servers is healthy. "), tolerance)
    : notice("warning", h("b", `The cluster has ${count(unhealthy, "unhealthy server")}. `), tolerance);
}

/**
 * @param {Api.Autopilot | undefined} report @param {string[] | undefined} peers
 * @param {Api.Overview | undefined} totals @param {Api.Check[] | undefined} known
 * @param {boolean} isComplete ACLs hide no check.
 */
function tiles(report, peers, totals, known, isComplete) {
  const checks = known ?? [];
  /** @param {string} label @param {number | undefined} value @param {Child} [note] @param {string} [section] */
  const tile = (label, value, note, section) => value !== undefined && h("div",
    h("dt", label),
    h("dd", section ? h("a", { href: href([section]) }, whole.format(value)) : whole.format(value), h("span.note", note)));
  /** @param {Maybe<Api.Counts[]>} rows */
  const sum = (rows) => totals && (rows ?? []).reduce((all, row) => all + row.Total, 0);
  /** Instances also fail with their nodes, so all are passing only if no check fails. @param {string[]} names */
  const trouble = (names) => known && (checks.length === 0 ? "all passing"
    : `${whole.format(new Set(names).size)} with ${isComplete ? "failing checks" : "visible failures"}`);
  const critical = checks.filter((check) => healthOf(check) === "critical").length;
  const voters = report?.Servers?.filter((server) => server.Voter).length ?? peers?.length;
  return (totals || known) && h("dl.tiles",
    tile("Servers", report?.Servers?.length ?? peers?.length, count(voters ?? 0, "voter")),
    tile("Nodes", sum(totals?.Nodes), trouble(checks.filter((it) => !it.ServiceID).map((it) => it.Node)), "nodes"),
    tile("Service instances", sum(totals?.Services),
      trouble(checks.filter((it) => it.ServiceID).map((it) => `${it.Node} ${it.ServiceID}`)), "services"),
    tile(isComplete ? "Failing checks" : "Visible failing checks", known?.length,
      `${whole.format(critical)} critical, ${whole.format(checks.length - critical)} warning`));
}

/** @param {boolean} isLeader */
const role = (isLeader) => (isLeader ? h("span.badge.info", "leader") : "follower");

/** @param {Api.Server[]} servers */
function serverTable(servers) {
  const newest = Math.max(...servers.map((server) => server.LastIndex));
  const heads = ["Server", "Health", "Role", "Votes", "Address.minor", "Version.minor", "Lag.number", "Last contact.number minor"];
  return table("Servers", heads, [...servers].sort((a, b) => compare(a.Name, b.Name)).map((server) => [
    nodeLink(server.Name),
    server.Healthy
      ? badge("passing", "healthy")
      : badge("critical", server.SerfStatus === "alive" ? "unhealthy" : server.SerfStatus),
    role(server.Leader),
    server.Voter ? "yes" : "no",
    server.Address,
    server.Version,
    server.LastIndex ? count(newest - server.LastIndex, "entry", "entries") : "–",
    server.Leader || server.LastContact.startsWith("-") ? "–" : server.LastContact.replace(/(\.\d)\d+/, "$1"),
  ]));
}

/** The voters, which every caller may see. @param {string[]} peers @param {string | undefined} leader */
const peerTable = (peers, leader) =>
  table("Servers", ["Voter", "Role"], peers.map((peer) => [named(peer), leader ? role(peer === leader) : "unknown"]));
