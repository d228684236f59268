// Routes, intentions and upstreams in words, as `proconsul explain` prints them.
import { h } from "./dom.js";
import { badge } from "./widgets.js";

/** Returns the settings that have a value, each with its name. @param {[string, Maybe<string | number>][]} pairs */
export const settings = (pairs) =>
  pairs.flatMap(([name, value]) => (value && value !== "0s" ? [`${name} ${value}`] : []));

/** @param {Api.Comparison} it */
function comparison(it) {
  const tests = settings([
    ["is", it.Exact], ["begins", it.Prefix], ["ends", it.Suffix], ["contains", it.Contains], ["matches", it.Regex],
  ]);
  return `${it.Name} ${tests[0] ?? "exists"}${it.IgnoreCase ? " in any case" : ""}`;
}

/** The conditions on an HTTP request. @param {Api.HttpMatch} [http] */
export function conditions(http = {}) {
  const path = settings([["is", http.PathExact], ["begins", http.PathPrefix], ["matches", http.PathRegex]]);
  return [
    ...path.map((test) => `path ${test}${http.CaseInsensitive ? " in any case" : ""}`),
    ...settings([["method is", http.Methods?.join("|")]]),
    ...(http.Header ?? []).map((it) => `${it.Invert ? "not " : ""}header ${comparison(it)}`),
    ...(http.QueryParam ?? []).map((it) => `parameter ${comparison(it)}`),
  ];
}

/** @param {string[]} all */
export const ifAll = (all) => (all.length ? `if ${all.join(" and ")}` : "always");

/** @param {Api.Permission} permission */
export const permissionText = ({ Action, HTTP, JWT }) =>
  `${Action} ${ifAll([...conditions(HTTP), ...(JWT ? ["the JWT is valid"] : [])])}`;

/** The effect of an intention. @param {boolean} isAllowed @param {boolean} hasPermissions */
export const effect = (isAllowed, hasPermissions) =>
  hasPermissions ? h("span.badge.info", "per request") : isAllowed ? badge("passing", "allow") : badge("critical", "deny");

/** @param {Api.Upstream} upstream */
export function upstreamText({ DestinationName, DestinationType, DestinationPeer, Datacenter }) {
  const name = DestinationType === "prepared_query" ? `query ${DestinationName}` : DestinationName;
  return [name, ...settings([["in", Datacenter], ["at peer", DestinationPeer]])].join(" ");
}

/** The program of a gossip member: only proconsul sets this tag, to its version. @param {{Tags: Texts}} member */
export const programOf = ({ Tags }) => (Tags.proconsul ? `proconsul ${Tags.proconsul}` : "Consul");
