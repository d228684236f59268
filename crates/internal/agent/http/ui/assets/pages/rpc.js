// The live view of the server port, with the tables of the admin page.
import { href } from "../address.js";
import { h, patch } from "../dom.js";
import { checkbox } from "../forms.js";
import { showPort, span } from "../tables.js";
import { blank, card, heading, named, pending } from "../widgets.js";

const TILES = [
  ["conns", "Connections"], ["parked", "Parked"], ["rate", "Calls per second"], ["calls", "Calls"],
  ["errors", "With an error"],
];

/** @param {string} id @param {string} title @param {string} empty @param {Child} [tools] */
const section = (id, title, empty, tools) => card(title, tools,
  h("div.scroll", { tabindex: 0, role: "group", "aria-label": title }, h("table", { id })),
  h("p.empty", { id: `${id}-empty` }, empty));

/** @param {Page} page */
export default function open(page) {
  /** @type {Feed<Port.Snapshot | null>} */
  const feed = page.follow("proconsul/port", { every: 1000 });
  const ordinary = checkbox(h("span.note", "Normal closes, too"), { onchange: () => page.draw() });
  const top = h("div.stack");
  const view = h("div.stack",
    h("dl.tiles", TILES.map(([id, label]) => h("div", h("dt", label), h("dd", { id: `tile-${id}` })))),
    section("methods", "Calls by method", "No call was answered yet."),
    section("conns", "Connections", "No agent or server is connected.", h("p.note", { id: "conns-note" })),
    h("div.columns",
      section("routes", "Connections by route", ""),
      section("closed", "Refused and broken, latest first", "None lately.", ordinary)),
    section("slow", "Slowest recent calls", "None lately. The time that a blocking query waits does not count."));
  page.element.append(top, view);

  page.draw = () => {
    const now = feed.data;
    view.hidden = !now;
    const about = now && `${now.server.node} in ${now.server.datacenter} · ${now.server.rpc_address} · up ${span(now.server.up_ms)}`;
    patch(top, heading("RPC", { beside: about && h("span.note", named(about)) }),
      now === undefined && pending(feed, "agent:read"),
      now === null && blank("This agent is a client",
        "Only servers have a server port. Open the UI of a server to see its connections and calls.",
        h("a.button", { href: href(["overview"]) }, "List the servers")));
    if (now) showPort(now, Boolean(ordinary.querySelector("input")?.checked));
  };
}
