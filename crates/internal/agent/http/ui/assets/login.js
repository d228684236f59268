// The dialog that asks for a token.
import { ApiError, get } from "./api.js";
import { checkbox, dialog, field, input } from "./forms.js";
import { logIn } from "./token.js";

/** @param {() => void} onLogin */
export function askForToken(onLogin) {
  const secret = input("token", "", { type: "password", required: true, maxlength: 1024 });
  const remember = checkbox("Stay logged in on this device", { name: "remember" });
  const save = async () => {
    const token = secret.value.trim();
    const unknown = new Error("This datacenter knows no token with this secret.");
    if (!/^[ -~]+$/.test(token)) throw unknown;
    /** @type {Api.AclRecord} */
    const own = await get("acl/token/self", { token, params: { stale: true } }).catch((/** @type {ApiError} */ error) => {
      throw error instanceof ApiError && error.status === 403 ? unknown : error;
    });
    logIn(token, own.AccessorID ?? "", Boolean(remember.querySelector("input")?.checked));
    onLogin();
  };
  const hint = "The SecretID of an ACL token. The UI can do only what this token permits.";
  dialog("Log in", { fields: [field("Token", secret, hint), remember], submit: "Log in", save });
}
