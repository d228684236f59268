// A table with search and filters, for any number of rows. Only the rows near the viewport are in the document.
import { param, setParams } from "./address.js";
import { h, patch } from "./dom.js";
import { whole } from "./tables.js";
import { blank, count } from "./widgets.js";

/** Height of every row, as in app.css. */
const ROW_PX = 52;
/** Rows that are drawn beyond each edge of the viewport, so that scrolling and the tab key never reach a gap. */
const MARGIN_ROWS = 30;

/** The search and the filter are the parameters `filter` and `status` of the address. @template T */
export class List {
  /** @type {T[]} */
  #rows = [];
  /** @type {T[]} */
  #matches = [];
  #first = -1;
  #body = h("tbody");
  #message = h("div");
  #total = h("span.note", { role: "status" });
  #chips = h("div.chips", { role: "group", "aria-label": "Filter" });
  #isFiltered = false;

  /** @param {Page} page @param {ListSpec<T>} spec */
  constructor(page, spec) {
    this.spec = spec;
    this.plural = spec.plural ?? `${spec.noun}s`;
    this.status = param("status");
    const label = `Filter ${this.plural}`;
    this.search = h("input", { type: "search", placeholder: label, "aria-label": label, value: param("filter") });
    this.search.oninput = () => this.#apply();
    // Browsers limit the rate of changes to the address, so it does not follow each keystroke.
    this.search.onchange = () => setParams({ filter: this.search.value });
    this.tools = h("div.tools", this.search, this.#chips, spec.tools, this.#total);
    const heads = spec.columns.map(([head, classes]) => h("th", { scope: "col", class: classes }, head));
    this.table = h("table.list", { "aria-label": this.plural }, h("thead", h("tr", heads)), this.#body);
    this.element = h("section.flush", this.tools, this.table, this.#message);
    for (const event of ["scroll", "resize"]) {
      addEventListener(event, () => this.#drawRows(false), { signal: page.signal, passive: true });
    }
  }

  /**
   * @param {T[] | undefined} rows @param {() => Child} otherwise Stands in for missing rows, or for none.
   * @param {boolean} [isFiltered] ACLs have removed rows.
   */
  show(rows, otherwise, isFiltered = false) {
    [this.#rows, this.#isFiltered] = [rows ?? [], isFiltered];
    this.tools.hidden = this.table.hidden = !rows?.length;
    if (rows?.length) this.#apply();
    else {
      this.#matches = [];
      patch(this.#body);
      patch(this.#message, otherwise());
    }
  }

  #apply() {
    const { filters = [], text, noun } = this.spec;
    const words = this.search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const found = words.length === 0 ? this.#rows : this.#rows.filter((row) => {
      const searched = text(row).toLowerCase();
      return words.every((word) => searched.includes(word));
    });
    const chosen = filters.find(([name]) => name === this.status) ?? filters[0];
    this.#matches = chosen ? found.filter(chosen[2]) : found;
    patch(this.#chips, filters.map(([name, label, test]) => {
      const onclick = () => {
        setParams({ status: (this.status = name) });
        this.#apply();
      };
      const pressed = String(name === chosen[0]);
      return h("button", { "aria-pressed": pressed, onclick }, label, " ", h("span", whole.format(found.filter(test).length)));
    }));
    const shown = this.#matches.length;
    this.#total.classList.toggle("partial", this.#isFiltered);
    patch(this.#total, count(shown, noun, this.plural), this.#isFiltered && "; ACLs hide others");
    patch(this.#message, shown === 0 && blank("No matches", `None of the ${this.plural} match the filter.`));
    this.table.hidden = shown === 0;
    this.table.setAttribute("aria-rowcount", String(shown + 1));
    this.#drawRows(true);
  }

  /** @param {boolean} hasChanged */
  #drawRows(hasChanged) {
    const [rows, { columns, key }] = [this.#matches, this.spec];
    const length = Math.ceil(innerHeight / ROW_PX) + 2 * MARGIN_ROWS;
    const above = Math.floor(-this.#body.getBoundingClientRect().top / ROW_PX);
    const first = Math.max(0, Math.min(above - MARGIN_ROWS, rows.length - length));
    if (!hasChanged && Math.abs(first - this.#first) < MARGIN_ROWS / 3 && first > 0 === this.#first > 0
      && first + length < rows.length) return;
    this.#first = first;
    const drawn = rows.slice(first, first + length);
    /** @param {string} name @param {number} missing */
    const gap = (name, missing) =>
      missing > 0 && h("tr.gap", { "data-key": name, "aria-hidden": "true", style: `height: ${missing * ROW_PX}px` });
    // Scrolling builds only the rows that come into view.
    const existing = new Map(hasChanged ? [] : [...this.#body.rows].map((row) => [row.dataset.key, row]));
    const line = (/** @type {T} */ row, /** @type {number} */ at) => existing.get(`row ${key(row)}`)
      ?? h("tr", { "data-key": `row ${key(row)}`, "aria-rowindex": first + at + 2 },
        columns.map(([, classes, cell]) => h("td", { class: classes }, cell(row))));
    patch(this.#body, gap("above", first), drawn.map(line), gap("below", rows.length - first - drawn.length));
  }
}

/** Starts a second line with the most important fact of a column that phones hide. @param {Child} fact @param {Child} rest */
export const onPhones = (fact, rest) => [h("span.phone-only", fact, Boolean(rest) && " · "), rest];

/** A cell of one or two lines. @param {Child} first @param {Child} [second] */
export const lines = (first, second) => [h("div.first", first), Boolean(second) && h("div.more", second)];
