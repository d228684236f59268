// The map of a service: its callers on the left, its upstreams on the right, and the intention of each connection.
import { here, href } from "../address.js";
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { blank, command, count, named, pending, serviceLink } from "../widgets.js";
import { effect } from "../words.js";

/** Distance between two boxes, and the gap that is a part of it, as in app.css. */
const [PITCH_PX, GAP_PX] = [72, 12];

/** Most boxes on a side. Denied and failing neighbours come first. */
const BOXES_MAX = 50;

/**
 * @param {Page} page @param {string} name
 * @param {() => string | undefined} kindOf The kind of the service, once it is known.
 */
export function mapView(page, name, kindOf) {
  const element = h("section");
  /** @type {Feed<Api.Topology> | undefined} */
  let feed;
  /** @type {{kind?: string | true}} */
  const params = {};
  const draw = () => {
    const kind = kindOf();
    const asked = kind === "ingress-gateway" || kind === "api-gateway" ? kind : true;
    if (kind !== undefined && asked !== params.kind) {
      params.kind = asked;
      feed?.start();
      feed ??= page.follow(`internal/ui/service-topology/${segment(name)}`, { params });
    }
    patch(element, feed?.data ? drawing(name, feed.data) : pending(feed ?? {}, "service:read"));
  };
  return { element, draw };
}

/** @param {string} name @param {Api.Topology} topology */
function drawing(name, { Downstreams, Upstreams, Protocol, FilteredByACLs }) {
  const hidden = FilteredByACLs && h("p.note", "ACLs hide some of the callers or upstreams.");
  if (!Downstreams?.length && !Upstreams?.length) {
    return [blank("No callers or upstreams",
      "The map shows the intentions of transparent proxies, and the upstreams in the definitions of sidecar proxies:",
      command('upstreams {\n  destination_name = "db"\n  local_bind_port  = 5432\n}')), hidden];
  }
  const [callers, upstreams] = [Downstreams, Upstreams].map((all) => [...(all ?? [])].sort((a, b) => concern(b) - concern(a)));
  const cut = Math.max(0, callers.length - BOXES_MAX) + Math.max(0, upstreams.length - BOXES_MAX);
  const [left, right] = [callers, upstreams].map((side) => side.slice(0, BOXES_MAX));
  /** @param {Api.Neighbour[]} side @param {string} label @param {(other: string) => Texts} pair */
  const boxes = (side, label, pair) => h("ul", { "aria-label": label },
    side.length ? side.map((it) => box(it, pair(it.Name))) : h("li.box.none", `No ${label.toLowerCase()}`));
  return [
    h("div.map",
      h("h3", "Callers"), boxes(left, "Callers", (source) => ({ source, destination: name })), wires(left, true),
      h("div.box.self", h("div", named(name), h("span.note", Protocol))),
      wires(right, false), h("h3", "Upstreams"), boxes(right, "Upstreams", (destination) => ({ source: name, destination }))),
    cut > 0 && h("p.note", `${count(cut, "more service is", "more services are")} not drawn.`),
    hidden,
  ];
}

/** An upstream that is only a name in the routing configuration has no intention of its own. @param {Api.Neighbour} it */
const isRouted = (it) => it.Source === "routing-config";

/** @param {Api.Neighbour} it */
const tone = (it) => (isRouted(it) || it.Intention.HasPermissions ? "info" : it.Intention.Allowed ? "passing" : "critical");

/** @param {Api.Neighbour} it */
const concern = (it) => Number(tone(it) === "critical") * 2 + Number(it.ChecksCritical > 0);

/** @param {Api.Neighbour} it @param {Texts} pair */
function box(it, pair) {
  const isElsewhere = Boolean(it.Datacenter) && it.Datacenter !== here.dc && !it.PeerName;
  const place = it.PeerName ? ` at ${it.PeerName}` : isElsewhere ? ` in ${it.Datacenter}` : "";
  const health = it.ChecksCritical ? "critical" : it.ChecksWarning ? "warning" : undefined;
  return h("li.box",
    h("div",
      serviceLink(it.Name, { peer: it.PeerName, dc: isElsewhere ? it.Datacenter : here.dc }),
      h("span.note", isRouted(it) ? "routing only" : count(it.InstanceCount, "instance"), place,
        health && [" · ", h("span.failing", { class: health }, health)])),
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
