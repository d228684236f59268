// The editor of one intention.
import { here, href, param } from "../address.js";
import { get } from "../api.js";
import { h, patch } from "../dom.js";
import { button, deleteButton, descriptionArea, field, finish, form, input, select, splitList } from "../forms.js";
import { blank, heading, named, pending } from "../widgets.js";
import { conditions } from "../words.js";
import { Writer, trackEdits } from "../writes.js";
import { contentOf, findSource, pathOf, replaceSource } from "./intention-entry.js";

/** The methods that servers accept in a rule. */
const METHODS = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "CONNECT", "OPTIONS", "TRACE"];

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
  /** @type {Feed<Api.IntentionsEntry | null>} */
  const feed = page.follow(pathOf(destination), { accept: [404], params: { stale: false } });
  /** @type {string | undefined} */
  let shown;
  // The form follows the intention until the user edits it.
  page.draw = () => {
    const source = findSource(feed.data, wanted);
    if (page.isDirty || (source && contentOf(source) === shown)) return;
    shown = contentOf(source);
    body.replaceChildren(source ? editor(page, destination, source, source)
      : feed.data === undefined ? pending(feed, "intention:read") : blank("No such intention", "It was deleted, or it never existed."));
  };
}

/** Returns why servers would reject the HTTP rules for a destination. @param {Api.Permission[]} rules @param {string} destination */
function faultOf(rules, destination) {
  if (destination === "*") return "HTTP rules need one service as their destination. Choose Allow or Deny for *.";
  if (rules.length === 0) return "Add a rule, or choose Allow or Deny as the action.";
  for (const [at, { HTTP }] of rules.entries()) {
    const [path, method] = [HTTP?.PathExact || HTTP?.PathPrefix, HTTP?.Methods?.find((it) => !METHODS.includes(it))];
    if (path && !path.startsWith("/")) return `The path of rule ${at + 1} must begin with a slash.`;
    if (method) return `Rule ${at + 1} has the unknown method ${method}. Choose among ${METHODS.join(", ")}.`;
  }
  return undefined;
}

/** @param {Page} page @param {string} target @param {Api.Source} source @param {Api.Source | undefined} stored */
function editor(page, target, source, stored) {
  const fixed = { readonly: Boolean(stored), list: "service-names" };
  const [name, destination] = [["source", source.Name], ["destination", target]]
    .map(([key, value]) => input(key, value, { ...fixed, required: true }));
  const peer = input("peer", source.Peer, { readonly: Boolean(stored) });
  const description = descriptionArea(source.Description);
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
  const read = () => ({
    Description: description.value,
    Action: action.value === "http" ? undefined : action.value,
    Permissions: action.value === "http" ? rules.read() : undefined,
  });
  /** @type {Writer<Api.IntentionsEntry>} */
  const writer = new Writer(page);
  const readEdits = trackEdits(read);
  const save = async () => {
    const callee = stored ? target : destination.value.trim();
    const after = stored ? { ...stored, ...readEdits() } : { Name: name.value.trim(), Peer: peer.value.trim(), ...read() };
    const fault = after.Permissions && faultOf(after.Permissions, callee);
    if (fault) throw new Error(fault);
    const entry = await replaceSource(writer, callee, stored, after);
    if (entry === callee) return finish(page, "The intention is saved.", list);
    // The check of this pair explains the consequences. It knows only the callers in this cluster.
    return finish(page, `The intention is saved in the entry ${entry}, whose name differs from ${callee} in letter case.`,
      after.Peer ? list : href(["intentions"], { source: after.Name, destination: callee }));
  };
  const remove = async () => {
    await replaceSource(writer, target, stored, undefined);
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
  /** @param {() => void} change */
  const changing = (change) => () => {
    change();
    page.isDirty = true;
  };
  /** @param {Api.Permission} rule */
  const add = (rule) => {
    const { PathPrefix, PathExact, PathRegex, Methods, ...other } = rule.HTTP ?? {};
    const action = select("rule-action", [["allow", "Allow"], ["deny", "Deny"]], rule.Action);
    const test = select("rule-test", [["PathPrefix", "begins with"], ["PathExact", "is"], ["PathRegex", "matches"]],
      PathExact ? "PathExact" : PathRegex ? "PathRegex" : "PathPrefix");
    const path = input("rule-path", PathExact ?? PathRegex ?? PathPrefix, { placeholder: "Any" });
    const methods = input("rule-methods", Methods?.join(", "), { placeholder: "Any" });
    const kept = [...conditions(other), ...(rule.JWT ? ["the JWT is valid"] : [])];
    const row = h("div.fields.rule", field("Action", action), field("If the path", test), field("Path", path), field("Methods", methods),
      button("Up", changing(() => row.previousElementSibling?.before(row))), button("Remove", changing(() => row.remove())),
      kept.length > 0 && h("span.note.theirs", `and ${kept.join(" and ")}`));
    readers.set(row, () => {
      const HTTP = { ...other, [test.value]: path.value, Methods: [...new Set(splitList(methods.value.toUpperCase()))] };
      // Servers reject a rule without a condition. This prefix matches every request.
      return { ...rule, Action: action.value, HTTP: conditions(HTTP).length ? HTTP : { PathPrefix: "/" } };
    });
    rows.append(row);
  };
  const blankRule = { Action: "allow", HTTP: { PathPrefix: "/" } };
  (stored.length ? stored : [blankRule]).forEach(add);
  return {
    element: h("fieldset.stack", h("legend", "Rules"), rows, h("div.row", button("Add rule", changing(() => add(blankRule))),
      h("span.note", "The first rule that matches decides. The destination's protocol must be HTTP, HTTP/2 or gRPC."))),
    read: () => [...rows.children].flatMap((row) => readers.get(row)?.() ?? []),
  };
}
