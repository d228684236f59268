// Search through the names of services, nodes and keys.
import { href, keyHref } from "../address.js";
import { h } from "../dom.js";
import { List } from "../list.js";
import { blank, heading, icon, link, pending, tags } from "../widgets.js";

/** @typedef {{kind: "services" | "nodes" | "kv", name: string, details?: Maybe<string[]>}} Row */

const KINDS = { services: "Service", nodes: "Node", kv: "Key" };

/** @param {Page} page */
export default function open(page) {
  /** @type {Feed<Api.ServiceTags>} */
  const services = page.follow("catalog/services");
  /** @type {Feed<Api.Node[]>} */
  const nodes = page.follow("catalog/nodes");
  /** @type {Feed<string[] | null>} */
  const keys = page.follow("kv/", { params: { keys: true }, accept: [404] });
  /** @type {List<Row>} */
  const list = new List(page, {
    noun: "result",
    key: (row) => `${row.kind} ${row.name}`,
    text: (row) => `${row.name} ${row.details?.join(" ") ?? ""}`,
    filters: [
      ["", "All", () => true],
      ...Object.entries(KINDS).map(([kind, label]) => /** @type {[string, string, (row: Row) => boolean]} */ (
        [kind, `${label}s`, (row) => row.kind === kind])),
    ],
    columns: [
      ["Name", "", ({ kind, name }) => [icon(kind), link(kind === "kv" ? keyHref(name, "edit") : href([kind, name]), name)]],
      ["Kind", "s", (row) => h("span.note", KINDS[row.kind])],
      ["Tags or address", "l minor", (row) => tags(row.details)],
    ],
  });
  page.element.append(heading("Search"), list.element);

  page.draw = () => {
    const rows = /** @type {Row[]} */ ([
      ...Object.entries(services.data ?? {}).map(([name, details]) => ({ kind: "services", name, details })),
      ...(nodes.data ?? []).map((node) => ({ kind: "nodes", name: node.Node, details: [node.Address] })),
      ...(keys.data ?? []).map((name) => ({ kind: "kv", name })),
    ]);
    const feeds = [services, nodes, keys];
    const waiting = feeds.find((feed) => feed.data === undefined);
    list.show(rows, () => (waiting ? pending(waiting) : blank("Nothing to search", "No service, node or key is visible.")),
      feeds.some((feed) => feed.isFiltered || feed.error?.status === 403));
  };
}
