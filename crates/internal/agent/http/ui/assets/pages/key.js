// The editor of one key. Every write is a check-and-set against the version that the user has seen.
import { here, keyHref } from "../address.js";
import { request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { announce, button, deleteButton, field, finish, form, input, select } from "../forms.js";
import { bytes as size } from "../tables.js";
import { blank, heading, named, notice, pending } from "../widgets.js";
import { Writer, isRejection } from "../writes.js";
import { folderOf, parentOf, trailTo } from "./keys.js";

/** @typedef {{value: Uint8Array, flags: string, index: number, session?: string, json: string}} Version Index 0: there is no key. */

/** @type {Version} */
const MISSING = { value: new Uint8Array(), flags: "0", index: 0, json: "" };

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
  return { value: fromBase64(keys[0].Value ?? ""), flags, index: keys[0].ModifyIndex, session: keys[0].Session, json };
}

/** @param {Version} version @param {Uint8Array | undefined} bytes */
const hasValue = ({ index, value }, bytes) => index > 0 && value.length === bytes?.length && value.every((byte, at) => byte === bytes[at]);

/** Reads a key from the leader. @param {string} key */
async function readVersion(key) {
  const { data, text } = await request("GET", `kv/${segment(key)}`, { accept: [404] });
  return { key, ...versionOf(data, text) };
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

  /** @param {Version} version */
  shows(version) {
    try {
      return hasValue(version, this.get());
    } catch {
      return false;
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
  /** @type {Writer<Version & {key: string}>} */
  const writer = new Writer(page);
  const save = async () => {
    const [key, body, exists] = [name.value, value.get(), "This key exists already. Nothing was written."];
    if (key.startsWith("/")) throw new Error("A key cannot begin with a slash.");
    await writer.apply({
      // A refusal of the write names the permission that this form needs.
      read: () => readVersion(key).catch((error) => (error.status === 403 ? { key, ...MISSING } : Promise.reject(error))),
      conflict: (stored) => stored.index > 0 && exists,
      isDone: (stored) => stored.key === key && hasValue(stored, body),
      write: async (stored) => {
        if (!await checkAndSet(key, stored, body)) throw new Error(exists);
      },
    });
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
  /** @type {Feed<Api.Key[] | null>} */
  const feed = page.follow(path, { accept: [404] });
  const value = new ValueField(page);
  /** The version that the editor started from. */
  let base = MISSING;
  /** The value of the last write, until the feed shows it. Its reply may have been lost. @type {Uint8Array | undefined} */
  let sent;
  const [top, conflict, outcome] = [h("div.stack"), h("div.outcome"), h("div.outcome")];
  const newest = () => (feed.data === undefined ? undefined : versionOf(feed.data, feed.text));

  /** @param {Version} version */
  const adopt = (version) => {
    [base, sent, page.isDirty] = [version, undefined, false];
    value.set(version.value);
  };
  /** Continues from a version that this editor has written. What the user has typed since then stays. @param {Version} version */
  const acknowledge = (version) => {
    [base, sent, page.isDirty] = [version, undefined, !value.shows(version)];
    patch(outcome);
    announce("The key is saved.");
  };
  const save = async () => {
    if (sent) await feed.readNow({ stale: false }).then(page.draw);
    page.signal.throwIfAborted();
    const [over, body] = [base, (sent = value.get())];
    let failure;
    const isWritten = await checkAndSet(key, over, body).catch((error) => {
      failure = error;
      if (!isRejection(error)) return false;
      sent = undefined;
      throw error;
    });
    await feed.readNow({ stale: false }).catch(() => { /* The feed shows the outcome when the agent is back. */ });
    const stored = newest() ?? over;
    if (hasValue(stored, body)) acknowledge(stored);
    else if (isWritten) announce("The key is saved.");
    else if (stored.json === over.json) throw failure ?? new Error("The key was not written. Try again.");
    page.draw();
  };
  /** @param {Version | undefined} shown */
  const remove = async (shown) => {
    const changed = "Conflict: someone else has changed this key, so it was not deleted. Cancel to see it.";
    await new Writer(page).apply({
      read: () => readVersion(key),
      conflict: (stored) => stored.index > 0 && stored.json !== shown?.json && changed,
      isDone: (stored) => stored.index === 0,
      write: async ({ index }) => {
        if ((await request("DELETE", path, { params: { cas: String(index) } })).data !== true) throw new Error(changed);
      },
    });
    finish(page, "The key is deleted.", keyHref(folder));
  };
  const warning = [h("b", named(key)), " will be deleted. This cannot be undone."];
  const buttons = deleteButton("key", warning, "key:write", remove, () => base);
  const editor = h("section.narrow", form({ page, fields: [conflict, value.element], submit: "Save", save, outcome, buttons }));
  page.element.append(top, editor);

  page.draw = () => {
    // Versions are not ordered by their indexes: a restored snapshot brings back a lower one.
    const theirs = newest() ?? (page.isDirty ? base : MISSING);
    if (theirs.json !== base.json) {
      if (hasValue(theirs, sent)) acknowledge(theirs);
      else if (!page.isDirty) adopt(theirs);
    }
    editor.hidden = !page.isDirty && !base.index;
    const about = !editor.hidden
      && [size(base.value.length), `index ${base.index}`, ...(base.flags === "0" ? [] : [`flags ${base.flags}`])].join(" · ");
    patch(top,
      heading(key.slice(folder.length), { trail: trailTo(folder), beside: h("span.note", about) }),
      editor.hidden && (feed.data === undefined ? pending(feed, "key:read")
        : blank("No such key", "It was deleted, or it never existed.", h("a.button", { href: keyHref(folder, "create") }, "New key"))),
      !editor.hidden && theirs.session && h("div.narrow",
        notice("warning", "Session ", h("code", theirs.session), " holds a lock on this key. A write ignores the lock.")));
    if (theirs.json === base.json) return patch(conflict);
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
