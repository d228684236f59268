// The map of a service: its callers on the left, its upstreams on the right, and the intention of each connection.
import { here, href } from "../address.js";
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { followFailing, healthOf } from "../health.js";
import { LOOKUPS_MAX, followServiceHealth } from "../service-health.js";
import { blank, command, compare, count, explain, named, pending, serviceLink } from "../widgets.js";
import { effect } from "../words.js";
import { decidingRule, isRespelled, isSameDestination, readMatches } from "./intention-rules.js";

/** @typedef {{inbound: Api.Intention[] | null, outbound: Api.Intention[] | null}} Matches Null if ACLs hide them. */
/** @typedef {(it: Api.Neighbour) => Health | undefined} Assess */

/** Distance between two boxes, and the gap that is a part of it, as in app.css. */
const [PITCH_PX, GAP_PX] = [72, 12];

/** Most boxes on a side. Denied and failing neighbours come first. */
const BOXES_MAX = 50;

/** Interval at which intentions and health are read while the topology stays the same. The page has no blocking query left for them. */
const POLL_MS = 5000;

/**
 * @param {Page} page @param {string} name
 * @param {() => string | undefined} kindOf The kind of the service, once it is known.
 */
export function mapView(page, name, kindOf) {
  const element = h("section");
  /** @type {Feed<Api.Topology> | undefined} */
  let feed;
  /** @type {Feed<Matches> | undefined} */
  let matches;
  /** @type {Feed<Api.Check[]> | undefined} */
  let failing;
  /** @type {ReturnType<typeof followServiceHealth> | undefined} */
  let assessServices;
  /** @param {FeedReader} read */
  const readBoth = async (read) =>
    ({ inbound: await readMatches(read, "destination", name), outbound: await readMatches(read, "source", name) });
  /** @type {{kind?: string | true}} */
  const params = {};
  const draw = () => {
    const kind = kindOf();
    const asked = kind === "ingress-gateway" || kind === "api-gateway" ? kind : true;
    if (kind !== undefined && asked !== params.kind) {
      params.kind = asked;
      feed?.start();
      feed ??= page.follow(`internal/ui/service-topology/${segment(name)}`, { params });
      matches ??= page.follow(readBoth, { every: POLL_MS, after: feed, optional: true });
      failing ??= followFailing(page, { every: POLL_MS, after: feed, optional: true });
      assessServices ??= followServiceHealth(page, page.follow("catalog/services", { every: POLL_MS, after: feed }), failing);
    }
    const services = assessServices?.();
    patch(element, !feed?.data || !matches?.isSettled || !services?.isSettled ? pending(feed ?? {}, "service:read") : [
      drawing(name, feed.data, matches.data, assessor(feed.data, failing?.data, services)),
      feed.data.FilteredByACLs
        && h("p.note", "ACLs hide some of the callers, upstreams or their proxies, so a service without a visible failure may still fail."),
      services.hasTooMany
        && h("p.note", `More than ${LOOKUPS_MAX} nodes have failing node or proxy checks, so a service that is unknown here may fail.`),
      !matches.data?.inbound && h("p.note", "Denied callers and upstreams may be missing. ",
        matches.error ? explain(matches.error) : ["They need the permission ", h("code", "intention:read"), "."]),
    ]);
  };
  return { element, draw };
}

/**
 * Returns a function that gives a neighbour its health. A topology counts no check with an unusual status, and lacks the neighbours
 * that only an intention names. The health of all services fills both gaps.
 * @param {Api.Topology} topology @param {Api.Check[] | undefined} failing
 * @param {ReturnType<ReturnType<typeof followServiceHealth>>} services @returns {Assess}
 */
function assessor(topology, failing, services) {
  const isAllCounted = services.isTraced || failing?.every((check) => check.Status === healthOf(check));
  return (it) => {
    if (it.Name === "*") return undefined;
    const health = it.PeerName || isElsewhere(it) ? undefined : services.of(it.Name).health;
    if (isOnlyDenied(it)) return health;
    if (it.ChecksCritical || health === "critical") return "critical";
    if (it.ChecksWarning) return "warning";
    return isRouted(it) || (it.InstanceCount > 0 && isAllCounted && !topology.FilteredByACLs) ? "passing" : "unknown";
  };
}

/**
 * Completes one side of a topology. Servers list the connections of a transparent proxy only if they are allowed, so this adds
 * a neighbour for each other name that an intention denies.
 * @param {Maybe<Api.Neighbour[]>} listed @param {Api.Intention[]} intentions By precedence.
 * @param {string[]} names The other ends of the intentions. @param {(other: string) => Api.Pair} pairOf
 * @returns {Api.Neighbour[]}
 */
function withDenied(listed, intentions, names, pairOf) {
  /** @param {Api.Neighbour} it */
  const enforced = (it) => {
    const rule = decidingRule(intentions, pairOf(it.Name));
    if (!rule || it.PeerName || !isRespelled(rule, pairOf(it.Name).destination)) return it;
    return { ...it, Intention: { Allowed: rule.Action === "allow", HasPermissions: Boolean(rule.Permissions?.length) } };
  };
  const drawn = new Set(listed?.map((it) => it.Name.toLowerCase()));
  const denied = [...new Set(names)].sort(compare)
    .filter((other) => !drawn.has(other.toLowerCase()) && decidingRule(intentions, pairOf(other))?.Action === "deny")
    .map((Name) => ({ ...DENIED, Name }));
  return [...(listed ?? []).map(enforced), ...denied];
}

/** A neighbour that only an intention names. */
const DENIED = {
  Source: "denying-intention", Intention: { Allowed: false, HasPermissions: false },
  Datacenter: "", InstanceCount: 0, ChecksWarning: 0, ChecksCritical: 0,
};

/** @param {string} name @param {Api.Topology} topology @param {Matches | undefined} matches @param {Assess} assess */
function drawing(name, { Downstreams, Upstreams, Protocol, TransparentProxy }, matches, assess) {
  const [inbound, outbound] = [matches?.inbound ?? [], matches?.outbound ?? []];
  /** @type {((other: string) => Api.Pair)[]} */
  const [from, to] = [(source) => ({ source, destination: name }), (destination) => ({ source: name, destination })];
  const sources = inbound.map((it) => it.SourceName).filter((other) => other !== name);
  // An intention for all sources says nothing about the upstreams of a service that must list them.
  const destinations = outbound.filter((it) => TransparentProxy || it.SourceName === name).map((it) => it.DestinationName)
    .filter((other) => !isSameDestination(other, name));
  const [callers, upstreams] = [withDenied(Downstreams, inbound, sources, from), withDenied(Upstreams, outbound, destinations, to)]
    .map((side) => side.map((it) => ({ ...it, health: assess(it) })).sort((a, b) => concern(b) - concern(a)));
  if (callers.length + upstreams.length === 0) {
    return blank("No callers or upstreams",
      "The map omits the connections that only the default policy denies. It shows intentions, and the upstreams in the definitions "
        + "of sidecar proxies:",
      command('upstreams {\n  destination_name = "db"\n  local_bind_port  = 5432\n}'));
  }
  const cut = Math.max(0, callers.length - BOXES_MAX) + Math.max(0, upstreams.length - BOXES_MAX);
  const [left, right] = [callers, upstreams].map((side) => side.slice(0, BOXES_MAX));
  /** @param {Api.Neighbour[]} side @param {string} label @param {(other: string) => Api.Pair} pair */
  const boxes = (side, label, pair) => h("ul", { "aria-label": label },
    side.length ? side.map((it) => box(it, pair(it.Name))) : h("li.box.none", `No ${label.toLowerCase()}`));
  return [
    h("div.map",
      h("h3", "Callers"), boxes(left, "Callers", from), wires(left, true),
      h("div.box.self", h("div", named(name), h("span.note", Protocol))),
      wires(right, false), h("h3", "Upstreams"), boxes(right, "Upstreams", to)),
    [...left, ...right].some((it) => isOnlyDenied(it) && it.health === "unknown")
      && h("p.note", "A service that only an intention names is unknown if it is not registered, or if ACLs may hide it or its checks."),
    cut > 0 && h("p.note", `${count(cut, "more service is", "more services are")} not drawn.`),
  ];
}

/** An upstream that is only a name in the routing configuration has no intention of its own. @param {Api.Neighbour} it */
const isRouted = (it) => it.Source === "routing-config";

/** @param {Api.Neighbour} it */
const tone = (it) => (isRouted(it) || it.Intention.HasPermissions ? "info" : it.Intention.Allowed ? "passing" : "critical");

/** @param {Api.Neighbour} it */
const isOnlyDenied = (it) => it.Source === DENIED.Source;

/** @param {Api.Neighbour} it */
const isElsewhere = (it) => Boolean(it.Datacenter) && it.Datacenter !== here.dc && !it.PeerName;

/** Many denied names must not displace a real connection that is in trouble. @param {Api.Neighbour} it */
const concern = (it) => (Number(tone(it) === "critical") * 2 + Number(it.health === "critical")) / (isOnlyDenied(it) ? 4 : 1);

/** @param {Api.Neighbour} it @param {Api.Pair} pair */
function box(it, pair) {
  const place = it.PeerName ? ` at ${it.PeerName}` : isElsewhere(it) ? ` in ${it.Datacenter}` : "";
  const health = it.health !== "passing" && it.health;
  return h("li.box",
    h("div",
      it.Name === "*" ? h("span", "All services (*)")
        : serviceLink(it.Name, { peer: it.PeerName, dc: isElsewhere(it) ? it.Datacenter : here.dc }),
      h("span.note",
        h("span", isRouted(it) ? "routing only" : isOnlyDenied(it) ? "by intention" : count(it.InstanceCount, "instance"), place),
        health && h("span.failing", { class: health }, "· ", health))),
    !isRouted(it) && h("a", { href: href(["intentions"], pair), title: "Show the rule that decides" },
      effect(it.Intention.Allowed, it.Intention.HasPermissions)));
}

/** Draws a curve between each box of a side and the service. @param {Api.Neighbour[]} side @param {boolean} isInbound */
function wires(side, isInbound) {
  const height = Math.max(1, side.length) * PITCH_PX - GAP_PX;
  const curves = side.map((it, at) => {
    const outer = at * PITCH_PX + (PITCH_PX - GAP_PX) / 2;
    // The ends are spread over the edge of the service's box, so that their arrowheads do not hide each other.
    const inner = height / 2 + (at - (side.length - 1) / 2) * Math.min(14, 56 / side.length);
    const [from, to] = isInbound ? [outer, inner] : [inner, outer];
    return [
      h("path.line", { class: tone(it), d: `M0 ${from}C50 ${from} 45 ${to} 93 ${to}H99` }),
      h("path", { class: tone(it), d: `M94 ${to - 4}l5 4-5 4` }),
    ];
  });
  return h("svg.wires", { viewBox: `0 0 100 ${height}`, height, preserveAspectRatio: "none", "aria-hidden": "true" }, curves);
}
