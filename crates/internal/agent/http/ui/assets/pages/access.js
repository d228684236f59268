// The lists of tokens, policies and roles.
import { agent, here, href } from "../address.js";
import { h, oneLine } from "../dom.js";
import { List, lines } from "../list.js";
import { blank, command, compare, heading, link, named, pending, tabs, tags } from "../widgets.js";
import { settings } from "../words.js";

/** The kinds of records, by their segment in addresses and in the API's lists. */
export const KINDS = new Map([
  ["tokens", { noun: "token", title: "Tokens", purpose: "A token is the secret that a person or a program presents." }],
  ["policies", { noun: "policy", title: "Policies", purpose: "A policy is a named set of rules." }],
  ["roles", { noun: "role", title: "Roles", purpose: "A role bundles policies and identities for many tokens." }],
]);

/** @param {Api.AclRecord} record */
export const idOf = (record) => record.AccessorID ?? record.ID ?? "";

/** @param {Api.AclRecord} record */
export const nameOf = (record) => record.Name || oneLine(record.Description) || "Token without description";

/** A template with the name that fills it in, and the datacenters in which it holds. @param {Api.TemplatedPolicy} policy */
export const templateText = ({ TemplateName, TemplateVariables, Datacenters }) =>
  [TemplateName, ...settings([["for", TemplateVariables?.name], ["in", Datacenters?.join(", ")]])].join(" ");

/** What gives a token or a role its permissions. @param {Api.AclRecord} record */
const grants = ({ Policies, Roles, ServiceIdentities, NodeIdentities, TemplatedPolicies }) => [
  ...(Policies ?? []).map((it) => it.Name),
  ...(Roles ?? []).map((it) => `role ${it.Name}`),
  ...(ServiceIdentities ?? []).map((it) => `service ${it.ServiceName}`),
  ...(NodeIdentities ?? []).map((it) => `node ${it.NodeName}`),
  ...(TemplatedPolicies ?? []).map(templateText),
];

/** @param {string} shown */
export const accessTabs = (shown) => tabs([...KINDS, /** @type {const} */ (["usage", { title: "Usage" }])]
  .map(([name, { title }]) => [name, title, href(["acls", name])]), shown);

/** @param {Page} page */
export default function open(page) {
  if (!agent.hasAcls) {
    page.element.append(heading("Access"), blank("ACLs are off",
      ["Everyone who reaches this port may do everything. Add this to the configuration of all agents, restart them, and run ",
        h("code", "proconsul acl bootstrap"), " for the first token."],
      command('acl {\n  enabled        = true\n  default_policy = "deny"\n}')));
    return;
  }
  const [plural, { noun, purpose }] = [...KINDS].find(([name]) => name === here.parts[0]) ?? [...KINDS][0];
  /** @type {Feed<Api.AclRecord[] | null>} */
  const feed = page.follow(`acl/${plural}`);
  /** @type {ListSpec<Api.AclRecord>["columns"]} */
  const columns = [
    [noun === "token" ? "Description and accessor ID" : "Name", "", (it) =>
      lines(link(href(["acls", plural, idOf(it)]), nameOf(it)),
        noun === "token" ? h("span.mono", idOf(it)) : it.Description && named(oneLine(it.Description)))],
    noun === "policy"
      ? ["Datacenters", "m minor", (it) => (it.Datacenters?.length ? tags(it.Datacenters) : "all")]
      : ["Grants", "minor", (it) => (grants(it).length ? tags(grants(it)) : h("span.note", "nothing"))],
  ];
  if (noun === "token") {
    columns.push(["Scope", "m wide-only", ({ Local, ExpirationTime }) =>
      lines(Local ? "local" : "global", ExpirationTime && `expires ${new Date(ExpirationTime).toLocaleString()}`)]);
  }
  const list = new List(page, {
    noun, plural, columns, key: idOf, text: (it) => `${idOf(it)} ${nameOf(it)} ${it.Description} ${grants(it).join(" ")}`,
  });
  const create = () => h("a.button.solid", { href: href(["acls", plural, "create"]) }, `New ${noun}`);
  page.element.append(
    heading("Access", { actions: create() }),
    accessTabs(plural),
    list.element);
  page.draw = () => list.show(feed.data?.slice().sort((a, b) => compare(nameOf(a).toLowerCase(), nameOf(b).toLowerCase())),
    () => (feed.data === undefined ? pending(feed, "acl:read") : blank(`No ${plural} yet`, purpose, create())));
}
