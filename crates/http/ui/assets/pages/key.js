// The editor of one key. Every write is a check-and-set against the version that the user has seen.
import { here, keyHref } from "../address.js";
import { request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { announce, button, deleteButton, field, finish, form, input, select } from "../forms.js";
import { bytes as size } from "../tables.js";
import { blank, heading, named, notice, pending } from "../widgets.js";
import { folderOf, parentOf, trailTo } from "./keys.js";

/** @typedef {import("../live.js").Page} Page */
/** @typedef {{value: Uint8Array, flags: string, index: number, session?: string}} Version Index 0: there is no key. */

/** @type {Version} */
const MISSING = { value: new Uint8Array(), flags: "0", index: 0 };

/** @param {string} text */
const fromBase64 = (text) => Uint8Array.from(atob(text), (char) => char.charCodeAt(0));

/** @param {Uint8Array} value */
const toBase64 = (value) => btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join(""));

/**
 * Returns a value as text if a text area preserves it: it is UTF-8 without control characters, and its line ends are
 * all LF or all CRLF.
 * @param {Uint8Array} value
 */
function asText(value) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(value);
    const isCrlf = text.includes("\r\n") && !/(^|[^\r])\n/.test(text);
    const plain = isCrlf ? text.replaceAll("\r\n", "\n") : text;
    return /[^\P{Cc}\t\n]/u.test(plain) ? undefined : { text: plain, isCrlf };
  } catch {
    return undefined;
  }
}

/** @param {Api.Key[] | null} keys @param {string} json The same keys, as the agent has sent them. @returns {Version} */
function versionOf(keys, json) {
  if (!keys?.length) return MISSING;
  // Flags have 64 bits, which a JavaScript number would round.
  const flags = /[{,]\s*"Flags":\s*(\d+)/.exec(json)?.[1] ?? "0";
  return { value: fromBase64(keys[0].Value ?? ""), flags, index: keys[0].ModifyIndex, session: keys[0].Session };
}

/** The field of a value, as text or in base64. */
class ValueField {
  #area = h("textarea", { name: "value", rows: 14, spellcheck: "false", autocapitalize: "off", "aria-label": "Value" });
  #format = select("format", [["text", "Text"], ["base64", "Base64"]]);
  #hint = h("span.note", { role: "status" });
  #isBase64 = false;
  #isCrlf = false;

  /** @param {Page} page */
  constructor(page) {
    const file = h("input", { type: "file", hidden: true });
    file.onchange = async () => {
      const chosen = file.files?.[0];
      if (chosen && chosen.size > FILE_BYTES_MAX) patch(this.#hint, `The file is larger than ${size(FILE_BYTES_MAX)}.`);
      else if (chosen) {
        this.set(new Uint8Array(await chosen.arrayBuffer()));
        page.isDirty = true;
      }
      file.value = "";
    };
    this.#format.ariaLabel = "Format";
    this.#format.oninput = (event) => {
      event.stopPropagation();
      this.#reporting(() => this.set(this.get(), this.#format.value === "base64"));
    };
    this.element = h("div.field",
      h("div.row", h("b", "Value"), this.#hint, h("div.actions", this.#format, file,
        button("Upload", () => file.click()), button("Download", () => this.#reporting(() => download(this.get()))))),
      this.#area);
  }

  /** @param {() => void} action */
  #reporting(action) {
    try {
      action();
    } catch (error) {
      this.#format.value = "base64";
      patch(this.#hint, /** @type {Error} */ (error).message);
    }
  }

  /** @param {Uint8Array} value */
  set(value, prefersBase64 = false) {
    const readable = asText(value);
    [this.#isBase64, this.#isCrlf] = [prefersBase64 || !readable, readable?.isCrlf ?? false];
    this.#area.value = readable && !this.#isBase64 ? readable.text : toBase64(value);
    this.#format.value = this.#isBase64 ? "base64" : "text";
    patch(this.#hint, !readable && "Binary, so it is shown in base64");
  }

  get() {
    const text = this.#area.value;
    if (!this.#isBase64) return new TextEncoder().encode(this.#isCrlf ? text.replaceAll("\n", "\r\n") : text);
    try {
      return fromBase64(text);
    } catch {
      throw new Error("The value is not valid base64.");
    }
  }
}

/** Largest file that is loaded into the field. Agents accept 512 KiB by default. */
const FILE_BYTES_MAX = 8 << 20;

/** @param {Uint8Array} value */
function download(value) {
  const address = URL.createObjectURL(new Blob([new Uint8Array(value)], { type: "application/octet-stream" }));
  h("a", { href: address, download: here.parts.at(-2) || "value" }).click();
  setTimeout(() => URL.revokeObjectURL(address), 10_000);
}

/** Writes a key if it is still at this version. @param {string} key @param {Version} base @param {Uint8Array} body */
async function checkAndSet(key, { index, flags }, body) {
  return (await request("PUT", `kv/${segment(key)}`, { params: { cas: String(index), flags }, body })).data === true;
}

/** @param {Page} page */
export default function open(page) {
  if (here.parts.at(-1) === "create") create(page, folderOf(here.parts.slice(0, -1)));
  else edit(page, here.parts.slice(0, -1).join("/"));
}

/** @param {Page} page @param {string} folder */
function create(page, folder) {
  const [name, value] = [input("key", folder, { required: true }), new ValueField(page)];
  const save = async () => {
    const key = name.value;
    if (key.startsWith("/")) throw new Error("A key cannot begin with a slash.");
    if (!await checkAndSet(key, MISSING, value.get())) throw new Error("This key exists already. Nothing was written.");
    finish(page, "The key is created.", key.endsWith("/") ? keyHref(key) : keyHref(key, "edit"));
  };
  const fields = [field("Key", name, "Slashes separate folders."), value.element];
  page.element.append(heading("New key", { trail: trailTo(folder) }), h("section.narrow",
    form({ page, fields, save, submit: "Create", buttons: h("a.button", { href: keyHref(folder) }, "Cancel") })));
  name.focus();
  name.setSelectionRange(folder.length, folder.length);
}

/** @param {Page} page @param {string} key */
function edit(page, key) {
  const [path, folder] = [`kv/${segment(key)}`, parentOf(key)];
  /** @type {import("../live.js").Feed<Api.Key[] | null>} */
  const feed = page.follow(path, { accept: [404] });
  const value = new ValueField(page);
  /** The version that the editor started from, and the newest version that is known. @type {Version | undefined} */
  let base, /** @type {Version | undefined} */ newest;
  /** @type {Api.Key[] | null | undefined} */
  let followed;
  let isSaving = false;

  /** @param {Version} version */
  const adopt = (version) => {
    [base, page.isDirty] = [version, false];
    value.set(version.value);
  };
  const readNewest = async () => {
    const { data, text } = await request("GET", path, { accept: [404] });
    return (newest = versionOf(data, text));
  };
  /** @param {Version | undefined} over */
  const write = async (over = MISSING) => {
    const body = value.get();
    isSaving = true;
    try {
      const isWritten = await checkAndSet(key, over, body);
      // If the user has typed on meanwhile, or another writer was quicker than this read, the editor keeps its text.
      const stored = await readNewest();
      if (!isWritten) page.isDirty = true;
      else if (toBase64(stored.value) === toBase64(body)) [base, page.isDirty] = [stored, toBase64(value.get()) !== toBase64(body)];
      if (isWritten) announce("The key is saved.");
      else if (stored.index === over.index) throw new Error("The key was not written. Try again.");
    } finally {
      isSaving = false;
      page.draw();
    }
  };
  const remove = async () => {
    const { data } = await request("DELETE", path, { params: { cas: String(base?.index ?? 0) } });
    if (data !== true) throw new Error("The key has changed since you opened it, so it was not deleted.");
    finish(page, "The key is deleted.", keyHref(folder));
  };
  const [top, conflict] = [h("div.stack"), h("div.outcome")];
  const editor = h("section.narrow", form({
    page,
    fields: [conflict, value.element],
    submit: "Save",
    save: () => write(base),
    buttons: deleteButton("key", [h("b", named(key)), " will be deleted. This cannot be undone."], "key:write", remove),
  }));
  page.element.append(top, editor);

  page.draw = () => {
    if (feed.data !== undefined && feed.data !== followed) {
      const seen = versionOf((followed = feed.data), feed.text);
      // A stale response must not replace a newer version that a write has read.
      if (seen.index === 0 || seen.index >= (newest?.index ?? 0)) newest = seen;
    }
    if (isSaving) return;
    if (newest && newest.index !== base?.index && !page.isDirty) adopt(newest);
    editor.hidden = !page.isDirty && (feed.data === undefined || !base?.index);
    const about = base && !editor.hidden
      && [size(base.value.length), `index ${base.index}`, ...(base.flags === "0" ? [] : [`flags ${base.flags}`])].join(" · ");
    patch(top,
      heading(key.slice(folder.length), { trail: trailTo(folder), beside: h("span.note", about) }),
      editor.hidden && (feed.data === undefined ? pending(feed, "key:read")
        : blank("No such key", "It was deleted, or it never existed.", h("a.button", { href: keyHref(folder, "create") }, "New key"))),
      !editor.hidden && newest?.session && h("div.narrow",
        notice("warning", "Session ", h("code", newest.session), " holds a lock on this key. A write ignores the lock.")));
    const theirs = newest;
    if (!theirs || theirs.index === base?.index) return patch(conflict);
    const resolve = (/** @type {() => void} */ action) => () => {
      action();
      page.draw();
    };
    const overwrite = () => {
      base = theirs;
      editor.querySelector("form")?.requestSubmit();
    };
    return patch(conflict, notice("warning",
      h("b", `Conflict: someone else has ${theirs.index ? "changed" : "deleted"} this key. `),
      "Your changes are not saved.", theirs.index > 0 && [" The stored value is now:",
        h("pre.output", asText(theirs.value)?.text ?? `base64: ${toBase64(theirs.value)}`)],
      h("div.row", button("Discard my changes", resolve(() => adopt(theirs))), button("Overwrite", resolve(overwrite), "danger"))));
  };
}
