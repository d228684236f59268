// Number formats, live tables, and the tables of the server port. The admin page and the web UI share this module; the
// admin page has it inline, so it imports nothing. Cells are written as text, never as markup.

/** @typedef {{text: string, names: string, more: string, state?: string}} Cell `more` is a second line. */
/**
 * @template T
 * @typedef {object} TableSpec
 * @property {[label: string, classes?: string][]} heads
 * @property {(item: T) => string | number} key Identifies a row across updates.
 * @property {(item: T) => Cell[]} cells
 * @property {(row: HTMLTableRowElement, item: T) => void} [decorate]
 */

export const whole = new Intl.NumberFormat("en");
const rough = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

/** @param {number} n Events per second. */
export const rate = (n) => (n === 0 ? "0" : n < 0.005 ? "<0.01" : n < 10 ? n.toFixed(2) : whole.format(Math.round(n)));

/** Formats a short duration. @param {number | null} n Milliseconds. */
export const ms = (n) =>
  n === null ? "–" : n >= 10000 ? span(n) : n >= 1 ? `${rough.format(n)} ms` : `${rough.format(n * 1000)} µs`;

/** Formats a long duration. @param {number} n Milliseconds. */
export function span(n) {
  const s = Math.floor(n / 1000);
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min`;
  return `${Math.floor(s / 86400)} d ${Math.floor(s / 3600) % 24} h`;
}

/** @param {number} n */
export function bytes(n) {
  const power = Math.min(3, Math.floor(Math.log2(n || 1) / 10));
  return `${rough.format(n / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

/** Sets a node's text only if it differs, so that a selection survives. @param {Node} node @param {string} text */
export function write(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** @param {string | number} text @returns {Cell} */
export const cell = (text, names = "", more = "") => ({ text: String(text), names, more });

/** @param {string | number} text */
export const number = (text) => cell(text, "number");

/** @param {number} count */
const errors = (count) => cell(whole.format(count), count ? "number bad" : "number");

/** @param {HTMLTableCellElement} td @param {Cell} wanted */
function fillCell(td, wanted) {
  const first = td.firstElementChild ?? td.appendChild(document.createElement("span"));
  if (td.className !== wanted.names) td.className = wanted.names;
  write(first, wanted.text);
  if (wanted.state !== undefined) first.className = `state ${wanted.state}`;
  let more = td.querySelector(".more");
  if (wanted.more && !more) {
    more = td.appendChild(document.createElement("span"));
    more.className = "more";
  }
  if (more) write(more, wanted.more);
}

/**
 * Updates the table with this id in place, so that focus and selection stay. An empty table gives way to the element
 * `ID-empty`.
 * @template T @param {string} id @param {TableSpec<T>} spec @param {T[]} items
 */
export function fillTable(id, { heads, key, cells, decorate }, items) {
  const table = /** @type {HTMLTableElement} */ (document.getElementById(id));
  if (!table.tHead) {
    const row = table.createTHead().insertRow();
    for (const [textContent, className = ""] of heads) {
      row.append(Object.assign(document.createElement("th"), { scope: "col", textContent, className }));
    }
  }
  const body = table.tBodies[0] ?? table.createTBody();
  const old = new Map([...body.rows].map((row) => [row.dataset.key, row]));
  const taken = new Set();
  items.forEach((item, at) => {
    let name = String(key(item));
    while (taken.has(name)) name += "'";
    taken.add(name);
    const row = old.get(name) ?? document.createElement("tr");
    old.delete(name);
    row.dataset.key = name;
    cells(item).forEach((wanted, column) => fillCell(row.cells[column] ?? row.insertCell(), wanted));
    decorate?.(row, item);
    if (body.rows[at] !== row) body.insertBefore(row, body.rows[at] ?? null);
  });
  for (const row of old.values()) row.remove();
  const empty = document.getElementById(`${id}-empty`);
  if (empty) [empty.hidden, table.hidden] = [items.length > 0, items.length === 0];
}

/** @type {TableSpec<Port.Conn>} */
export const CONNS = {
  heads: [
    ["id", "number"], ["peer"], ["route"], ["doing"], ["TLS"], ["certificate"], ["open for", "number"],
    ["in", "number"], ["out", "number"], ["calls", "number"], ["errors", "number"], ["streams", "number"],
  ],
  key: (conn) => conn.id,
  cells: ({ current, tls, ...conn }) => [
    number(conn.id),
    cell(conn.peer, "theirs"),
    cell(conn.route),
    { ...cell(conn.state, "names theirs", current ? `${current.method} · ${span(current.age_ms)}` : ""), state: conn.state },
    tls ? cell(tls.version, "names theirs", [tls.alpn, tls.sni].filter(Boolean).join(" · ")) : cell("–"),
    cell(conn.certificate_names.join(", ") || "–", "names theirs"),
    number(span(conn.age_ms)),
    number(bytes(conn.bytes_in)),
    number(bytes(conn.bytes_out)),
    number(whole.format(conn.calls)),
    errors(conn.errors),
    number(whole.format(conn.streams)),
  ],
};

/** @type {TableSpec<Port.Route>} */
const ROUTES = {
  heads: [["route"], ["byte", "minor"], ["ALPN", "minor"], ["open", "number"], ["since start", "number"]],
  key: (route) => route.label,
  cells: (route) => [
    cell(route.label),
    cell(route.byte === null ? "–" : route.byte < 10 ? route.byte : `0x${route.byte.toString(16)}`, "minor"),
    cell(route.alpn ?? "–", "minor"),
    number(whole.format(route.live)),
    number(whole.format(route.accepted)),
  ],
  decorate: (row, route) => row.classList.toggle("quiet", route.accepted === 0 && route.live === 0),
};

/** @type {TableSpec<Port.Method>} */
const METHODS = {
  heads: [
    ["method"], ["per second", "number"], ["p50", "number"], ["p99", "number"], ["calls", "number"],
    ["errors", "number"],
  ],
  key: (method) => method.method,
  cells: (method) => [
    cell(method.method, "words theirs"),
    number(rate(method.rate)),
    number(ms(method.p50_ms)),
    number(ms(method.p99_ms)),
    number(whole.format(method.calls)),
    errors(method.errors),
  ],
};

/** @type {TableSpec<Port.Closed>} */
const CLOSED = {
  heads: [["peer"], ["reason"], ["times", "number"], ["ago", "number"]],
  key: (closed) => `${closed.peer} ${closed.reason}`,
  cells: (closed) => [
    cell(closed.peer, "theirs"),
    cell(closed.reason, "words theirs", closed.detail),
    number(whole.format(closed.count)),
    number(span(closed.ago_ms)),
  ],
};

/** @type {TableSpec<Port.Slow>} */
const SLOW = {
  heads: [["method"], ["peer"], ["took", "number"], ["ago", "number"]],
  // Calls have no identity, so their rows are matched by position.
  key: () => "",
  cells: (slow) => [
    cell(slow.method, slow.errored ? "words theirs bad" : "words theirs", slow.errored ? "answered with an error" : ""),
    cell(slow.peer, "theirs"),
    number(ms(slow.ms)),
    number(span(slow.ended_ms_ago)),
  ],
};

/**
 * Shows a snapshot of the server port in the tiles `tile-…` and the tables `routes`, `methods`, `closed`, `slow` and
 * `conns`.
 * @param {Port.Snapshot} now @param {boolean} withOrdinary Also lists connections that were closed normally.
 */
export function showPort(now, withOrdinary, conns = CONNS) {
  /** @param {string} id @param {string} text */
  const show = (id, text) => write(/** @type {HTMLElement} */ (document.getElementById(id)), text);
  /** @param {"rate" | "calls" | "errors"} field */
  const sum = (field) => now.methods.reduce((all, method) => all + method[field], 0);
  const isCut = now.conns_total > now.conns.length;
  show("tile-conns", whole.format(now.conns_total));
  show("tile-rate", rate(sum("rate")));
  show("tile-calls", whole.format(sum("calls")));
  show("tile-errors", whole.format(sum("errors")));
  show("tile-parked", (isCut ? "≥ " : "") + whole.format(now.conns.filter((conn) => conn.state === "parked").length));
  const total = whole.format(now.conns_total);
  show("conns-note", isCut ? `The newest ${now.conns.length} of ${total}; proconsul conns lists all.` : "");
  fillTable("routes", ROUTES, now.routes);
  fillTable("methods", METHODS, [...now.methods].sort((a, b) => b.calls - a.calls || (a.method < b.method ? -1 : 1)));
  fillTable("closed", CLOSED, now.closed.filter((closed) => withOrdinary || !closed.ordinary));
  fillTable("slow", SLOW, now.slow);
  fillTable("conns", conns, [...now.conns].reverse());
}
