// The frame around the pages: navigation, search, datacenter, login, and the state of the connection.
import { agent, go, here, href, readAddress } from "./address.js";
import { get } from "./api.js";
import { h, oneLine, patch } from "./dom.js";
import { announce, button } from "./forms.js";
import { Page, sleep } from "./live.js";
import { askForToken } from "./login.js";
import access from "./pages/access.js";
import accessRecord from "./pages/access-record.js";
import instance from "./pages/instance.js";
import intention from "./pages/intention.js";
import intentions from "./pages/intentions.js";
import key from "./pages/key.js";
import keys from "./pages/keys.js";
import node from "./pages/node.js";
import nodes from "./pages/nodes.js";
import overview from "./pages/overview.js";
import peers from "./pages/peers.js";
import rpc from "./pages/rpc.js";
import searchResults from "./pages/search.js";
import service from "./pages/service.js";
import services from "./pages/services.js";
import tokenUsage from "./pages/token-usage.js";
import { hasToken, logOut, reloadToken } from "./token.js";
import { blank, explain, icon, loginButton, named, notice } from "./widgets.js";

/** @import { ApiError } from "./api.js" */

/** @type {[section: import("./widgets.js").IconName, label: string][]} */
const SECTIONS = [
  ["overview", "Overview"], ["services", "Services"], ["nodes", "Nodes"], ["kv", "Keys"], ["intentions", "Intentions"],
  ["acls", "Access"], ["peers", "Peers"], ["rpc", "RPC"],
];

/** Interval of the probes for the agent, the leader and the token, and the time that a probe may take. */
const PROBE_MS = 3000;
const PROBE_TIMEOUT_MS = 12_000;

/**
 * Returns the function that opens the page of the address. All pages are loaded with the frame, because a browser never
 * repeats the import of a module that has failed during an outage.
 * @returns {((page: Page) => void) | undefined}
 */
function route() {
  const { section, parts } = here;
  switch (section) {
    case "overview": return overview;
    case "services": return !parts[0] ? services : parts[1] === "instances" && parts[3] ? instance : service;
    case "nodes": return parts[0] ? node : nodes;
    case "kv": return parts.at(-1) === "create" || (parts.length > 1 && parts.at(-1) === "edit") ? key : keys;
    case "intentions": return parts[0] === "create" || parts[0] === "edit" ? intention : intentions;
    case "acls": return parts[0] === "usage" ? tokenUsage : parts[1] ? accessRecord : access;
    case "peers": return peers;
    case "rpc": return rpc;
    case "search": return searchResults;
    default: return undefined;
  }
}

const main = h("main", { tabindex: -1 });
const menu = h("nav.menu", { "aria-label": "Sections" });
const banners = h("div.banners");
const account = h("div.account");
const linkState = h("p", { id: "link", role: "status" });
const brand = h("a.brand", h("img", { src: `${agent.contentPath}assets/icon.svg`, alt: "" }), h("span", "proconsul"));
const datacenters = h("select", { "aria-label": "Datacenter" });
const search = h("input", { type: "search", placeholder: "Search services, nodes and keys", "aria-label": "Search" });

/** What the latest probe has found. */
const probed = {
  /** @type {ApiError | undefined} */ error: undefined,
  /** @type {Api.AclRecord | undefined} */ token: undefined,
  hasLeader: true,
  isRevoked: false,
  /** The token is local to the agent's datacenter, and another datacenter is open. */
  isForeign: false,
  datacenters: [agent.datacenter],
};
let page = new Page(main, drawFrame);
let probing = new AbortController();
/** The address of the open page, to which a cancelled step in the history returns. */
let openAddress = location.href;
/** Another tab has changed the token of this tab. A banner reports that, because a hidden tab would miss a toast. */
let isChangedElsewhere = false;

function drawFrame() {
  brand.href = href(["overview"]);
  patch(menu, SECTIONS.map(([section, label]) =>
    h("a", { href: href([section]), "aria-current": section === here.section && "page" }, icon(section), label)));
  patch(datacenters, [...new Set([...probed.datacenters, here.dc])].map((value) => h("option", { value }, value)));
  datacenters.value = here.dc;
  const name = probed.token && (oneLine(probed.token.Description) || probed.token.AccessorID);
  patch(account, hasToken() ? [name && h("span.note", named(name)), button("Log out", onLogout)] : agent.hasAcls && loginButton());

  const outage = probed.error ?? page.outage;
  linkState.className = outage ? "lost" : probed.hasLeader ? "live" : "";
  patch(linkState, h("span.dot"), outage ? "Cut off" : probed.hasLeader ? "Live" : "No leader");
  patch(banners,
    isChangedElsewhere && notice("warning", hasToken()
      ? [h("b", "You have logged in in another tab. "), "This tab now uses that token too."]
      : [h("b", "You were logged out in another tab. "), loginButton()]),
    probed.isRevoked && notice("critical", h("b", "Your token was revoked or has expired. "), loginButton()),
    probed.isForeign && notice("warning", h("b", "Your token is local to ", named(agent.datacenter), ". "),
      "It has no permissions in this datacenter. ", loginButton()),
    !probed.hasLeader && notice("warning", h("b", "This datacenter has no leader. "),
      "Writes fail until the servers elect one, and the data on this page may be out of date."),
    outage && (probed.hasLeader || probed.error) && notice("critical", h("b", "This page is cut off from updates. "),
      "It shows the last data that it received, and keeps trying. ", h("span.cause", explain(outage))));
}

/** Reads the user's token. A local token is known in only one datacenter. @param {AbortSignal} signal */
async function readOwnToken(signal) {
  /** @param {string} dc @returns {Promise<Api.AclRecord>} */
  const readIn = (dc) => get("acl/token/self", { params: { dc, stale: true }, signal });
  const isElsewhere = here.dc !== agent.datacenter;
  try {
    const token = await readIn(agent.datacenter);
    return { token, isForeign: isElsewhere && Boolean(token.Local) };
  } catch (error) {
    if (!isElsewhere) throw error;
    return { token: await readIn(here.dc), isForeign: false };
  }
}

/**
 * Checks the agent, the leader and the token. A blocking query reveals none of their failures: it goes on waiting.
 * @param {AbortSignal} stop
 */
async function probe(stop) {
  const options = { params: { stale: true }, signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) };
  const found = { ...probed, error: /** @type {ApiError | undefined} */ (undefined) };
  /** @type {Promise<string[]>} */
  const listed = get("catalog/datacenters", { ...options, params: { dc: undefined } }).catch(() => probed.datacenters);
  try {
    found.hasLeader = Boolean(await get("status/leader", options));
    if (agent.hasAcls && hasToken()) Object.assign(found, await readOwnToken(options.signal));
    found.isRevoked = false;
  } catch (thrown) {
    const error = /** @type {ApiError} */ (thrown);
    if (error.isUnknownToken) found.isRevoked = true;
    else if (error.isTemporary && (found.hasLeader || error.status === 0)) found.error = error;
  }
  found.datacenters = (await listed).sort();
  if (stop.aborted) return;
  // A timeout may mean that the blocking queries of other windows hold all connections; a restart frees this page's.
  const mustRestart = found.isRevoked !== probed.isRevoked || (probed.error && !found.error) || options.signal.aborted;
  Object.assign(probed, found);
  if (mustRestart) page.restart();
  drawFrame();
}

async function startProbing() {
  probing.abort();
  const { signal } = (probing = new AbortController());
  do {
    await probe(signal);
    await sleep(PROBE_MS, signal);
  } while (!signal.aborted && !document.hidden);
}

function openPage() {
  const formerDc = here.dc;
  page.close();
  for (const modal of document.querySelectorAll("dialog")) modal.close();
  readAddress();
  openAddress = location.href;
  page = new Page(h("div.page"), drawFrame);
  if (here.dc !== formerDc) {
    Object.assign(probed, { error: undefined, hasLeader: true, isForeign: false });
    void startProbing();
  }
  drawFrame();
  main.replaceChildren(page.element);
  try {
    const open = route();
    if (open) open(page);
    else patch(page.element, blank("No such page", "The UI has no page at this address."));
    page.draw();
  } catch (error) {
    page.close();
    main.replaceChildren(blank("This page cannot be opened", explain(error)));
  }
}

const mayLeave = () => !page.isDirty || confirm("Discard your unsaved changes?");

/** @param {boolean} isFromOtherTab */
function onTokenChange(isFromOtherTab) {
  isChangedElsewhere = isFromOtherTab;
  Object.assign(probed, { token: undefined, isRevoked: false, isForeign: false });
  void startProbing();
  // A form keeps its changes, so that they can be saved with the new token.
  if (page.isDirty) page.restart();
  else openPage();
  drawFrame();
}

function onLogout() {
  if (!mayLeave()) return;
  logOut();
  page.isDirty = false;
  announce("You are logged out.");
  onTokenChange(false);
}

/** Follows the logins and logouts of other tabs. Returns true if this tab's token has changed. */
function followOtherTabs() {
  const change = reloadToken();
  // A logout also closes a form with changes, because it shows what only the token could read.
  if (change === "logged out") page.isDirty = false;
  if (change) onTokenChange(true);
  return Boolean(change);
}

/** Opens links within the UI without loading the document again. @param {MouseEvent} event */
function onClick(event) {
  const anchor = event.target instanceof Element && event.target.closest("a");
  if (!anchor || anchor.target || event.button || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  if (!anchor.href.startsWith(location.origin + agent.contentPath)) return;
  event.preventDefault();
  if (mayLeave()) go(anchor.href);
}

/** @param {Event} event */
function onSearch(event) {
  event.preventDefault();
  if (search.value.trim() && mayLeave()) go(href(["search"], { filter: search.value.trim() }));
  search.value = "";
}

datacenters.onchange = () => {
  if (mayLeave()) go(href([here.section], { dc: datacenters.value }));
  else datacenters.value = here.dc;
};
addEventListener("click", onClick);
addEventListener("login", () => askForToken(() => onTokenChange(false)));
addEventListener("storage", followOtherTabs);
addEventListener("navigated", () => {
  isChangedElsewhere = false;
  scrollTo(0, 0);
  main.focus({ preventScroll: true });
  openPage();
});
addEventListener("popstate", () => (mayLeave() ? openPage() : history.pushState(null, "", openAddress)));
addEventListener("beforeunload", (event) => page.isDirty && event.preventDefault());
addEventListener("keydown", (event) => {
  if (event.key !== "/" || document.activeElement?.matches("input, textarea, select")) return;
  event.preventDefault();
  search.focus();
});
document.addEventListener("visibilitychange", () => {
  // A page that returns from the back/forward cache has missed the storage events.
  if (document.hidden) {
    probing.abort();
    page.pause();
  } else if (!followOtherTabs()) {
    void startProbing();
    page.restart();
  }
});

document.body.replaceChildren(
  button("Skip to content", () => main.focus(), "skip"),
  h("header", brand, datacenters, h("form", { role: "search", onsubmit: onSearch }, search), linkState, account),
  menu,
  h("div.content", banners, main),
  h("div", { id: "toasts", role: "status" }),
);
openPage();
