// The user's token, which the browser stores for one tab or for the whole device.
//
// Each tab may have its own copy of a token, and a page that is in the history receives no events. So the device counts
// the logouts of each token, by its accessor ID, and a login is valid only while that count is the one it began with.
import { agent } from "./address.js";

/** @typedef {{secret: string, accessor: string, logouts: string}} Login */

const LOGIN_KEY = `proconsul token ${agent.contentPath}`;

/** @type {Login} */
const NO_LOGIN = { secret: "", accessor: "", logouts: "0" };

/** Returns the storage of the tab and of the device. A browser may deny both. @returns {(Storage | undefined)[]} */
function storages() {
  try {
    return [sessionStorage, localStorage];
  } catch {
    return [];
  }
}

const [tab, device] = storages();

/** @param {string} accessor */
const logoutsKey = (accessor) => `proconsul logouts ${agent.contentPath} ${accessor}`;

/** @param {string} accessor */
const logoutsOf = (accessor) => device?.getItem(logoutsKey(accessor)) ?? "0";

/** @param {Login} it */
const isLoggedOut = (it) => it.logouts !== logoutsOf(it.accessor);

/** Returns the login in a storage, and removes it if it is logged out. @param {Storage | undefined} storage */
function loginIn(storage) {
  const [secret, accessor = "", logouts = "0"] = storage?.getItem(LOGIN_KEY)?.split("\n") ?? [];
  if (!secret) return undefined;
  if (!isLoggedOut({ secret, accessor, logouts })) return { secret, accessor, logouts };
  storage?.removeItem(LOGIN_KEY);
  return undefined;
}

const storedLogin = () => loginIn(tab) ?? loginIn(device) ?? NO_LOGIN;

let login = storedLogin();

export const currentToken = () => login.secret;

export const hasToken = () => login.secret !== "";

/** The agent does not report to such a caller that ACLs have removed results. */
export const isAnonymous = () => login.secret === "" || login.secret === "anonymous";

/**
 * Logs in for this tab, which leaves the other tabs as they are, or with `isRemembered` for this device.
 * @param {string} secret @param {string} accessor @param {boolean} isRemembered
 */
export function logIn(secret, accessor, isRemembered) {
  login = { secret, accessor, logouts: logoutsOf(accessor) };
  tab?.removeItem(LOGIN_KEY);
  (isRemembered ? device : tab)?.setItem(LOGIN_KEY, [secret, accessor, login.logouts].join("\n"));
}

/** Logs out this tab's token in all tabs. The device's token is logged out too, because this tab would fall back to it. */
export function logOut() {
  const accessors = [login, loginIn(device) ?? login].map((it) => it.accessor);
  for (const storage of [tab, device]) storage?.removeItem(LOGIN_KEY);
  for (const accessor of accessors) device?.setItem(logoutsKey(accessor), String(Number(logoutsOf(accessor)) + 1));
  login = NO_LOGIN;
}

/** Takes over what other tabs have done, and returns what has happened to this tab's token. */
export function reloadToken() {
  const former = login;
  if (device) login = storedLogin();
  if (former.secret && (!login.secret || isLoggedOut(former))) return "logged out";
  return login.secret === former.secret ? undefined : "replaced";
}
