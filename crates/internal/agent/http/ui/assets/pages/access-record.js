// The editor of one token, policy or role. Fields that the user has not edited are written back unchanged.
import { agent, here, href } from "../address.js";
import { get, request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { button, checkbox, deleteButton, descriptionArea, field, finish, form, input, splitList } from "../forms.js";
import { blank, facts, heading, named, pending } from "../widgets.js";
import { Writer, canonical, trackEdits } from "../writes.js";
import { KINDS, idOf, nameOf, templateText } from "./access.js";

/** @typedef {{fields: Child, read: () => object}} Part Some fields of the form, and their values. */

const RULES_EXAMPLE = 'service_prefix "" {\n  policy = "read"\n}\nkey_prefix "app/" {\n  policy = "write"\n}';

/** @param {Page} page */
export default function open(page) {
  const [plural, id] = here.parts;
  const kind = KINDS.get(plural);
  if (!kind) throw new Error("The UI has no page at this address.");
  const { noun, title } = kind;
  const options = { params: { stale: false } };
  /** @type {Feed<Api.AclRecord> | undefined} */
  const stored = id === "create" ? undefined : page.follow(`acl/${noun}/${segment(id)}`, options);
  /** @type {Feed<Api.AclRecord[] | null>[]} */
  const [policies, roles] = ["policies", "roles"].map((name) => page.follow(`acl/${name}`, options));
  const feeds = [policies, roles, stored];
  const [top, body] = [h("div.stack"), h("section.narrow")];
  page.element.append(top, body);
  /** The responses from which the form was built. */
  let shown = "";
  let isRevealed = false;
  const reveal = () => {
    isRevealed = true;
    page.draw();
  };

  page.draw = () => {
    const record = stored?.data;
    patch(top, heading(record ? nameOf(record) : stored ? id : `New ${noun}`, { trail: [[title, href(["acls", plural])]] }),
      record?.AccessorID && h("section.narrow", tokenFacts(record, !isRevealed && reveal)));
    // The form follows the record until the user edits it.
    if (page.isDirty) return;
    const missing = feeds.find((feed) => feed && feed.data === undefined);
    const responses = missing ? "" : feeds.map((feed) => feed?.text).join();
    if (missing) {
      const isGone = missing === stored && (missing.error?.status === 404 || missing.error?.isUnknownToken);
      patch(body, isGone ? blank(`No such ${noun}`, "It was deleted, or it never existed.")
        : pending(missing, stored ? "acl:read" : "acl:write"));
    } else if (responses !== shown) {
      const parts = noun === "policy" ? [naming(record, true), rules(record)] : [
        naming(record, noun === "role"),
        templates(record),
        links("Policies", policies.data, record?.Policies),
        ...(noun === "token" ? [links("Roles", roles.data, record?.Roles)] : []),
        identities(record),
        ...(noun === "token" && !record ? [lifetime()] : []),
      ];
      body.replaceChildren(editor(page, noun, plural, record, parts));
    }
    shown = responses;
  };
}

/** Returns the fields that can be edited, for comparisons. Servers sort some lists. @param {Partial<Api.AclRecord>} record */
const contentOf = ({ Name, Description, Rules, Datacenters, Policies, Roles, ServiceIdentities, NodeIdentities }) => canonical([
  Name, Description, Rules,
  ...[Datacenters, Policies?.map((it) => it.ID), Roles?.map((it) => it.ID), ServiceIdentities, NodeIdentities]
    .map((items) => items?.map(canonical).sort()),
]);

/** `crypto.randomUUID` exists only on pages with HTTPS. */
const randomId = () => "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
  .replace(/x/g, () => (crypto.getRandomValues(new Uint8Array(1))[0] % 16).toString(16));

/**
 * These routes have no check-and-set. Reading the record again leaves only a moment in which another change could be lost.
 * @param {Page} page @param {string} noun @param {string} plural
 * @param {Api.AclRecord | undefined} record @param {Part[]} parts
 */
function editor(page, noun, plural, record, parts) {
  const list = href(["acls", plural]);
  const readEdits = trackEdits(() => Object.assign({}, ...parts.map((part) => part.read())));
  /** @type {Writer<Api.AclRecord | null>} */
  const writer = new Writer(page);
  // A new token has no unique name, so the form chooses its ID. A repeated request then cannot create a second token.
  const AccessorID = noun === "token" ? record?.AccessorID ?? randomId() : undefined;
  const changed = `Conflict: someone else has changed or deleted this ${noun}. Reload the page to see it.`;
  /** @param {Api.AclRecord | null} stored */
  const pathOf = (stored) => {
    if (stored?.Local && here.dc !== agent.datacenter) {
      throw new Error(`This agent writes only the local tokens of ${agent.datacenter}. Open the UI of an agent in ${here.dc}.`);
    }
    return stored ? `acl/${noun}/${segment(idOf(stored))}` : `acl/${noun}`;
  };
  /** Reads a record by its ID, or as `name/NAME`. @param {string} place @returns {Promise<Api.AclRecord | null>} */
  const read = (place) => get(`acl/${noun}/${place}`, { accept: [404] }).catch((error) => {
    // A missing token has status 403. For a new record, the write reports what is wrong with its name or with the permissions.
    if (record ? error.message.includes("token does not exist") : error.status !== 0) return null;
    throw error;
  });

  const save = async () => {
    /** @type {Partial<Api.AclRecord>} */
    const wanted = { ...record, AccessorID, ...readEdits() };
    await writer.apply({
      read: () => read(AccessorID ?? record?.ID ?? `name/${segment(wanted.Name ?? "")}`),
      conflict: (stored) => stored?.ModifyIndex !== record?.ModifyIndex && (record ? changed : `A ${noun} with this name exists already.`),
      isDone: (stored) => stored !== null && contentOf(stored) === contentOf(wanted),
      write: (stored) => {
        const fixed = stored && { ExpirationTTL: undefined, ExpirationTime: stored.ExpirationTime };
        return request("PUT", pathOf(stored), { body: { ...wanted, ...fixed, Hash: undefined, SecretID: undefined } });
      },
    });
    // The page of a new token has its secret.
    finish(page, `The ${noun} is saved.`, AccessorID && !record ? href(["acls", plural, AccessorID]) : list);
  };
  /** @param {Api.AclRecord} shown */
  const remove = async (shown) => {
    await writer.apply({
      read: () => read(idOf(shown)),
      conflict: (stored) => stored !== null && stored.ModifyIndex !== shown.ModifyIndex && changed,
      isDone: (stored) => stored === null,
      write: (stored) => request("DELETE", pathOf(stored)),
    });
    finish(page, `The ${noun} is deleted.`, list);
  };
  const warning = record && ["Everyone who relies on ", h("b", named(nameOf(record))), " will lose its permissions at once."];
  return form({
    page,
    save,
    needs: "acl:write",
    submit: record ? "Save" : "Create",
    fields: parts.map((part) => part.fields),
    buttons: [record && deleteButton(noun, warning, "acl:write", () => remove(record)), h("a.button", { href: list }, "Cancel")],
  });
}

/** The secret enters the document only when the user asks for it. @param {Api.AclRecord} token @param {(() => void) | false} reveal */
function tokenFacts({ AccessorID, SecretID = "", Local, ExpirationTime }, reveal) {
  return facts([
    ["Accessor ID", h("span.mono", AccessorID)],
    ["Secret ID", h("span.mono.secret", SecretID === "<hidden>" ? "needs acl:write" : reveal ? button("Show secret", reveal) : SecretID)],
    ["Scope", Local ? "local" : "global"],
    ["Expires", ExpirationTime && new Date(ExpirationTime).toLocaleString()],
  ]);
}

/** @param {Api.AclRecord | undefined} record @param {boolean} hasName @returns {Part} */
function naming(record, hasName) {
  const [name, description] = [input("name", record?.Name, { required: true }), descriptionArea(record?.Description)];
  return {
    fields: [hasName && field("Name", name, "Letters, digits, hyphens and underscores."), field("Description", description)],
    read: () => ({ Name: hasName ? name.value.trim() : undefined, Description: description.value }),
  };
}

/** @param {Api.AclRecord | undefined} policy @returns {Part} */
function rules(policy) {
  const text = h("textarea", { name: "rules", rows: 14, spellcheck: "false", placeholder: RULES_EXAMPLE });
  text.value = policy?.Rules ?? "";
  const datacenters = input("datacenters", policy?.Datacenters?.join(", "), { placeholder: "All" });
  return {
    fields: [field("Rules", text, "In HCL or JSON."), field("Datacenters", datacenters, "Separated by commas.")],
    read: () => ({ Rules: text.value, Datacenters: splitList(datacenters.value) }),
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

/** The form shows templated policies, and writes them back unchanged. @param {Api.AclRecord | undefined} record @returns {Part} */
function templates(record) {
  const all = record?.TemplatedPolicies ?? [];
  return {
    fields: all.length > 0 && h("fieldset", h("legend", "Templated policies"),
      h("ul", all.map((it) => h("li", named(templateText(it))))),
      h("p.note", "Saving keeps them. To change them, use ",
        h("code", `proconsul acl ${record?.AccessorID ? "token" : "role"} update`), ".")),
    read: () => ({}),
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
    // An agent creates local tokens in its own datacenter, whichever one is open.
    fields: [field("Expires after", ttl, "A duration such as 30m or 8h. A week is 168h."), here.dc === agent.datacenter && local],
    read: () => ({ ExpirationTTL: ttl.value.trim() || undefined, Local: local.querySelector("input")?.checked }),
  };
}
