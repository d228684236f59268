// The addresses of the UI: `CONTENT_PATH/[:PEER/]DATACENTER/SECTION/…`, in the form that Consul's UI has.

const facts = document.documentElement.dataset;

/** What the agent has written into the page. */
export const agent = {
  contentPath: facts.contentPath ?? "/ui/",
  datacenter: facts.datacenter ?? "",
  hasAcls: facts.acls === "true",
  serviceDashboard: facts.serviceDashboard ?? "",
};

/** The address that is open. `parts` are the decoded segments after the section. */
export const here = { dc: "", peer: "", section: "", parts: /** @type {string[]} */ ([]) };

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

/** Reads the browser's address into `here`. */
export function readAddress() {
  // Old links to Consul's UI have their path in the fragment.
  if (location.hash.startsWith("#/")) {
    history.replaceState(null, "", agent.contentPath + location.hash.replace(/^#\/+/, ""));
  }
  const segments = location.pathname.slice(agent.contentPath.length).split("/").map(decode);
  here.peer = "";
  // `_default` and `~default` are the partition and the namespace in links of Consul Enterprise.
  while (/^(_default$|~|:)/.test(segments[0] ?? "")) {
    const prefix = segments.shift() ?? "";
    if (prefix.startsWith(":")) here.peer = prefix.slice(1);
  }
  const [dc, section, ...parts] = segments;
  Object.assign(here, { dc: dc || agent.datacenter, section: section || "overview", parts });
}

/** @typedef {Record<string, string | undefined>} Params */

/**
 * Returns the address of a page.
 * @param {string[]} segments @param {Params} [options] `dc`, `peer`, and parameters of the query.
 */
export function href(segments, { dc = here.dc, peer, ...params } = {}) {
  const query = new URLSearchParams(Object.entries(params).flatMap(([name, value]) => (value ? [[name, value]] : [])));
  const path = [dc, ...segments].map(encodeURIComponent).join("/");
  const search = query.toString();
  return `${agent.contentPath}${peer ? `:${encodeURIComponent(peer)}/` : ""}${path}${search && "?"}${search}`;
}

/** Returns the address of a folder, or of an action on a key or folder. @param {string} name */
export function keyHref(name, action = "") {
  const segments = name === "" ? [] : (action === "edit" ? name : name.replace(/\/$/, "")).split("/");
  // Browsers and the agent remove empty and dot segments from a path, so such a name stays one escaped segment.
  const isPlain = segments.every((segment) => !/^\.{0,2}$/.test(segment));
  return href(["kv", ...(isPlain ? segments : [name]), action]);
}

/** Returns a parameter of the address. @param {string} name */
export const param = (name) => new URLSearchParams(location.search).get(name) ?? "";

/** Sets parameters of the address without a new entry in the history. An empty one is removed. @param {Texts} params */
export function setParams(params) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(params)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  history.replaceState(null, "", url);
}

/** Opens a page. @param {string} address */
export function go(address) {
  history.pushState(null, "", address);
  dispatchEvent(new Event("navigated"));
}
