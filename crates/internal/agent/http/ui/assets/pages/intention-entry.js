// Writes one intention into its destination's `service-intentions` config entry, and leaves the other sources as they are.
//
// The entry is written with check-and-set, because the routes under `/v1/connect/intentions` know neither peers nor
// conflicts. But a write of the entry erases the IDs and the metadata of intentions that `POST /v1/connect/intentions` has
// created, so an entry with such legacy intentions is changed through the legacy routes.
import { here } from "../address.js";
import { get, request, segment } from "../api.js";
import { canonical } from "../writes.js";
import { isSameDestination } from "./intention-rules.js";

const KIND = "service-intentions";

/** @param {string} destination */
export const pathOf = (destination) => `config/${KIND}/${segment(destination)}`;

/** @param {Maybe<Api.IntentionsEntry>} entry @param {Api.Source} source */
export const findSource = (entry, { Name, Peer = "" }) => entry?.Sources?.find((it) => it.Name === Name && (it.Peer ?? "") === Peer);

/** Returns the fields that users write, for comparisons. @param {Api.Source | undefined} source */
export const contentOf = (source) => source && canonical([source.Action, source.Permissions, source.Description]);

/**
 * Creates (without `before`), replaces or deletes (without `after`) one source of a destination.
 * @param {import("../writes.js").Writer<Api.IntentionsEntry>} writer @param {string} destination
 * @param {Api.Source | undefined} before @param {Api.Source | undefined} after
 * @returns {Promise<string>} The name of the entry, whose letter case may differ from the destination's.
 */
export async function replaceSource(writer, destination, before, after) {
  const own = /** @type {Api.Source} */ (before ?? after);
  const written = await writer.apply({
    read: async () => await get(pathOf(destination), { accept: [404] }) ?? { Kind: KIND, Name: destination, Sources: [], ModifyIndex: 0 },
    conflict: (entry) => {
      const stored = findSource(entry, own);
      if (contentOf(stored) === contentOf(before) || !(stored || after)) return false;
      return before ? "Conflict: someone else has changed or deleted this intention. Reload the page to see it."
        : "An intention with this source and destination exists already.";
    },
    isDone: (entry) => isSameDestination(entry.Name, destination) && contentOf(findSource(entry, own)) === contentOf(after),
    write: (entry) => (entry.Sources.some((it) => it.LegacyID) ? writeLegacy : writeEntry)(entry, findSource(entry, own), after),
  });
  return written.Name;
}

/** @param {Api.IntentionsEntry} entry @param {Api.Source | undefined} stored @param {Api.Source | undefined} after */
function writeLegacy(entry, stored, after) {
  const path = stored ? `connect/intentions/${stored.LegacyID}` : "connect/intentions";
  if (!after) return request("DELETE", path);
  if (after.Peer || after.Permissions) {
    throw new Error("The intentions of this destination have IDs, and such legacy intentions allow neither HTTP rules nor peers. "
      + "Nothing was written. To give up their IDs and Meta, replace them with proconsul config write.");
  }
  const { Name: SourceName, Action, Description } = after;
  const body = { SourceName, DestinationName: entry.Name, Action, Description, Meta: stored?.LegacyMeta };
  return request(stored ? "PUT" : "POST", path, { body });
}

/** @param {Api.IntentionsEntry} entry @param {Api.Source | undefined} stored @param {Api.Source | undefined} after */
async function writeEntry(entry, stored, after) {
  const Sources = (stored ? entry.Sources.map((it) => (it === stored ? after : it)) : [...entry.Sources, after]).filter(Boolean);
  const [path, dc] = [pathOf(entry.Name), here.dc];
  /** @param {number} index */
  const checkAndSet = async (index) => {
    const params = { dc, cas: String(index) };
    const { data } = Sources.length
      ? await request("PUT", "config", { params, body: { ...entry, Sources, Hash: undefined } })
      : await request("DELETE", path, { params });
    return data === true;
  };
  if (await checkAndSet(entry.ModifyIndex)) return;

  // A secondary datacenter forwards the write to the primary, whose copy of the entry has another index. No route tells
  // every caller which datacenter is the primary, so this tries the index of each copy that has the same content.
  const withoutIndexes = (/** @type {object} */ it) => canonical({ ...it, Hash: 0, CreateIndex: 0, ModifyIndex: 0 });
  /** @type {string[]} */
  const datacenters = await get("catalog/datacenters", { params: { dc: undefined } });
  for (const other of datacenters.filter((it) => it !== dc)) {
    /** @type {Api.IntentionsEntry | null} */
    const copy = await get(path, { params: { dc: other } }).catch(() => null);
    if (copy && withoutIndexes(copy) === withoutIndexes(entry) && await checkAndSet(copy.ModifyIndex)) return;
  }
  throw new Error("Conflict: the intentions of this destination have just changed, or are not replicated yet. Try again.");
}
