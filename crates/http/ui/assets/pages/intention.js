// The editor of one intention.
//
// It writes the destination's `service-intentions` config entry with check-and-set. The routes under
// `/v1/connect/intentions` know neither peers nor conflicts.
import { here, href, param } from "../address.js";
import { get, request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { button, deleteButton, field, finish, form, input, select, splitList } from "../forms.js";
import { blank, heading, named, pending } from "../widgets.js";
import { conditions } from "../words.js";

/** @typedef {import("../live.js").Page} Page */

const KIND = "service-intentions";

/** Most names that the fields suggest. */
const SUGGESTIONS_MAX = 1000;

/** @param {Page} page */
export default function open(page) {
  const isNew = here.parts[0] === "create";
  const [destination, wanted] = [param("destination"), { Name: param("source"), Peer: param("source-peer") }];
  const body = h("section.narrow");
  const title = isNew ? "New intention" : `${wanted.Name} → ${destination}`;
  page.element.append(heading(title, { trail: [["Intentions", href(["intentions"])]] }), body);
  if (isNew) {
    body.append(editor(page, destination, wanted, undefined));
    return;
  }
  /** @type {import("../live.js").Feed<Api.IntentionsEntry | null>} */
  const feed = page.follow(pathOf(destination), { accept: [404], once: true, params: { stale: false } });
  page.draw = () => {
    const source = feed.data?.Sources?.find((it) => isSame(it, wanted));
    if (source) body.replaceChildren(editor(page, destination, source, source));
    else if (feed.data === undefined) patch(body, pending(feed, "intention:read"));
    else patch(body, blank("No such intention", "It was deleted, or it never existed."));
  };
}

/** @param {string} destination */
const pathOf = (destination) => `config/${KIND}/${segment(destination)}`;

/** @param {Api.Source} a @param {Api.Source} b */
const isSame = (a, b) => a.Name === b.Name && (a.Peer ?? "") === (b.Peer ?? "");

/** Leaves out the fields that servers compute, or keep for the legacy API. @param {Api.Source} source */
const written = ({ Name, Peer, Action, Permissions, Description }) => ({ Name, Peer, Action, Permissions, Description });

/**
 * Replaces one source of a destination, and leaves its other sources as they are now.
 * @param {string} destination @param {Api.Source | undefined} before @param {Api.Source | undefined} after
 */
async function replaceSource(destination, before, after) {
  /** @type {Api.IntentionsEntry} */
  const entry = await get(pathOf(destination), { accept: [404] })
    ?? { Kind: KIND, Name: destination, Sources: [], ModifyIndex: 0 };
  const sources = (entry.Sources ?? []).map(written);
  const own = /** @type {Api.Source} */ (before ?? after);
  const stored = sources.find((it) => isSame(it, own));
  if (!before && stored) throw new Error("An intention with this source and destination exists already.");
  if (before && JSON.stringify(stored) !== JSON.stringify(written(before))) {
    throw new Error("Conflict: someone else has changed or deleted this intention. Reload the page to see it.");
  }
  const Sources = [...sources.filter((it) => it !== stored), ...(after ? [after] : [])];
  const params = { cas: String(entry.ModifyIndex) };
  const { data } = Sources.length
    ? await request("PUT", "config", { params, body: { ...entry, Sources, Hash: undefined } })
    : await request("DELETE", pathOf(destination), { params });
  if (data !== true) throw new Error("Conflict: the intentions of this destination have just changed. Try again.");
}

/** @param {Page} page @param {string} target @param {Api.Source} source @param {Api.Source | undefined} stored */
function editor(page, target, source, stored) {
  const fixed = { readonly: Boolean(stored), list: "service-names" };
  const [name, destination] = [["source", source.Name], ["destination", target]]
    .map(([key, value]) => input(key, value, { ...fixed, required: true }));
  const peer = input("peer", source.Peer, { readonly: Boolean(stored) });
  const description = input("description", source.Description);
  const action = select("action", [["allow", "Allow"], ["deny", "Deny"], ["http", "Decide per HTTP request"]],
    source.Permissions?.length ? "http" : source.Action);
  const rules = rulesField(page, source.Permissions ?? []);
  action.onchange = () => (rules.element.hidden = action.value !== "http");
  rules.element.hidden = action.value !== "http";

  const suggestions = h("datalist", { id: "service-names" });
  get("catalog/services", { params: { stale: true, filter: 'ServiceKind != "connect-proxy"' }, signal: page.signal }).then(
    (all) => patch(suggestions, ["*", ...Object.keys(/** @type {Api.ServiceTags} */ (all))].slice(0, SUGGESTIONS_MAX)
      .map((value) => h("option", { value }))),
    () => { /* Names can be typed without suggestions. */ });

  const [list, needs] = [href(["intentions"]), "intention:write"];
  const save = async () => {
    await replaceSource(stored ? target : destination.value.trim(), stored, {
      Name: stored?.Name ?? name.value.trim(),
      Peer: stored ? stored.Peer : peer.value.trim(),
      Description: description.value,
      ...(action.value === "http" ? { Permissions: rules.read() } : { Action: action.value }),
    });
    finish(page, "The intention is saved.", list);
  };
  const remove = async () => {
    await replaceSource(target, stored, undefined);
    finish(page, "The intention is deleted.", list);
  };
  const warning = ["Calls from ", h("b", named(source.Name)), " to ", h("b", named(target)),
    " will be decided by a wider intention, or by the default policy."];
  return form({
    page,
    needs,
    save,
    submit: stored ? "Save" : "Create",
    buttons: [stored && deleteButton("intention", warning, needs, remove), h("a.button", { href: list }, "Cancel")],
    fields: [
      h("div.fields",
        field("Source", name, !stored && "The caller, or * for all services."),
        (!stored || stored.Peer) && field("Peer of the source", peer, !stored && "Empty for this cluster."),
        field("Destination", destination, !stored && "The callee, or * for all services.")),
      field("Action", action), rules.element, field("Description", description), suggestions,
    ],
  });
}

/** The HTTP rules of an intention. Conditions that have no field here are kept. @param {Page} page @param {Api.Permission[]} stored */
function rulesField(page, stored) {
  /** @type {Map<Element, () => Api.Permission>} */
  const readers = new Map();
  const rows = h("div.stack");
  /** @param {Api.Permission} rule */
  const add = (rule) => {
    const { PathPrefix, PathExact, PathRegex, Methods, ...other } = rule.HTTP ?? {};
    const action = select("rule-action", [["allow", "Allow"], ["deny", "Deny"]], rule.Action);
    const test = select("rule-test", [["PathPrefix", "begins with"], ["PathExact", "is"], ["PathRegex", "matches"]],
      PathExact ? "PathExact" : PathRegex ? "PathRegex" : "PathPrefix");
    const path = input("rule-path", PathExact ?? PathRegex ?? PathPrefix, { placeholder: "Any" });
    const methods = input("rule-methods", Methods?.join(", "), { placeholder: "Any" });
    const kept = [...conditions(other), ...(rule.JWT ? ["the JWT is valid"] : [])];
    /** @param {() => void} change */
    const changing = (change) => () => {
      change();
      page.isDirty = true;
    };
    const row = h("div.fields.rule", field("Action", action), field("If the path", test), field("Path", path), field("Methods", methods),
      button("Up", changing(() => row.previousElementSibling?.before(row))), button("Remove", changing(() => row.remove())),
      kept.length > 0 && h("span.note.theirs", `and ${kept.join(" and ")}`));
    readers.set(row, () => ({
      ...rule,
      Action: action.value,
      HTTP: { ...other, [test.value]: path.value, Methods: splitList(methods.value.toUpperCase()) },
    }));
    rows.append(row);
  };
  const blankRule = { Action: "allow", HTTP: { PathPrefix: "/" } };
  (stored.length ? stored : [blankRule]).forEach(add);
  return {
    element: h("fieldset.stack", h("legend", "Rules"), rows, h("div.row", button("Add rule", () => add(blankRule)),
      h("span.note", "The first rule that matches decides. The destination's protocol must be HTTP, HTTP/2 or gRPC."))),
    read: () => [...rows.children].flatMap((row) => readers.get(row)?.() ?? []),
  };
}
