// Which intention decides a connection.
//
// Servers look up the intentions of a destination in any letter case, and proxies enforce what they find. The routes that
// check a connection and that draw the map compare the destination exactly, so they miss an intention for `Pay` when
// they are asked about `pay`.
import { ApiError } from "../api.js";

/** @param {string} a @param {string} b */
export const isSameDestination = (a, b) => a.toLowerCase() === b.toLowerCase();

/**
 * Returns the intention that proxies enforce for a caller in this cluster.
 * @param {Maybe<Api.Intention[]>} intentions By precedence. @param {Api.Pair} pair
 */
export const decidingRule = (intentions, { source, destination }) => intentions?.find((it) => !it.SourcePeer
  && (it.SourceName === "*" || it.SourceName === source)
  && (it.DestinationName === "*" || isSameDestination(it.DestinationName, destination)));

/** @param {Api.Intention} rule @param {string} destination */
export const isRespelled = (rule, destination) => rule.DestinationName !== "*" && rule.DestinationName !== destination;

/**
 * Reads the intentions that apply to a service, by precedence.
 * @param {FeedReader} read @param {"source" | "destination"} by @param {string} name
 * @returns {Promise<Api.Intention[] | null>} Null without the permission `intention:read`.
 */
export async function readMatches(read, by, name) {
  try {
    /** @type {Record<string, Maybe<Api.Intention[]>>} */
    const matches = await read("connect/intentions/match", { params: { by, name } });
    return Object.values(matches)[0] ?? [];
  } catch (error) {
    if (error instanceof ApiError && error.status === 403) return null;
    throw error;
  }
}
