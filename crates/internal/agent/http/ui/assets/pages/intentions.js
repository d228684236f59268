// The list of intentions, and the check whether one service may call another.
import { href, param, setParams } from "../address.js";
import { h, oneLine, patch } from "../dom.js";
import { field, form, input } from "../forms.js";
import { List, lines } from "../list.js";
import { blank, card, command, explain, heading, hiddenByAcls, link, named, notice, pending } from "../widgets.js";
import { effect, permissionText } from "../words.js";
import { decidingRule, isRespelled, isSameDestination, readMatches } from "./intention-rules.js";

/** Interval at which a decision is repeated while the visible intentions stay the same. */
const DECISION_MS = 5000;

/** @param {string} name */
const serviceName = (name) => (name === "*" ? "All services (*)" : name);

/** @param {Api.Intention} it */
const editHref = (it) =>
  href(["intentions", "edit"], { source: it.SourceName, destination: it.DestinationName, "source-peer": it.SourcePeer });

/** @param {Page} page */
export default function open(page) {
  const list = intentionList(page);
  const check = checkForm(page, list.feed);
  const actions = h("a.button.solid", { href: href(["intentions", "create"]) }, "New intention");
  page.element.append(heading("Intentions", { actions }), card("May one service call another?", check.element), list.element);
  page.draw = () => {
    list.draw();
    check.draw();
  };
}

/** Lists all intentions, or the intentions that apply to one service. @param {Page} page @param {string} [service] */
export function intentionList(page, service) {
  /** @type {Feed<Api.Intention[]>} */
  const feed = page.follow("connect/intentions");
  const create = () => h("a.button", { href: href(["intentions", "create"], { destination: service }) }, "New intention");
  /** @type {List<Api.Intention>} */
  const list = new List(page, {
    noun: "intention",
    key: (it) => `${it.SourceName}\n${it.SourcePeer}\n${it.DestinationName}`,
    text: (it) => `${it.SourceName} ${it.SourcePeer ?? ""} ${it.DestinationName} ${it.Description ?? ""}`,
    tools: service && create(),
    filters: [
      ["", "All", () => true],
      ["allow", "Allow", (it) => it.Action === "allow"],
      ["deny", "Deny", (it) => it.Action === "deny"],
      ["http", "Per request", (it) => !it.Action],
    ],
    columns: [
      ["Source", "", (it) => lines(link(editHref(it), serviceName(it.SourceName)), it.SourcePeer && ["at peer ", named(it.SourcePeer)])],
      ["Action", "s", (it) => effect(it.Action === "allow", !it.Action)],
      ["Destination", "", (it) => link(editHref(it), serviceName(it.DestinationName))],
      ["Description", "l wide-only", (it) =>
        h("span.note", named(oneLine(it.Description) || (it.Permissions ?? []).map(permissionText).join("; ")))],
      ["Precedence", "s number minor", (it) => it.Precedence],
    ],
  });
  const draw = () => {
    const rows = feed.data?.filter(({ SourceName, DestinationName }) =>
      !service || SourceName === service || isSameDestination(DestinationName, service) || [SourceName, DestinationName].includes("*"));
    list.show(rows, () => !rows ? pending(feed)
      : hiddenByAcls(feed, "No intention is visible", "intention:read")
        ?? blank("No intentions yet", "Intentions allow or deny connections in the mesh. Without one, the default policy decides.",
          service ? create() : command("proconsul intention create -allow web db")),
    feed.isFiltered);
  };
  return { element: list.element, draw, feed };
}

/** The decision follows the intentions. @param {Page} page @param {Feed<unknown>} intentions */
function checkForm(page, intentions) {
  const feed = page.follow(async (read) => {
    const pair = { source: param("source"), destination: param("destination") };
    if (!pair.source || !pair.destination) return null;
    /** @type {{Allowed: boolean}} */
    const { Allowed } = await read("connect/intentions/check", { params: pair });
    return { pair, Allowed, matches: await readMatches(read, "destination", pair.destination) };
  }, { every: DECISION_MS, after: intentions, optional: true });

  const [source, destination] = ["source", "destination"].map((name) => input(name, param(name), { required: true }));
  const result = h("div.outcome.decision.stack");
  const save = async () => {
    setParams({ source: source.value.trim(), destination: destination.value.trim() });
    feed.start();
  };
  const element = form({ fields: [field("Source", source), field("Destination", destination)], submit: "Check", save });
  element.className = "inline";
  element.querySelector(".solid")?.classList.remove("solid");
  element.append(result);
  const draw = () => patch(result, feed.error ? notice("critical", explain(feed.error, "service:read")) : feed.data && decision(feed.data));
  return { element, draw };
}

/**
 * Shows the decision that proxies enforce, and the rule behind it.
 * @param {object} found @param {Api.Pair} found.pair
 * @param {boolean} found.Allowed The result of the servers' check, which counts only if no rule is known.
 * @param {Api.Intention[] | null} found.matches The intentions for the destination.
 */
function decision({ pair, Allowed, matches }) {
  const { source, destination } = pair;
  const rule = decidingRule(matches, pair);
  const by = rule && [" The intention ", link(editHref(rule), `${rule.SourceName} → ${rule.DestinationName}`)];
  const spelling = rule && isRespelled(rule, destination) && spellingNotice(rule.DestinationName, destination);
  if (rule?.Permissions?.length) {
    return [notice("warning", h("b", "It depends on the request."), by, " applies the first of these rules that matches:",
      h("ol.numbered", rule.Permissions.map((it) => h("li", permissionText(it))), h("li", "otherwise the default policy decides"))),
    spelling];
  }
  const isAllowed = rule ? rule.Action === "allow" : Allowed;
  const verb = isAllowed ? "allows" : "denies";
  return [notice(isAllowed ? "passing" : "critical",
    h("b", isAllowed ? "Yes, " : "No, ", named(source), isAllowed ? " may call " : " may not call ", named(destination), "."),
    !matches ? [" The rule is hidden, because the permission ", h("code", "intention:read"), " is missing."]
      : rule ? [by, ` ${verb} it, with precedence ${rule.Precedence}.`,
        isAllowed && Boolean(rule.JWT) && " Requests also need a valid JWT."]
        : ` No intention matches, so the default policy ${verb} it.`,
    matches && (rule?.SourceName !== source || !isSameDestination(rule.DestinationName, destination))
      && [" ", h("a", { href: href(["intentions", "create"], pair) }, "Create an intention for this pair")]),
  spelling];
}

/** @param {string} stored The name of the config entry. @param {string} asked */
const spellingNotice = (stored, asked) => notice("warning",
  h("b", "This intention is in the entry ", named(stored), ", because the names of entries ignore letter case. "),
  "The proxies of ", named(asked), " enforce it, but ", h("code", "proconsul intention check"), " overlooks it for ", named(asked),
  ". If ", named(asked), " is the right spelling, write the entry again under that name with ", h("code", "proconsul config write"), ".");
