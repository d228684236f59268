// One instance of a service: its checks with their output, its sidecar's upstreams, and its metadata.
import { here, href } from "../address.js";
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { followArrivals, followHiding } from "../doubts.js";
import { addressOf, checkList, hiddenProxyNotice, ifSure, instancesOn } from "../health.js";
import { badge, blank, card, facts, heading, instanceLink, named, nodeLink, pending, table, tags } from "../widgets.js";
import { upstreamText } from "../words.js";

/** @param {Page} page */
export default function open(page) {
  const [name, , nodeName, id] = here.parts;
  const params = { peer: here.peer };
  /** @type {Feed<Api.NodeInfo | null>} */
  const feed = page.follow(`internal/ui/node/${segment(nodeName)}`, { params, accept: [404] });
  // Only the header of this response matters, which reports hidden proxies. No instance matches the filter.
  const proxies = page.follow(`health/connect/${segment(name)}`,
    { params: { ...params, filter: 'Service.ID == ""' }, every: 5000, after: feed, optional: true });
  const [hides, arrivals] = [followHiding(page, name), followArrivals(page, [feed, proxies])];
  /** @type {[string, string][]} */
  const trail = [["Services", href(["services"])], [name, href(["services", name], params)]];

  page.draw = () => {
    const node = feed.data;
    const instance = node && instancesOn(node).find((it) => it.Service.ID === id);
    const known = arrivals(node === undefined ? undefined : instance ? [id] : []);
    if (!node || !instance) {
      patch(page.element, heading(id, { trail }), node === undefined ? pending(feed)
        : blank("No such instance", "It was deregistered, or the permission service:read or node:read is missing."));
      return;
    }
    // A hidden sidecar is missing from both responses. Proxies and gateways have no sidecars.
    const isHidden = !instance.Service.Kind && hides(feed) && (proxies.data && hides(proxies));
    const { Service: service, checks, health } = ifSure(instance, isHidden === false && known.has(id));
    const sidecars = instance.sidecars.map((it) => it.Service);
    const upstreams = [service, ...sidecars].flatMap((it) => it.Proxy?.Upstreams ?? []);
    const { DestinationServiceName: behind, DestinationServiceID: behindId } = service.Proxy ?? {};
    const meta = Object.entries(service.Meta ?? {});
    patch(page.element,
      heading(id, { trail, beside: badge(health) }),
      isHidden && hiddenProxyNotice(proxies),
      h("section", facts([
        ["Node", nodeLink(node.Node)],
        ["Address", addressOf(node, service)],
        ["Kind", service.Kind],
        ["Proxy of", behind && behindId ? instanceLink(behind, node.Node, behindId) : behind],
        ["Sidecar", sidecars.length > 0 && sidecars.map((it) => [instanceLink(it.Service, node.Node, it.ID), " "])],
        ["Tags", Boolean(service.Tags?.length) && tags(service.Tags, 200)],
      ])),
      card("Checks", checks.length === 0 && health === "unknown" ? h("p.note", "No check is visible.") : checkList(checks)),
      upstreams.length > 0 && card("Upstreams", table("Upstreams", ["Destination", "Local address"], upstreams.map((it) => [
        named(upstreamText(it)),
        named(it.LocalBindSocketPath || (it.LocalBindPort ? `${it.LocalBindAddress || "127.0.0.1"}:${it.LocalBindPort}` : "–")),
      ]))),
      meta.length > 0 && card("Metadata", facts(meta)));
  };
}
