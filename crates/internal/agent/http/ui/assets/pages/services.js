// The list of services.
import { h, patch } from "../dom.js";
import { followMissingPermissions } from "../doubts.js";
import { HEALTH_FILTERS, byHealth, followFailing, hiddenChecksNotice } from "../health.js";
import { List, lines } from "../list.js";
import { CATALOG_POLL_MS, LOOKUPS_MAX, followServiceHealth, has } from "../service-health.js";
import { whole } from "../tables.js";
import { badge, blank, command, compare, heading, hiddenByAcls, notice, pending, serviceLink, tags } from "../widgets.js";

/**
 * @typedef {object} Row
 * @property {string} name @property {string} kind @property {string[]} tags
 * @property {Health} health
 * @property {number} critical Instances. @property {number} warning @property {number | undefined} total
 */

const UNKNOWN = "The health of a service without a visible failure is therefore unknown here. Open the service to see more.";

/** @param {Page} page */
export default function open(page) {
  /** @type {Feed<Api.ServiceTags>} */
  const names = page.follow("catalog/services");
  const polled = { every: CATALOG_POLL_MS, after: names };
  /** @type {Feed<Api.ServiceTags>} */
  const gateways = page.follow("catalog/services", { ...polled, params: { filter: 'ServiceKind matches "gateway"' } });
  /** It needs `operator:read`. @type {Feed<Api.Overview>} */
  const totals = page.follow("internal/ui/catalog-overview", { ...polled, optional: true });
  const failing = followFailing(page);
  const missing = followMissingPermissions(page);
  const assessServices = followServiceHealth(page, names, failing);

  /** @type {List<Row>} */
  const list = new List(page, {
    noun: "service",
    key: (row) => row.name,
    text: (row) => `${row.name} ${row.kind} ${row.tags.join(" ")}`,
    filters: [
      ...HEALTH_FILTERS.map(([name, label, test]) => /** @type {[string, string, (row: Row) => boolean]} */ (
        [name, label, (row) => row.kind !== "proxy" && test(row)])),
      ["proxies", "Proxies", (row) => row.kind === "proxy"],
    ],
    columns: [
      ["Service", "", (row) => lines([serviceLink(row.name), row.kind && h("span.tag", row.kind)])],
      ["Health", "m", healthCell],
      ["Instances", "s minor", (row) => (row.total === undefined ? "–" : whole.format(row.total))],
      ["Tags", "minor", (row) => tags(row.tags)],
    ],
  });
  const remarks = h("div.stack");
  page.element.append(heading("Services"), remarks, list.element);

  page.draw = () => {
    const services = assessServices();
    const counts = new Map(totals.data?.Services?.map((row) => [row.Name, row.Total]));
    /** @param {string} name @param {Maybe<string[]>} [own] Its tags. @returns {Row} */
    const rowOf = (name, own) => ({
      name,
      kind: has(services.proxies, name) ? "proxy" : has(gateways, name) ? "gateway" : "",
      tags: [...(own ?? [])].sort(),
      total: counts.get(name),
      ...services.of(name),
    });
    const rows = services.isSettled && names.data
      ? [...Object.entries(names.data).map(([name, own]) => rowOf(name, own)), ...services.unlisted.map((name) => rowOf(name))]
      : undefined;
    rows?.sort((a, b) => byHealth(a.health, b.health) || compare(a.name, b.name));
    list.show(rows, () => !rows ? pending(names)
      : hiddenByAcls(names, "No service is visible", missing)
        ?? blank("No services yet", "Register a service with its agent, and it appears here.",
          command("proconsul services register -name web -port 8080")),
    names.isFiltered);
    patch(remarks, Boolean(rows?.length) && [
      services.hasTooMany && notice("warning", h("b", `More than ${LOOKUPS_MAX} nodes have failing node or proxy checks. `), UNKNOWN),
      hiddenChecksNotice(failing, services.isHidden, UNKNOWN),
    ]);
  };
}

/** @param {Row} row */
const healthCell = ({ critical, warning, health }) => [
  critical > 0 && badge("critical", `${whole.format(critical)} critical`),
  warning > 0 && badge("warning", `${whole.format(warning)} warning`),
  critical + warning === 0 && badge(health),
];
