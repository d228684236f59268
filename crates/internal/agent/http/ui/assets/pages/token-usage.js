// The use of each token, merged over the servers.
import { agent, href } from "../address.js";
import { h, oneLine, patch } from "../dom.js";
import { List, lines } from "../list.js";
import { whole } from "../tables.js";
import { card, heading, link, named, notice, pending, table } from "../widgets.js";
import openAccess, { accessTabs } from "./access.js";

/** Time between two requests. Each asks every server for all its counts. */
const REFRESH_MS = 10_000;
/** Senders of unknown tokens that are shown. */
const UNKNOWN_SHOWN_MAX = 20;

/** @param {string | null} time */
const when = (time) => (time ? new Date(time).toLocaleString() : "not seen");

/** @param {Page} page */
export default function open(page) {
  if (!agent.hasAcls) {
    openAccess(page);
    return;
  }
  /** @type {Feed<Api.TokenUsage>} */
  const feed = page.follow("proconsul/token-usage", { every: REFRESH_MS });
  /** @type {List<Api.TokenUse>} */
  const list = new List(page, {
    noun: "token",
    key: (it) => it.AccessorID,
    text: (it) => `${it.AccessorID} ${it.Description} ${it.LastAddress}`,
    columns: [
      ["Description and accessor ID", "", (it) => lines(
        link(href(["acls", "tokens", it.AccessorID]), oneLine(it.Description) || "Token without description"),
        h("span.mono", it.AccessorID))],
      ["Last used", "minor", (it) => lines(it.Held ? "held now" : when(it.LastUsed), it.LastAddress && ["from ", named(it.LastAddress)])],
      ["Calls", "minor", (it) =>
        lines(`${whole.format(it.Reads)} reads, ${whole.format(it.Writes)} writes`, `${it.Rate} a second, ${whole.format(it.Open)} open`)],
      ["Refused", "m wide-only", (it) => lines(`${whole.format(it.Denied)} denied`, `${whole.format(it.Limited)} limited`)],
    ],
    filters: [
      ["all", "All", () => true],
      ["unseen", "Not seen", (it) => !it.LastUsed && !it.Held],
      ["denied", "Denied", (it) => it.Denied > 0],
      ["limited", "Limited", (it) => it.Limited > 0],
    ],
  });
  const coverage = h("div");
  const unknown = h("div");
  page.element.append(heading("Access"), accessTabs("usage"), coverage, list.element, unknown);
  page.draw = () => {
    const usage = feed.data;
    patch(coverage, usage && [
      usage.Caveats.map((caveat) => notice("warning", caveat)),
      h("p.note", `Counted since ${when(usage.CountedSince)}.`)]);
    list.show(usage?.Tokens.slice().sort((a, b) => b.Rate - a.Rate), () => pending(feed, "acl:read"));
    const senders = (usage?.UnknownTokens ?? []).slice(0, UNKNOWN_SHOWN_MAX);
    patch(unknown, senders.length > 0 && card("Tokens that do not exist", table("Senders", ["From", "Calls", "Last seen"],
      senders.map((it) => [named(it.Address), whole.format(it.Calls), when(it.LastSeen)]))));
  };
}
