// The compiled discovery chain of a service as a tree, in the words of `proconsul explain chain`.
import { here } from "../address.js";
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { named, pending, serviceLink } from "../widgets.js";
import { conditions, ifAll, settings } from "../words.js";

/** Kinds of the entries from which chains are compiled. */
const KINDS = ["proxy-defaults", "service-defaults", "service-router", "service-splitter", "service-resolver"];

/** Interval at which the entries are read while the chain stays the same. The page has no blocking query left for them. */
const ENTRIES_MS = 30_000;

/** Limit on the redirects, and on the nested splitters, that are listed for one step. */
const TRAIL_MAX = 16;

/** @param {Page} page @param {string} name */
export function routingView(page, name) {
  /** @type {Feed<{Chain: Api.Chain}>} */
  const feed = page.follow(`discovery-chain/${segment(name)}`);
  /** @type {Feed<Api.ChainEntry[] | null>[]} */
  const lists = KINDS.map((kind) => page.follow(`config/${kind}`, { every: ENTRIES_MS, after: feed, optional: true }));
  const element = h("section");
  const draw = () => {
    const shown = feed.data;
    patch(element, !shown ? pending(feed, "service:read") : [
      tree(shown.Chain, new Entries(lists.flatMap((list) => list.data ?? []))),
      shown.Chain.Default && h("p.note", "No config entry changes this routing. Write a service-router, service-splitter "
        + "or service-resolver with ", h("code", "proconsul config write"), " to route, split or fail over."),
    ]);
  };
  return { element, draw };
}

/**
 * The config entries behind a chain. The compiler follows redirects and flattens nested splitters, so a compiled chain
 * no longer shows them. This class repeats both walks, as `explain/entries.rs` of the binary does.
 */
class Entries {
  /** @param {Api.ChainEntry[]} all */
  constructor(all) {
    this.all = new Map(all.map((entry) => [`${entry.Kind}/${entry.Name.toLowerCase()}`, entry]));
  }

  /** @param {string} kind @param {string} name */
  #get(kind, name) {
    return this.all.get(`${kind}/${name.toLowerCase()}`);
  }

  /** Returns the label `kind/name` of an entry, or no label if it does not exist. @param {string} kind @param {string} name */
  label(kind, name) {
    const entry = this.#get(kind, name);
    return entry ? [`${kind}/${entry.Name}`] : [];
  }

  /** Returns the labels of a service's resolver and of the resolvers that its redirects lead to. @param {string} service */
  resolvers(service) {
    // The loop also visits the names that it adds, and a name that repeats ends it.
    const passed = new Set([service]);
    for (const name of passed) {
      const next = this.#get("service-resolver", name)?.Redirect?.Service;
      if (next && passed.size < TRAIL_MAX) passed.add(next);
    }
    return [...passed].flatMap((name) => this.label("service-resolver", name));
  }

  /**
   * Returns, for each compiled split, the splitters on its path and the service that the innermost one names. Paths are
   * matched to splits by position, so there are none if hidden or changed entries yield another number of them.
   * @param {string} service @param {number} count
   */
  splitPaths(service, count) {
    /** @type {{splitters: string[], service: string}[]} */
    const paths = [];
    /** @param {string[]} splitters @param {string} name @param {boolean} maySplit */
    const walk = (splitters, name, maySplit) => {
      if (paths.length > count) return;
      const splits = maySplit && splitters.length < TRAIL_MAX && this.#get("service-splitter", name)?.Splits;
      if (!splits) paths.push({ splitters, service: name });
      for (const { Service, ServiceSubset } of splits || []) {
        // A split to the splitter's own service, or to a subset, goes straight to a resolver.
        const next = Service || name;
        walk([...splitters, ...this.label("service-splitter", name)], next, next !== name && !ServiceSubset);
      }
    };
    walk([], service, true);
    return paths.length === count ? paths : [];
  }
}

/**
 * One step with the steps after it.
 * @param {string} kind @param {Child} text @param {string[]} details @param {string[]} labels @param {Child[]} next
 */
const step = (kind, text, details, labels, next) => h("li",
  h("div.step", { class: kind },
    h("span.theirs", text), details.length > 0 && h("span.note", named(details.join(", "))),
    labels.map((label) => h("span.tag", named(label)))),
  next.length > 0 && h("ul", next));

/** @param {Api.Chain} chain @param {Entries} entries */
function tree({ ServiceName, Datacenter, Protocol, StartNode, Nodes, Targets }, entries) {
  /** Each splitter is drawn once, because many routes may lead to it. */
  const drawn = new Set();

  /** @param {string} key @param {string} [service] The service before any redirect, if it is known. @returns {Child[]} */
  const stepsOf = (key, service) => {
    const { Routes, Splits, Resolver, LoadBalancer } = Nodes[key];
    if (Routes) {
      return Routes.map(({ Definition: { Match, Destination: to }, NextNode }, at) => {
        const details = settings([["prefix becomes", to?.PrefixRewrite], ["timeout", to?.RequestTimeout],
          ["retries", to?.NumRetries]]);
        const isLast = at === Routes.length - 1;
        return step("choice-step", isLast ? "otherwise" : ifAll(conditions(Match?.HTTP)), details,
          isLast ? [] : entries.label("service-router", ServiceName), stepsOf(NextNode, to?.Service || ServiceName));
      });
    }
    if (Splits && service) {
      const outermost = entries.label("service-splitter", service);
      if (drawn.has(key)) return [step("choice-step", "split as above", [], outermost, [])];
      drawn.add(key);
      const paths = entries.splitPaths(service, Splits.length);
      return Splits.map(({ Weight, NextNode }, at) => step("choice-step",
        h("span.row", h("b", `${Weight} %`), h("span.share", { style: `--share: ${Number(Weight)}%` })),
        [], paths.at(at)?.splitters ?? outermost, stepsOf(NextNode, paths.at(at)?.service)));
    }
    if (!Resolver) return [];
    const target = Targets[Resolver.Target];
    const standbys = (Resolver.Failover?.Targets ?? []).map((id) => step("failover", ["failover: ", place(Targets[id])],
      detailsOf(Targets[id]), entries.label("service-resolver", target.Service), []));
    const own = settings([["timeout", Resolver.RequestTimeout], ["balancer", LoadBalancer?.Policy]]);
    const labels = [...entries.resolvers(service ?? target.Service), ...entries.label("service-defaults", target.Service)];
    return [step("", place(target), [...detailsOf(target), ...own], labels, standbys)];
  };
  const start = [h("b", named(ServiceName)), " from ", named(Datacenter)];
  const defaults = [...entries.label("service-defaults", ServiceName), ...entries.label("proxy-defaults", "global")];
  return h("ul.tree", { "aria-label": "Routing" },
    step("", start, [`protocol ${Protocol}`], defaults, stepsOf(StartNode, ServiceName)));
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
