// The small parts that all pages are made of.
import { agent, here, href } from "./address.js";
import { ApiError } from "./api.js";
import { h, printable, spelled } from "./dom.js";
import { inPlainWords } from "./errors.js";
import { whole } from "./tables.js";
import { hasToken, isAnonymous } from "./token.js";

/** Outlines on a grid of 16 by 16. */
const ICONS = {
  passing: "M3.5 8.5l3 3 6-7",
  warning: "M8 2.5l6 11H2zM8 7v2.5M8 11.5v.1",
  critical: "M4 4l8 8M12 4l-8 8",
  unknown: "M5.5 5.5a2.5 2.5 0 113.8 2.1C8.5 8.1 8 8.6 8 9.5M8 12.5v.1",
  overview: "M1.5 8h3l2-5 3 10 2-5h3",
  services: "M8 1.5l5.5 3.2v6.6L8 14.5l-5.5-3.2V4.7zM2.5 4.7L8 8l5.5-3.3M8 8v6.5",
  nodes: "M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.8h.1M4.5 11.3h.1",
  kv: "M3.5 1.5h6l3 3v10h-9zM6 8h4M6 11h4",
  folder: "M1.5 3h4.5l1.5 2h7v8h-13z",
  intentions: "M2 8h12M10 4l4 4-4 4",
  acls: "M3 7h10v7H3zM5 7V5a3 3 0 016 0v2",
  peers: "M2 5h11M10.5 2.5L13 5l-2.5 2.5M14 11H3M5.5 8.5L3 11l2.5 2.5",
  rpc: "M3 14V9M8 14V2M13 14V6",
};

/** @typedef {keyof typeof ICONS} IconName */

/** @param {IconName} name */
export const icon = (name) => h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: ICONS[name] }));

/** A state, in colour, shape and words. @param {Health} health @param {string} [label] */
export const badge = (health, label = health) => h("span.badge", { class: health }, icon(health), label);

/** Longest name or tag that is shown in full. */
const NAME_CHARS_MAX = 300;

/** A name that others chose, with its white space visible. @param {string} text */
export const named = (text) => h("bdi.theirs", printable(spelled(text), NAME_CHARS_MAX));

/** @param {string} address @param {string} text */
export const link = (address, text) => h("a", { href: address }, named(text));

/** @param {string} name @param {import("./address.js").Params} [place] */
export const serviceLink = (name, place = { peer: here.peer }) => link(href(["services", name], place), name);

/** @param {string} name */
export const nodeLink = (name) => link(href(["nodes", name], { peer: here.peer }), name);

/** @param {string} service @param {string} node @param {string} id */
export const instanceLink = (service, node, id) =>
  link(href(["services", service, "instances", node, id], { peer: here.peer }), id);

/** @param {Maybe<string[]>} texts */
export function tags(texts, shownMax = 8) {
  const hidden = (texts?.length ?? 0) - shownMax;
  const shown = texts?.slice(0, shownMax).map((text) => h("span.tag", named(text)));
  return h("span.tags", shown, hidden > 0 && h("span.note", `+${whole.format(hidden)}`));
}

/** Formats a number with its noun. @param {number} n @param {string} noun */
export const count = (n, noun, plural = `${noun}s`) => `${whole.format(n)} ${n === 1 ? noun : plural}`;

/** @param {string} a @param {string} b */
export const compare = (a, b) => (a < b ? -1 : Number(a > b));

/**
 * The head of a page. It also sets the title of the tab.
 * @param {string} title @param {{trail?: [string, string][], beside?: Child, actions?: Child}} [more]
 */
export function heading(title, { trail = [], beside, actions } = {}) {
  document.title = `${printable(spelled(title), 80)} · ${printable(here.dc, 80)} · proconsul`;
  const crumbs = trail.map(([text, address]) => link(address, text));
  return h("div.heading",
    crumbs.length > 0 && h("nav.trail", { "aria-label": "Breadcrumbs" }, crumbs),
    h("h1", named(title)), here.peer && h("span.tag", "from peer ", named(here.peer)), beside,
    h("div.actions", actions));
}

/** @param {[name: string, label: string, address: string][]} all @param {string} open */
export const tabs = (all, open) => h("nav.tabs", { "aria-label": "Views" },
  all.map(([name, label, address]) => h("a", { href: address, "aria-current": name === open && "page" }, label)));

/** @param {string} title @param {Child[]} content */
export const card = (title, ...content) => h("section", { "aria-label": title }, h("h2", title), content);

/** Names with values; a pair without a value is left out. @param {[string, Child][]} pairs */
export const facts = (pairs) => h("dl.facts",
  pairs.map(([name, value]) => Boolean(value) && h("div", h("dt", named(name)), h("dd.theirs", value))));

/**
 * A short table that scrolls sideways if it must.
 * @param {string} label @param {string[]} heads Each is `LABEL` or `LABEL.CLASS`. @param {Child[][]} rows
 */
export function table(label, heads, rows) {
  const columns = heads.map((head) => head.split("."));
  return h("div.scroll.plain", { tabindex: 0, role: "group", "aria-label": label }, h("table",
    h("thead", h("tr", columns.map(([text, kind]) => h("th", { scope: "col", class: kind }, text)))),
    h("tbody", rows.map((cells) => h("tr", cells.map((cell, at) => h("td", { class: columns[at][1] }, cell)))))));
}

/** Fills a place that has no data. @param {string} title @param {Child} text @param {Child} [action] */
export const blank = (title, text, action) => h("div.blank", h("h2", title), h("p.theirs", text), action);

/** A shell command. @param {string} text */
export const command = (text) => h("pre.command", text);

/** @param {Health} tone @param {Child[]} content */
export const notice = (tone, ...content) =>
  h("div.notice", { class: tone, role: tone === "passing" ? "status" : "alert" }, icon(tone), h("div.theirs", content));

export const loginButton = () =>
  h("button", { type: "button", onclick: () => dispatchEvent(new Event("login")) }, hasToken() ? "Change token" : "Log in");

/**
 * Explains an error. A refusal names the missing permission.
 * @param {unknown} error
 * @param {string} [needs] The permission, for refusals in which the agent names none. A permission to write also replaces the one
 *   that the agent names, because a write begins with a read, and the permission for that read would not be enough.
 * @returns {Child}
 */
export function explain(error, needs) {
  if (!(error instanceof ApiError)) return error instanceof Error ? error.message : String(error);
  if (error.isUnknownToken) return "The token is unknown: it was revoked, or it has expired.";
  if (error.status !== 403) return inPlainWords(error.message);
  const [, refused = needs, subject] = /lacks permission '([^']+)'(?: on (".*"))?/s.exec(error.message) ?? [];
  const permission = needs?.endsWith(":write") ? needs : refused;
  if (!permission || !error.message.includes("Permission denied")) return error.message;
  const lack = hasToken() ? "Your token lacks" : "Without a token, you lack";
  const isWildcard = subject === '"*"' && permission === "intention:write";
  return [`${lack} the permission `, h("code", permission),
    isWildcard ? " on at least one service, and * needs it on all" : subject && [" on ", h("code", named(subject))], ".",
    permission === "intention:write" && [" A service rule grants it with ", h("code", 'intentions = "write"'), "."]];
}

/**
 * Returns what stands in for the data of a feed that has none: the wait, or the error.
 * @param {{error?: ApiError}} feed @param {string} [needs]
 */
export function pending({ error }, needs) {
  if (!error) return h("p.loading", { role: "status" }, "Loading…");
  if (error.status === 403) return blank("Permission denied", explain(error, needs), agent.hasAcls && loginButton());
  return blank(error.isTemporary ? "Not available right now" : "This cannot be shown", explain(error));
}

/** The agent does not tell an anonymous caller that it has filtered a result. @param {Feed<unknown>} feed */
export const mayBeFiltered = (feed) => agent.hasAcls && (feed.isFiltered || (feed.deniesByDefault && isAnonymous()));

/**
 * Returns a message for an empty result that ACLs may have caused, and otherwise nothing.
 * @param {Feed<unknown>} feed @param {string} title
 * @param {string | (() => string[] | undefined)} needs The permission, or a function that returns the missing ones once they are known.
 */
export const hiddenByAcls = (feed, title, needs) =>
  (mayBeFiltered(feed) ? aclBlank(title, typeof needs === "string" ? [needs] : needs()) : undefined);

/** Fills a place whose data ACLs may hide. @param {string} title @param {string[] | undefined} missing The permissions, once known. */
export function aclBlank(title, missing) {
  if (!missing) return pending({});
  const names = missing.map((name, at) => [at > 0 && " and ", h("code", name)]);
  return blank(title, ["ACLs show only the results for which you have ", names, "."], loginButton());
}
