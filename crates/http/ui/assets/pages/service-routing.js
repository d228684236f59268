// The compiled discovery chain of a service as a tree, in the words of `proconsul explain chain`.
import { here } from "../address.js";
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { named, pending, serviceLink } from "../widgets.js";
import { conditions, ifAll, settings } from "../words.js";

/** @param {import("../live.js").Page} page @param {string} name */
export function routingView(page, name) {
  /** @type {import("../live.js").Feed<{Chain: Api.Chain}>} */
  const feed = page.follow(`discovery-chain/${segment(name)}`);
  const element = h("section");
  const draw = () => patch(element, !feed.data ? pending(feed, "service:read") : [
    tree(feed.data.Chain),
    feed.data.Chain.Default && h("p.note", "No config entry changes this routing. Write a service-router, service-splitter "
      + "or service-resolver with ", h("code", "proconsul config write"), " to route, split or fail over."),
  ]);
  return { element, draw };
}

/**
 * One step with the steps after it.
 * @param {string} kind @param {Child} text @param {string[]} details @param {string | false} entry @param {Child[]} next
 */
const step = (kind, text, details, entry, next) => h("li",
  h("div.step", { class: kind },
    h("span.theirs", text), details.length > 0 && h("span.note", named(details.join(", "))), entry && h("span.tag", entry)),
  next.length > 0 && h("ul", next));

/** @param {Api.Chain} chain */
function tree({ ServiceName, Datacenter, Protocol, StartNode, Nodes, Targets }) {
  /** Each splitter is drawn once, because many routes may lead to it. */
  const drawn = new Set();

  /** @param {string} key @returns {Child[]} */
  const stepsOf = (key) => {
    const { Name, Routes, Splits, Resolver, LoadBalancer } = Nodes[key];
    const owner = Name.replace(/\.default\.default$/, "");
    if (Routes) {
      return Routes.map(({ Definition: { Match, Destination: to }, NextNode }, at) => {
        const details = settings([["prefix becomes", to?.PrefixRewrite], ["timeout", to?.RequestTimeout],
          ["retries", to?.NumRetries]]);
        const isLast = at === Routes.length - 1;
        return step("choice-step", isLast ? "otherwise" : ifAll(conditions(Match?.HTTP)), details,
          !isLast && `service-router/${owner}`, stepsOf(NextNode));
      });
    }
    if (Splits) {
      const entry = `service-splitter/${owner}`;
      if (drawn.has(key)) return [step("choice-step", "split as above", [], entry, [])];
      drawn.add(key);
      return Splits.map(({ Weight, NextNode }) => step("choice-step",
        h("span.row", h("b", `${Weight} %`), h("span.share", { style: `--share: ${Number(Weight)}%` })),
        [], entry, stepsOf(NextNode)));
    }
    if (!Resolver) return [];
    const target = Targets[Resolver.Target];
    const standbys = (Resolver.Failover?.Targets ?? [])
      .map((id) => step("failover", ["failover: ", place(Targets[id])], detailsOf(Targets[id]), false, []));
    const own = settings([["timeout", Resolver.RequestTimeout], ["balancer", LoadBalancer?.Policy]]);
    const entry = !Resolver.Default && `service-resolver/${target.Service}`;
    return [step("", place(target), [...detailsOf(target), ...own], entry, standbys)];
  };
  const start = [h("b", named(ServiceName)), " from ", named(Datacenter)];
  return h("ul.tree", { "aria-label": "Routing" }, step("", start, [`protocol ${Protocol}`], false, stepsOf(StartNode)));
}

/** @param {Api.Target} target */
const place = ({ Service, ServiceSubset, Datacenter, Peer }) => [
  serviceLink(Service, { dc: Datacenter || here.dc, peer: Peer }), " ",
  named(settings([["subset", ServiceSubset], ["in", Datacenter], ["at peer", Peer]]).join(" ")),
];

/** @param {Api.Target} target */
const detailsOf = ({ Subset, External, SNI, MeshGateway, ConnectTimeout }) => settings([
  ["where", Subset?.Filter], ["only", Subset?.OnlyPassing ? "passing" : ""], ["external SNI", External ? SNI : ""],
  ["mesh gateway", MeshGateway?.Mode], ["connect", ConnectTimeout],
]);
