// Requests to the HTTP API, with the user's token. The token travels only in a header.
import { agent, here } from "./address.js";

const TOKEN_KEY = `proconsul token ${agent.contentPath}`;

/** Returns the storage of the tab and of the device. A browser may deny both. */
function storages() {
  try {
    return [sessionStorage, localStorage];
  } catch {
    return [];
  }
}

const storedToken = () => storages().map((storage) => storage.getItem(TOKEN_KEY)).find(Boolean) ?? "";

let token = storedToken();

export const hasToken = () => token !== "";

/** Sets the token for this tab, or with `isRemembered` for this device. @param {string} secret Empty logs out. */
export function setToken(secret, isRemembered = false) {
  token = secret;
  for (const [at, storage] of storages().entries()) {
    if (secret && at === Number(isRemembered)) storage.setItem(TOKEN_KEY, secret);
    else storage.removeItem(TOKEN_KEY);
  }
}

/** Takes over a change that another tab has made to the device's token. Returns true if there was one. */
export function reloadToken() {
  const former = token;
  if (storages().length) token = storedToken();
  return token !== former;
}

/** Forgets the token of this tab, but not the device's token, which may be newer. */
export function forgetTabToken() {
  storages()[0]?.removeItem(TOKEN_KEY);
  token = storedToken();
}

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
export async function request(method, path, { params, body, accept, signal, token: secret = token } = {}) {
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
  if (!response.ok && !accept?.includes(status)) throw new ApiError(status, text);
  try {
    return { data: JSON.parse(status === 404 || text === "" ? "null" : text), text, headers };
  } catch {
    throw new ApiError(response.ok ? 502 : status, response.ok ? "The response is not the HTTP API's JSON." : text);
  }
}

/** Reads once. @template T @param {string} path @param {RequestOptions} [options] @returns {Promise<T>} */
export const get = async (path, options) => /** @type {T} */ ((await request("GET", path, options)).data);
