// Requests to the HTTP API, with the user's token. The token travels only in a header.
import { here } from "./address.js";
import { currentToken } from "./token.js";

const UNPRINTABLE = "The agent rejects names with unprintable characters in a path. "
  + "To allow them, set disable_http_unprintable_char_filter in its configuration.";

/** A request that failed. Status 0 means that no response arrived. */
export class ApiError extends Error {
  /** @param {number} status @param {string} text */
  constructor(status, text) {
    super(text.trim() || `The agent responded with status ${status}.`);
    this.status = status;
    this.isUnknownToken = status === 403 && text.includes("ACL not found");
    /** The same request may succeed later. */
    this.isTemporary = status === 0 || status === 429 || status >= 500;
  }
}

/** Escapes a name for the path of a request. @param {string} name */
export function segment(name) {
  // A browser resolves these two, however they are escaped, and the request would reach another route.
  if (name === "." || name === "..") throw new ApiError(400, `A browser cannot request the name "${name}".`);
  return encodeURIComponent(name);
}

/**
 * Sends a request.
 * @template T @param {string} method @param {string} path Below `/v1/`. @param {RequestOptions} [options]
 * @returns {Promise<{data: T, text: string, headers: Headers}>}
 * @throws {ApiError}
 */
export async function request(method, path, { params, body, accept, signal, token: secret = currentToken() } = {}) {
  const query = new URLSearchParams();
  /** @type {QueryParams} */
  const all = { dc: here.dc, ...params };
  for (const [name, value] of Object.entries(all)) {
    if (value) query.set(name, value === true ? "" : String(value));
  }
  let response, text;
  try {
    response = await fetch(`/v1/${path}?${query}`, {
      method,
      signal,
      headers: secret ? { "X-Consul-Token": secret } : {},
      body: body instanceof Uint8Array ? new Uint8Array(body) : JSON.stringify(body),
      // The agent redirects a path that it has cleaned, which would be the path of another key.
      redirect: "error",
      cache: "no-store",
    });
    text = await response.text();
  } catch {
    throw new ApiError(0, `The agent cannot be reached.${method === "GET" ? "" : " The change may have been made; it is safe to repeat."}`);
  }
  const { status, headers } = response;
  // The agent rejects such a path without a text.
  if (status === 400 && text === "" && /[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/u.test(decodeURIComponent(path))) text = UNPRINTABLE;
  if (!response.ok && !accept?.includes(status)) throw new ApiError(status, text);
  try {
    return { data: JSON.parse(status === 404 || text === "" ? "null" : text), text, headers };
  } catch {
    throw new ApiError(response.ok ? 502 : status, response.ok ? "The response is not the HTTP API's JSON." : text);
  }
}

/** Reads once. @template T @param {string} path @param {RequestOptions} [options] @returns {Promise<T>} */
export const get = async (path, options) => /** @type {T} */ ((await request("GET", path, options)).data);
