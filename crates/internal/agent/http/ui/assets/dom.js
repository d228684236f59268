// Builds and updates elements. Strings only ever become text nodes and attribute values, never markup.

const SVG_TAGS = new Set(["svg", "path"]);

/**
 * Form fields get `autocomplete="off"`. Otherwise the browser saves their values in the history, and puts a secret back
 * into its field after a logout.
 */
const FIELD_TAGS = new Set(["input", "select", "textarea"]);

/** Longest text node. A longer text is cut, so that no value can freeze the page. */
const TEXT_CHARS_MAX = 20_000;

/** Control characters other than tab and line feed, and the marks that reorder text. */
// eslint-disable-next-line no-control-regex
const INVISIBLE = /[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

/** Spaces that a browser collapses or drops: all but a single space between two words. */
const BLANK_RUN = /^ +| {2,}| $/g;

/** Other characters that leave no mark of their own, and the text that could be mistaken for a mark or an escape. */
const BLANK = /[^\S ]|[\p{Default_Ignorable_Code_Point}\u2800␣]|\\(?=u\{)/gu;

/** @param {string} char */
const escaped = (char) => `\\u{${char.codePointAt(0)?.toString(16)}}`;

/** Makes the white space in a name visible, so that `a b`, `a␣␣b` and `␣` can be told apart and clicked. @param {string} name */
export const spelled = (name) => name.replace(BLANK, escaped).replace(BLANK_RUN, (run) => "␣".repeat(run.length));

/** Joins the lines of a description, whose white space has no meaning. @param {string | undefined} text */
export const oneLine = (text) => text?.replace(/\s+/g, " ").trim() ?? "";

/** Cuts a text, and writes its invisible characters as escapes. @param {string} text */
export function printable(text, charsMax = TEXT_CHARS_MAX) {
  const cut = text.length > charsMax ? `${text.slice(0, charsMax)}…` : text;
  return cut.replaceAll("\r\n", "\n").replace(INVISIBLE, escaped);
}

/** @param {Child} child @returns {Node[]} */
function toNodes(child) {
  if (Array.isArray(child)) return child.flatMap(toNodes);
  if (child === false || child === null || child === undefined || child === "") return [];
  return [child instanceof Node ? child : new Text(printable(String(child)))];
}

/**
 * Makes an element: `h("a.button", { href }, "Open")`. The attributes are optional. A function among them is an event
 * handler. `style` goes through the CSS object model, because the content security policy forbids the attribute.
 * @template {string} Selector
 * @param {Selector} selector A tag with classes. @param {Attributes | Child} [first] @param {Child[]} children
 * @returns {ElementOf<Selector>}
 */
export function h(selector, first, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = SVG_TAGS.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  if (classes.length) element.setAttribute("class", classes.join(" "));
  if (FIELD_TAGS.has(tag)) element.setAttribute("autocomplete", "off");
  if (first && typeof first === "object" && !Array.isArray(first) && !(first instanceof Node)) {
    for (const [name, value] of Object.entries(first)) {
      if (value === undefined || value === false) continue;
      if (typeof value === "function") Object.assign(element, { [name]: value });
      else if (name === "style") element.style.cssText = String(value);
      else if (name === "class") element.setAttribute(name, [...classes, value].join(" "));
      else element.setAttribute(name, value === true ? "" : String(value));
    }
  } else children.unshift(first);
  for (const node of toNodes(children)) element.append(node);
  return /** @type {ElementOf<Selector>} */ (/** @type {unknown} */ (element));
}

/**
 * Replaces the content of an element, but reuses the nodes that are there, so that focus, selection and scroll
 * positions survive an update. Nodes are matched by `data-key` if they have one, and otherwise by position. The content
 * must be new or a child already, and have no form fields; of its handlers, only `onclick` is carried over.
 * @param {Element} parent @param {Child[]} content
 */
export function patch(parent, ...content) {
  /** @param {Node} node */
  const keyOf = (node) => (node instanceof Element ? node.getAttribute("data-key") : null);
  const old = [...parent.childNodes];
  const keyed = new Map(old.map((node) => [keyOf(node), node]));
  const unkeyed = old.filter((node) => keyOf(node) === null);
  const wanted = toNodes(content).map((node) => {
    const key = keyOf(node);
    const match = key === null ? unkeyed.shift() : keyed.get(key);
    keyed.delete(key);
    return match !== node && match?.nodeName === node.nodeName ? update(match, node) : node;
  });
  const kept = new Set(wanted);
  for (const node of old) if (!kept.has(node)) node.remove();
  let next = parent.firstChild;
  for (const node of wanted) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** Makes a node equal to a model with the same tag. @param {Node} node @param {Node} model */
function update(node, model) {
  if (!(node instanceof HTMLElement || node instanceof SVGElement)) {
    if (node.nodeValue !== model.nodeValue) node.nodeValue = model.nodeValue;
    return node;
  }
  const wanted = /** @type {HTMLElement} */ (model);
  for (const name of node.getAttributeNames()) if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) === value) continue;
    if (name === "style") node.style.cssText = value;
    else node.setAttribute(name, value);
  }
  node.onclick = wanted.onclick;
  patch(node, [...wanted.childNodes]);
  return node;
}
