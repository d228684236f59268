// One node: why it is unhealthy, its checks, services, sessions and locks.
import { agent, here, href, keyHref } from "../address.js";
import { request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { followArrivals, followHiding } from "../doubts.js";
import { announce, deleteButton, field, form, input } from "../forms.js";
import { addressOf, assess, checkList, groupBy, ifSure, instancesOn, summary } from "../health.js";
import { List, lines, onPhones } from "../list.js";
import { span } from "../tables.js";
import {
  badge, blank, card, command, explain, facts, heading, hiddenByAcls, instanceLink, link, mayBeFiltered, named, notice, pending,
  serviceLink, table, tags,
} from "../widgets.js";
import { programOf } from "../words.js";

/** States of a gossip member, by Serf's numbers. */
const MEMBER_STATES = ["unknown", "alive", "leaving", "left", "failed"];

/** Finding locks reads keys with their values, so it is automatic only up to this many keys. */
const LOCK_SEARCH_KEYS_MAX = 500;

/** Most locked keys that are listed for a session. */
const LOCKS_SHOWN_MAX = 20;

/** @param {Page} page */
export default function open(page) {
  const name = here.parts[0];
  /** @type {Feed<Api.NodeInfo | null>} */
  const feed = page.follow(`internal/ui/node/${segment(name)}`, { params: { peer: here.peer }, accept: [404] });
  /** The agent knows only the members of its own datacenter. @type {Feed<Api.Member | null> | undefined} */
  const member = here.peer || here.dc !== agent.datacenter ? undefined
    : page.follow(`proconsul/member/${segment(name)}`, { every: 3000, accept: [404], optional: true });
  const sessions = here.peer ? undefined : sessionsView(page, name);
  /** @type {List<AssessedInstance>} */
  const list = new List(page, {
    noun: "instance",
    key: (row) => row.Service.ID,
    text: ({ Service }) => `${Service.ID} ${Service.Service} ${Service.Tags?.join(" ") ?? ""}`,
    columns: [
      ["Instance", "", ({ Service, failing }) =>
        lines(instanceLink(Service.Service, name, Service.ID), onPhones(["of ", serviceLink(Service.Service)], summary(failing)))],
      ["Health", "s", (row) => badge(row.health)],
      ["Service and address", "l minor", ({ Node, Service }) =>
        lines(serviceLink(Service.Service), named(addressOf(Node, Service)))],
      ["Tags", "m wide-only", (row) => tags(row.Service.Tags)],
    ],
  });
  const [hides, arrivals] = [followHiding(page), followArrivals(page, [feed])];
  const hidden = notice("warning", h("b", "A proxy on this node may be hidden by ACLs. "),
    "An instance fails with its proxy, so the health of an instance without a visible failure is unknown here. Open it to see more.");
  const [top, bottom] = [h("div.stack"), h("div.stack")];
  const rest = h("div.stack", h("h2.outside", "Services"), hidden, list.element, sessions?.element, bottom);
  page.element.append(top, rest);

  page.draw = () => {
    const node = feed.data;
    /** @type {[string, string][]} */
    const trail = [["Nodes", href(["nodes"])]];
    rest.hidden = !node;
    const known = arrivals(node === undefined ? undefined : node?.Services.map((it) => it.ID) ?? []);
    if (!node) {
      patch(top, heading(name, { trail }), diagnosis(member?.data), node === undefined ? pending(feed)
        : blank("No such node", "It is not in the catalog, or the permission node:read is missing."));
      return;
    }
    const own = node.Checks.filter((check) => !check.ServiceID);
    patch(top,
      heading(name, { trail, beside: badge(assess(own).health) }),
      diagnosis(member?.data),
      h("section", facts([
        ["Address", node.Address],
        ["Agent", member?.data ? (member.data.Tags.role === "consul" ? "server" : "client") : member?.data === null && "none"],
        ["Program", member?.data && programOf(member.data)],
        ["Gossip", member?.data && MEMBER_STATES[member.data.Status]],
        ["Version", node.Meta?.["consul-version"] ?? member?.data?.Tags.build?.split(":")[0]],
        ["ID", node.ID && h("span.mono", node.ID)],
      ])),
      card("Node checks", checkList(own)));
    const isHidden = hides(feed);
    const rows = instancesOn(node)
      .map((row) => ifSure(row, (isHidden === false || Boolean(row.Service.Kind)) && known.has(row.Service.ID)));
    hidden.hidden = !isHidden || rows.every((row) => row.health !== "unknown");
    list.show(rows, () => hiddenByAcls(feed, "No service is visible", "service:read")
      ?? blank("No services on this node", "Register a service with the node's agent.",
        command("proconsul services register -name web -port 8080")), feed.isFiltered);
    sessions?.draw();
    const pairs = [node.Meta, node.TaggedAddresses].map((all) => Object.entries(all ?? {}).filter(([, value]) => value));
    patch(bottom, ["Metadata", "Tagged addresses"].map((title, at) => pairs[at].length > 0 && card(title, facts(pairs[at]))));
  };
}

/** What `members --why` prints. @param {Maybe<Api.Member>} member */
function diagnosis(member) {
  if (!member) return undefined;
  const state = MEMBER_STATES[member.Status];
  if (state === "alive" && !member.Why?.length) return undefined;
  return notice(state === "failed" ? "critical" : "warning",
    h("b", state === "alive" ? "This member had trouble in gossip lately."
      : `Gossip has listed this member as ${state} for ${span(member.StatusAgeSeconds * 1000)}.`),
    member.Why?.map((sentence) => h("p", sentence))
      ?? h("p", "The failed probes are hidden, because the permission ", h("code", "agent:read"), " is missing."));
}

/** The sessions of a node, with the keys that they lock. @param {Page} page @param {string} node */
function sessionsView(page, node) {
  /** @type {Feed<Api.Session[]>} */
  const feed = page.follow(`session/node/${segment(node)}`);
  /** The prefix that the user has submitted. @type {string | undefined} */
  let chosen;
  let hasManyKeys = false;
  // No route lists the locks of a session, and taking a lock does not change the session.
  const locks = page.follow(async (read) => {
    if (!feed.data?.length) return null;
    const under = chosen;
    if (under === undefined) {
      hasManyKeys ||= /** @type {string[]} */ (await read("kv/", { params: { keys: true } })).length > LOCK_SEARCH_KEYS_MAX;
      if (hasManyKeys) return null;
    }
    /** @type {Api.Key[] | null} */
    const keys = await read(`kv/${segment(under ?? "")}`, { params: { recurse: true }, accept: [404] });
    return { under, keys: (keys ?? []).flatMap(({ Key, Session }) => (Session ? [{ Key, Session }] : [])) };
  }, { every: 3000, after: feed, optional: true });

  const prefix = input("prefix", "", { placeholder: "All keys" });
  const save = async () => {
    chosen = prefix.value;
    locks.start();
  };
  const search = form({ fields: field("Locks under this key prefix", prefix), submit: "Find locks", save });
  search.className = "inline";
  search.querySelector(".solid")?.classList.remove("solid");
  const content = h("div");

  /** @param {{Key: string}[] | undefined} keys */
  const lockedKeys = (keys) => {
    if (!keys) return !locks.data ? "–" : locks.data.under ? "none under this prefix" : mayBeFiltered(locks) ? "none visible" : "none";
    return [keys.slice(0, LOCKS_SHOWN_MAX).map(({ Key }) => h("div", link(keyHref(Key, "edit"), Key))),
      keys.length > LOCKS_SHOWN_MAX && `and ${keys.length - LOCKS_SHOWN_MAX} more`];
  };
  /** @param {Api.Session} session @param {{Key: string}[] | undefined} keys */
  const cells = ({ ID, Name, TTL, Behavior, NodeChecks, ServiceChecks }, keys) => [
    lines(named(Name || "unnamed"), h("span.mono", ID)),
    lockedKeys(keys),
    TTL || "none",
    Behavior,
    tags([...(NodeChecks ?? []), ...(ServiceChecks ?? []).map((check) => check.ID)]),
    deleteButton("session", Behavior === "delete" ? "The keys that it locks will be deleted too." : "Its locks will be released.",
      "session:write", async () => {
        await request("PUT", `session/destroy/${segment(ID)}`);
        announce("The session is destroyed.");
      }),
  ];
  function draw() {
    const sessions = feed.data;
    search.hidden = !sessions?.length;
    const held = groupBy(locks.data?.keys ?? [], (key) => key.Session);
    const heads = ["Session", "Locked keys", "TTL", "Behavior.minor", "Checks.minor", "Action.number"];
    patch(content, !sessions ? pending(feed) : sessions.length
      ? [table("Sessions", heads, sessions.map((it) => cells(it, held.get(it.ID)))), locks.error && h("p.note", explain(locks.error))]
      : h("p.note", mayBeFiltered(feed) ? "No session is visible. ACLs show sessions only with the permission session:read."
        : ["This node has no sessions. ", h("code", "proconsul lock PREFIX COMMAND"), " holds one while a command runs."]));
  }
  return { element: card("Sessions and locks", content, search), draw };
}
