// The peerings of this cluster, with their state and lag.
import { agent, here, href } from "../address.js";
import { segment } from "../api.js";
import { h, patch } from "../dom.js";
import { ms, span, whole } from "../tables.js";
import { badge, blank, command, facts, heading, named, notice, pending, serviceLink } from "../widgets.js";

/** The status of a stream changes without a new index, so it is polled. */
const POLL = { every: 3000 };

/** Most peerings whose lag is read, and most services that are listed for a peering. */
const PROGRESS_MAX = 50;
const SERVICES_MAX = 100;

/** @type {Record<string, [Health, string]>} */
const STATES = {
  ACTIVE: ["passing", ""],
  PENDING: ["warning", "The peer has not connected yet. It must establish the peering with its token."],
  ESTABLISHING: ["warning", "The leader has not reached the peer yet."],
  FAILING: ["critical", "The stream has broken, or the peer is more than two minutes behind."],
  DELETING: ["warning", "The leader is removing the imported data."],
  TERMINATED: ["critical", "The peer has deleted this peering."],
};

/** @param {Page} page */
export default function open(page) {
  if (here.dc !== agent.datacenter) {
    page.element.append(heading("Peers"), blank("Peerings of another datacenter",
      "An agent reports only the peerings of its own datacenter.",
      h("a.button", { href: href(["peers"], { dc: agent.datacenter }) }, "Show ", named(agent.datacenter))));
    return;
  }
  /** @type {Feed<Api.Peering[]>} */
  const feed = page.follow("peerings", POLL);
  // The time of the poll is part of the data, so that the age of a heartbeat grows while nothing else changes.
  const progress = page.follow(async (read) => {
    /** @type {[name: string, progress: Api.Progress | null][]} */
    const all = [];
    for (const { Name } of feed.data?.slice(0, PROGRESS_MAX) ?? []) {
      all.push([Name, await read(`proconsul/peering-progress/${segment(Name)}`, { accept: [404] })]);
    }
    return { all, time: Date.now() };
  }, { ...POLL, after: feed, optional: true });
  page.draw = () => {
    const byName = new Map(progress.data?.all);
    patch(page.element, heading("Peers"), !feed.data ? pending(feed, "peering:read")
      : feed.data.length ? feed.data.map((peering) => peeringCard(peering, byName.get(peering.Name)))
        : blank("No peerings yet",
          "A peering shares services with another cluster. Generate a token here, and establish the peering there.",
          command("proconsul peering generate-token -name other")));
  };
}

/** @param {Api.Peering} peering @param {Maybe<Api.Progress>} progress */
function peeringCard({ Name, State, StreamStatus, Remote, PeerServerAddresses }, progress) {
  const [health, meaning] = STATES[State] ?? ["warning", ""];
  const heard = Date.parse(StreamStatus.LastHeartbeat ?? "");
  /** @param {Maybe<string[]>} names @param {string} [peer] */
  const services = (names, peer) => !names?.length ? "none" : h("span.row",
    names.slice(0, SERVICES_MAX).map((name) => serviceLink(name, { peer })),
    names.length > SERVICES_MAX && `and ${whole.format(names.length - SERVICES_MAX)} more`);
  const hasStream = progress && State !== "PENDING";
  return h("section.stack", { "data-key": Name, "aria-label": Name },
    h("div.row", h("h2", named(Name)), badge(health, State.toLowerCase()), h("span.note", meaning)),
    progress?.LastError && notice("warning", "Last error: ", progress.LastError),
    facts([
      ["Lag", hasStream ? (progress.LagSeconds ? ms(progress.LagSeconds * 1000) : "none") : "–"],
      ["Unacknowledged", hasStream && whole.format(progress.Unacknowledged)],
      ["Rejected", hasStream && whole.format(progress.Rejected)],
      ["Last heartbeat", heard > 0 ? `${span(Math.max(0, Date.now() - heard))} ago` : "never"],
      ["Datacenter", Remote?.Datacenter],
      ["Dials", PeerServerAddresses?.join(", ")],
      ["Imported services", services(StreamStatus.ImportedServices, Name)],
      ["Exported services", services(StreamStatus.ExportedServices)],
    ]));
}
