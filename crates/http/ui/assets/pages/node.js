// One node: why it is unhealthy, its checks, services, sessions and locks.
import { agent, here, href, keyHref } from "../address.js";
import { get, request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { announce, deleteButton, field, form, input } from "../forms.js";
import { addressOf, assess, byHealth, checkList, groupBy, summary } from "../health.js";
import { List, lines } from "../list.js";
import { span } from "../tables.js";
import {
  badge, blank, card, command, compare, facts, heading, instanceLink, link, named, notice, pending, serviceLink, table, tags,
} from "../widgets.js";
import { programOf } from "../words.js";

/** @template T @typedef {import("../live.js").Feed<T>} Feed */
/** @typedef {import("../live.js").Page} Page */
/** @typedef {{node: Api.Node, service: Api.Service} & ReturnType<typeof assess>} Row */

/** States of a gossip member, by Serf's numbers. */
const MEMBER_STATES = ["unknown", "alive", "leaving", "left", "failed"];

/** Finding locks reads keys with their values, so it is automatic only up to this many keys. */
const LOCK_SEARCH_KEYS_MAX = 500;

/** @param {Page} page */
export default function open(page) {
  const name = here.parts[0];
  /** @type {Feed<Api.NodeInfo | null>} */
  const feed = page.follow(`internal/ui/node/${segment(name)}`, { params: { peer: here.peer }, accept: [404] });
  /** The agent knows only the members of its own datacenter. @type {Feed<Api.Member | null> | undefined} */
  const member = here.peer || here.dc !== agent.datacenter ? undefined
    : page.follow(`proconsul/member/${segment(name)}`, { every: 3000, accept: [404], optional: true });
  const sessions = here.peer ? undefined : sessionsView(page, name);
  /** @type {List<Row>} */
  const list = new List(page, {
    noun: "instance",
    key: (row) => row.service.ID,
    text: ({ service }) => `${service.ID} ${service.Service} ${service.Tags?.join(" ") ?? ""}`,
    columns: [
      ["Instance", "", ({ service, failing }) => lines(instanceLink(service.Service, name, service.ID), summary(failing))],
      ["Health", "s", (row) => badge(row.health)],
      ["Service and address", "l minor", ({ node, service }) =>
        lines(serviceLink(service.Service), named(addressOf(node, service)))],
      ["Tags", "m wide-only", (row) => tags(row.service.Tags)],
    ],
  });
  const [top, bottom] = [h("div.stack"), h("div.stack")];
  const rest = h("div.stack", h("h2.outside", "Services"), list.element, sessions?.element, bottom);
  page.element.append(top, rest);

  page.draw = () => {
    const node = feed.data;
    /** @type {[string, string][]} */
    const trail = [["Nodes", href(["nodes"])]];
    rest.hidden = !node;
    if (!node) {
      patch(top, heading(name, { trail }), diagnosis(member?.data), node === undefined ? pending(feed)
        : blank("No such node", "It is not in the catalog, or the permission node:read is missing."));
      return;
    }
    const checks = groupBy(node.Checks, (check) => check.ServiceID);
    const own = checks.get("") ?? [];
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
    const rows = node.Services.map((service) => ({ node, service, ...assess([...own, ...(checks.get(service.ID) ?? [])]) }));
    rows.sort((a, b) => byHealth(a.health, b.health) || compare(a.service.ID, b.service.ID));
    list.show(rows, () => blank("No services on this node", "Register a service with the node's agent.",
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
  /** Locked keys by session; undefined until they were searched for. @type {Map<string, Api.Key[]> | undefined} */
  let locks;
  /** @type {Api.Session[] | undefined} */
  let searchedFor;
  const options = { accept: [404], signal: page.signal };
  const prefix = input("prefix", "", { placeholder: "All keys" });

  const findLocks = async () => {
    /** @type {Api.Key[] | null} */
    const keys = await get(`kv/${segment(prefix.value)}`, { ...options, params: { stale: true, recurse: true } });
    locks = groupBy(keys?.filter((key) => key.Session) ?? [], (key) => key.Session ?? "");
    draw();
  };
  const findLocksIfCheap = async () => {
    /** @type {string[] | null} */
    const keys = await get("kv/", { ...options, params: { stale: true, keys: true } });
    if ((keys?.length ?? 0) <= LOCK_SEARCH_KEYS_MAX) await findLocks();
  };
  const search = form({ fields: field("Locks under this key prefix", prefix), submit: "Find locks", save: findLocks });
  search.className = "inline";
  search.querySelector(".solid")?.classList.remove("solid");
  const content = h("div");

  /** @param {Api.Session} session */
  const cells = ({ ID, Name, TTL, Behavior, NodeChecks, ServiceChecks }) => [
    lines(named(Name || "unnamed"), h("span.mono", ID)),
    !locks ? "–" : locks.get(ID)?.slice(0, 20).map(({ Key }) => h("div", link(keyHref(Key, "edit"), Key))) ?? "none",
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
    if (sessions?.length && sessions !== searchedFor) {
      searchedFor = sessions;
      findLocksIfCheap().catch(() => { /* The form remains, and reports its own errors. */ });
    }
    const heads = ["Session", "Locked keys", "TTL", "Behavior.minor", "Checks.minor", "Action.number"];
    patch(content, !sessions ? pending(feed) : sessions.length ? table("Sessions", heads, sessions.map(cells))
      : h("p.note", feed.isFiltered ? "ACLs hide the sessions: the permission session:read is missing."
        : ["This node has no sessions. ", h("code", "proconsul lock PREFIX COMMAND"), " holds one while a command runs."]));
  }
  return { element: card("Sessions and locks", content, search), draw };
}
