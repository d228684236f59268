// One folder of the key/value store.
import { here, keyHref, param, setParams } from "../address.js";
import { request, segment } from "../api.js";
import { h, patch } from "../dom.js";
import { checkbox, deleteButton, finish } from "../forms.js";
import { List } from "../list.js";
import { blank, command, compare, heading, hiddenByAcls, icon, link, named, pending } from "../widgets.js";
import { Writer } from "../writes.js";

/** Returns the folder of a key or of a folder. @param {string} name */
export const parentOf = (name) => name.slice(0, name.slice(0, -1).lastIndexOf("/") + 1);

/** The links to a folder and to the folders above it. @param {string} folder @returns {[string, string][]} */
export function trailTo(folder) {
  const names = folder.split("/").slice(0, -1);
  const below = names.map((name, at) => /** @type {[string, string]} */ (
    [name || "(empty)", keyHref(`${names.slice(0, at + 1).join("/")}/`)]));
  return [["Keys", keyHref("")], ...below];
}

/** Returns the folder that the segments of an address name. @param {string[]} parts */
export function folderOf(parts) {
  const path = parts.join("/");
  return path === "" || path.endsWith("/") ? path : `${path}/`;
}

/** @param {Page} page */
export default function open(page) {
  const folder = folderOf(here.parts.at(-1) === "" ? here.parts.slice(0, -1) : here.parts);
  const params = { keys: true, separator: param("subfolders") ? "" : "/" };
  const path = `kv/${segment(folder)}`;
  /** @type {Feed<string[] | null>} */
  const feed = page.follow(path, { params, accept: [404] });
  /** @param {Event} event */
  const onchange = (event) => {
    const { checked } = /** @type {HTMLInputElement} */ (event.target);
    params.separator = checked ? "" : "/";
    setParams({ subfolders: checked ? "yes" : "" });
    feed.start();
  };
  /** A key whose name is the folder's own is listed as a key. @param {string} name */
  const isFolder = (name) => name.endsWith("/") && name !== folder;
  /** @type {List<string>} */
  const list = new List(page, {
    noun: "entry",
    plural: "entries",
    key: (name) => name,
    text: (name) => name.slice(folder.length),
    tools: checkbox("Include subfolders", { name: "subfolders", checked: !params.separator, onchange }),
    columns: [["Name", "", (name) => (isFolder(name)
      ? [icon("folder"), link(keyHref(name), name.slice(folder.length))]
      : [icon("kv"), link(keyHref(name, "edit"), name.slice(folder.length) || "(the folder's own key)")])]],
  });
  // A folder has no check-and-set. Its index covers all keys below it, and reading it again leaves only a moment for a change.
  /** @param {number | undefined} shown */
  const remove = async (shown) => {
    await new Writer(page).apply({
      read: () => request("GET", path, { params, accept: [404] }),
      conflict: ({ data, headers }) => data !== null && Number(headers.get("X-Consul-Index")) !== shown
        && "Conflict: someone else has changed a key in this folder, so nothing was deleted. Cancel to see the folder as it is now.",
      isDone: ({ data }) => data === null,
      write: () => request("DELETE", path, { params: { recurse: true } }),
    }).catch((error) => {
      // The agent names only the folder, even if the token may write there and is denied a part of it.
      if (error.status !== 403 || error.isUnknownToken) throw error;
      throw new Error(`Deleting this folder needs key:write on every key that begins with "${folder}", but ACLs deny that for some `
        + "or all of them. Nothing was deleted. Delete single keys, or use a token without a stricter rule inside the folder.");
    });
    finish(page, "The folder is deleted.", keyHref(parentOf(folder)));
  };
  const top = h("div");
  page.element.append(top, list.element);

  page.draw = () => {
    const warning = ["Every key that begins with ", h("b", named(folder)), " will be deleted. This cannot be undone."];
    patch(top, heading(folder ? folder.slice(parentOf(folder).length) : "Keys", {
      trail: folder ? trailTo(parentOf(folder)) : [],
      actions: [
        folder && feed.data && deleteButton("folder", warning, "key:write", remove, () => feed.index),
        h("a.button.solid", { href: keyHref(folder, "create") }, "New key"),
      ],
    }));
    const names = feed.data?.slice().sort((a, b) => Number(isFolder(b)) - Number(isFolder(a)) || compare(a, b));
    list.show(names, () => feed.data === undefined ? pending(feed, "key:list")
      : hiddenByAcls(feed, "No key is visible", "key:read")
        ?? blank(folder ? "This folder is empty" : "No keys yet", "Choose New key, or write a key from a shell.",
          command("proconsul kv put app/greeting hello")),
    feed.isFiltered);
  };
}
