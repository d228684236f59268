// The list of intentions, and the check whether one service may call another.
import { href, param, setParams } from "../address.js";
import { get } from "../api.js";
import { h, patch } from "../dom.js";
import { field, form, input } from "../forms.js";
import { List, lines } from "../list.js";
import { blank, card, command, heading, hiddenByAcls, link, named, notice, pending } from "../widgets.js";
import { effect, permissionText } from "../words.js";

/** @typedef {import("../live.js").Page} Page */

/** @param {string} name */
const serviceName = (name) => (name === "*" ? "All services (*)" : name);

/** @param {Api.Intention} it */
const editHref = (it) =>
  href(["intentions", "edit"], { source: it.SourceName, destination: it.DestinationName, "source-peer": it.SourcePeer });

/** @param {Page} page */
export default function open(page) {
  const [list, check] = [intentionList(page), checkForm()];
  const actions = h("a.button.solid", { href: href(["intentions", "create"]) }, "New intention");
  page.element.append(heading("Intentions", { actions }), card("May one service call another?", check.element), list.element);
  /** @type {Api.Intention[] | undefined} */
  let checked;
  page.draw = () => {
    list.draw();
    // The decision follows the intentions.
    if (list.feed.data !== checked && param("source") && param("destination")) check.repeat();
    checked = list.feed.data;
  };
}

/** Lists all intentions, or the intentions that apply to one service. @param {Page} page @param {string} [service] */
export function intentionList(page, service) {
  /** @type {import("../live.js").Feed<Api.Intention[]>} */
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
        h("span.note", named(it.Description || (it.Permissions ?? []).map(permissionText).join("; ")))],
      ["Precedence", "s number minor", (it) => it.Precedence],
    ],
  });
  const draw = () => {
    const rows = feed.data?.filter((it) =>
      !service || [it.SourceName, it.DestinationName].some((name) => name === service || name === "*"));
    list.show(rows, () => !rows ? pending(feed)
      : hiddenByAcls(feed, "No intention is visible", "intention:read")
        ?? blank("No intentions yet", "Intentions allow or deny connections in the mesh. Without one, the default policy decides.",
          service ? create() : command("proconsul intention create -allow web db")),
    feed.isFiltered);
  };
  return { element: list.element, draw, feed };
}

function checkForm() {
  const [source, destination] = ["source", "destination"].map((name) => input(name, param(name), { required: true }));
  const result = h("div.outcome.decision");
  const save = async () => {
    const pair = { source: source.value.trim(), destination: destination.value.trim() };
    setParams(pair);
    try {
      patch(result, await decide(pair));
    } catch (error) {
      patch(result);
      throw error;
    }
  };
  const fields = [field("Source", source), field("Destination", destination)];
  const element = form({ fields, submit: "Check", needs: "service:read", save });
  element.className = "inline";
  element.querySelector(".solid")?.classList.remove("solid");
  element.append(result);
  const repeat = () => {
    if (source.value === param("source") && destination.value === param("destination")) element.requestSubmit();
  };
  return { element, repeat };
}

/** Asks the servers for their decision, and finds the rule behind it. @param {{source: string, destination: string}} pair */
async function decide(pair) {
  const { source, destination } = pair;
  /** @type {{Allowed: boolean}} */
  const { Allowed } = await get("connect/intentions/check", { params: pair });
  /** The intentions for the destination, by precedence. @type {Record<string, Api.Intention[]> | undefined} */
  const matches = await get("connect/intentions/match", { params: { by: "destination", name: destination } })
    .then((found) => /** @type {Record<string, Api.Intention[]>} */ (found), (error) => {
      if (error.status !== 403) throw error;
      return undefined;
    });
  const rule = matches?.[destination]?.find((it) => !it.SourcePeer && (it.SourceName === source || it.SourceName === "*"));
  const by = rule && [" The intention ", link(editHref(rule), `${rule.SourceName} → ${rule.DestinationName}`)];
  if (rule?.Permissions?.length) {
    return notice("warning", h("b", "It depends on the request."), by, " applies the first of these rules that matches:",
      h("ol.numbered", rule.Permissions.map((it) => h("li", permissionText(it))), h("li", "otherwise the default policy decides")));
  }
  return notice(Allowed ? "passing" : "critical",
    h("b", Allowed ? "Yes, " : "No, ", named(source), Allowed ? " may call " : " may not call ", named(destination), "."),
    !matches ? [" The rule is hidden, because the permission ", h("code", "intention:read"), " is missing."]
      : rule ? [by, ` ${Allowed ? "allows" : "denies"} it, with precedence ${rule.Precedence}.`,
        Allowed && Boolean(rule.JWT) && " Requests also need a valid JWT."]
        : [` No intention matches, so the default policy ${Allowed ? "allows" : "denies"} it.`],
    matches && (rule?.SourceName !== source || rule.DestinationName !== destination)
      && [" ", h("a", { href: href(["intentions", "create"], pair) }, "Create an intention for this pair")]);
}
