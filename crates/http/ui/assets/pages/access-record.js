// The editor of one token, policy or role. Fields that it does not show are written back unchanged.
import { here, href } from "../address.js";
import { get, request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { button, checkbox, deleteButton, field, finish, form, input, splitList } from "../forms.js";
import { blank, facts, heading, named, pending } from "../widgets.js";
import { KINDS, idOf, nameOf } from "./access.js";

/** @template T @typedef {import("../live.js").Feed<T>} Feed */
/** @typedef {{fields: Child, read: () => object}} Part Some fields of the form, and their values. */

const RULES_EXAMPLE = 'service_prefix "" {\n  policy = "read"\n}\nkey_prefix "app/" {\n  policy = "write"\n}';

/** @param {import("../live.js").Page} page */
export default function open(page) {
  const [plural, id] = here.parts;
  const kind = KINDS.get(plural);
  if (!kind) throw new Error("The UI has no page at this address.");
  const { noun, title } = kind;
  const options = { once: true, params: { stale: false } };
  /** @type {Feed<Api.AclRecord> | undefined} */
  const stored = id === "create" ? undefined : page.follow(`acl/${noun}/${segment(id)}`, options);
  /** @type {Feed<Api.AclRecord[] | null>[]} */
  const [policies, roles] = ["policies", "roles"].map((name) => page.follow(`acl/${name}`, options));
  const [top, body] = [h("div"), h("section.narrow")];
  page.element.append(top, body);

  page.draw = () => {
    const record = stored?.data;
    patch(top, heading(record ? nameOf(record) : stored ? id : `New ${noun}`, { trail: [[title, href(["acls", plural])]] }));
    const missing = [policies, roles, stored].find((feed) => feed && feed.data === undefined);
    if (missing) {
      const isGone = missing === stored && (missing.error?.status === 404 || missing.error?.isUnknownToken);
      patch(body, isGone ? blank(`No such ${noun}`, "It was deleted, or it never existed.") : pending(missing, "acl:read"));
      return;
    }
    page.draw = () => {};
    const parts = noun === "policy" ? [naming(record, true), rules(record)] : [
      naming(record, noun === "role"),
      links("Policies", policies.data, record?.Policies),
      ...(noun === "token" ? [links("Roles", roles.data, record?.Roles)] : []),
      identities(record),
      ...(noun === "token" && !record ? [lifetime()] : []),
    ];
    if (record?.AccessorID) body.before(h("section.narrow", tokenFacts(record)));
    body.replaceChildren(editor(page, noun, plural, record, parts));
  };
}

/**
 * @param {import("../live.js").Page} page @param {string} noun @param {string} plural
 * @param {Api.AclRecord | undefined} record @param {Part[]} parts
 */
function editor(page, noun, plural, record, parts) {
  const [path, list] = [record ? `acl/${noun}/${segment(idOf(record))}` : `acl/${noun}`, href(["acls", plural])];
  const save = async () => {
    // These routes have no check-and-set. Reading again leaves only a moment in which another change could be lost.
    if (record && (await /** @type {Promise<Api.AclRecord>} */ (get(path))).ModifyIndex !== record.ModifyIndex) {
      throw new Error(`Conflict: someone else has changed this ${noun}. Reload the page to see it.`);
    }
    const body = Object.assign({ ...record, Hash: undefined, SecretID: undefined }, ...parts.map((part) => part.read()));
    const { data } = await request("PUT", path, { body });
    // The page of a new token has its secret.
    finish(page, `The ${noun} is saved.`, noun === "token" && !record ? href(["acls", plural, idOf(data)]) : list);
  };
  const remove = async () => {
    await request("DELETE", path);
    finish(page, `The ${noun} is deleted.`, list);
  };
  const warning = record && ["Everyone who relies on ", h("b", named(nameOf(record))), " will lose its permissions at once."];
  return form({
    page,
    save,
    needs: "acl:write",
    submit: record ? "Save" : "Create",
    fields: parts.map((part) => part.fields),
    buttons: [record && deleteButton(noun, warning, "acl:write", remove), h("a.button", { href: list }, "Cancel")],
  });
}

/** The secret enters the document only when the user asks for it. @param {Api.AclRecord} token */
function tokenFacts({ AccessorID, SecretID = "", Local, ExpirationTime }) {
  const secret = h("span.mono.secret");
  const reveal = button("Show secret", () => patch(secret, SecretID));
  secret.append(SecretID === "<hidden>" ? "needs acl:write" : reveal);
  return facts([
    ["Accessor ID", h("span.mono", AccessorID)],
    ["Secret ID", secret],
    ["Scope", Local ? "local" : "global"],
    ["Expires", ExpirationTime && new Date(ExpirationTime).toLocaleString()],
  ]);
}

/** @param {Api.AclRecord | undefined} record @param {boolean} hasName @returns {Part} */
function naming(record, hasName) {
  const [name, description] = [input("name", record?.Name, { required: true }), input("description", record?.Description)];
  return {
    fields: [hasName && field("Name", name, "Letters, digits, hyphens and underscores."), field("Description", description)],
    read: () => ({ Name: hasName ? name.value.trim() : undefined, Description: description.value }),
  };
}

/** @param {Api.AclRecord | undefined} policy @returns {Part} */
function rules(policy) {
  const text = h("textarea", { name: "rules", rows: 14, spellcheck: "false", placeholder: RULES_EXAMPLE });
  text.value = policy?.Rules ?? "";
  const shown = text.value;
  const datacenters = input("datacenters", policy?.Datacenters?.join(", "), { placeholder: "All" });
  return {
    fields: [field("Rules", text, "In HCL or JSON."), field("Datacenters", datacenters, "Separated by commas.")],
    // A text area changes line ends, so rules that were not edited are sent as they came.
    read: () => ({ Rules: text.value === shown ? policy?.Rules : text.value, Datacenters: splitList(datacenters.value) }),
  };
}

/** @param {"Policies" | "Roles"} title @param {Maybe<Api.AclRecord[]>} all @param {Maybe<Api.Link[]>} chosen @returns {Part} */
function links(title, all, chosen) {
  const ids = new Set(chosen?.map((it) => it.ID));
  const names = new Map([...(chosen ?? []), ...(all ?? [])].map((it) => [it.ID, it.Name ?? ""]));
  const boxes = h("div.choices", [...names].map(([value, name]) => checkbox(named(name), { value, checked: ids.has(value ?? "") })));
  return {
    fields: h("fieldset", h("legend", title), names.size ? boxes : h("p.note", `There are no ${title.toLowerCase()} yet.`)),
    read: () => ({ [title]: [...boxes.querySelectorAll("input")].filter((box) => box.checked).map((box) => ({ ID: box.value })) }),
  };
}

/** @param {Api.AclRecord | undefined} record @returns {Part} */
function identities(record) {
  const [ofServices, ofNodes] = [record?.ServiceIdentities ?? [], record?.NodeIdentities ?? []];
  const services = input("services", ofServices.map((it) => it.ServiceName).join(", "));
  const nodes = input("nodes", ofNodes.map((it) => it.NodeName).join(", "));
  /** Keeps the stored identities of each name, with their datacenters. @template T @param {T[]} kept @param {T} fresh */
  const orNew = (kept, fresh) => (kept.length ? kept : [fresh]);
  const typed = (/** @type {HTMLInputElement} */ list) => [...new Set(splitList(list.value))];
  return {
    fields: h("div.fields",
      field("Service identities", services, "Names of services, separated by commas."),
      field("Node identities", nodes, "Names of nodes, separated by commas.")),
    read: () => ({
      ServiceIdentities: typed(services)
        .flatMap((name) => orNew(ofServices.filter((it) => it.ServiceName === name), { ServiceName: name })),
      NodeIdentities: typed(nodes)
        .flatMap((name) => orNew(ofNodes.filter((it) => it.NodeName === name), { NodeName: name, Datacenter: here.dc })),
    }),
  };
}

/** The fields of a token that cannot change later. @returns {Part} */
function lifetime() {
  const ttl = input("ttl", "", { placeholder: "Never" });
  const local = checkbox("Valid in this datacenter only", { name: "local" });
  return {
    fields: [field("Expires after", ttl, "A duration such as 30m or 8h."), local],
    read: () => ({ ExpirationTTL: ttl.value.trim() || undefined, Local: local.querySelector("input")?.checked }),
  };
}
