// Form fields, the steps of saving, and dialogs.
import { go } from "./address.js";
import { h, patch } from "./dom.js";
import { explain, notice } from "./widgets.js";

/** @param {string} name @param {Maybe<string>} value @param {Attributes} [more] */
export const input = (name, value, more) =>
  h("input", { name, value: value ?? "", autocapitalize: "off", spellcheck: "false", ...more });

/** A field for a description, which may have several lines. @param {Maybe<string>} text */
export function descriptionArea(text) {
  const area = h("textarea.prose", { name: "description", rows: Math.min(text?.split("\n").length ?? 1, 8) });
  area.value = text ?? "";
  return area;
}

/** @param {string} name @param {[value: string, label: string][]} options @param {string} [chosen] */
export const select = (name, options, chosen) =>
  h("select", { name }, options.map(([value, label]) => h("option", { value, selected: value === chosen }, label)));

/** @param {string} label @param {HTMLElement} control @param {Child} [hint] */
export const field = (label, control, hint) => h("label.field", h("span", label), control, hint && h("span.note", hint));

/** @param {Child} label @param {Attributes} attributes */
export const checkbox = (label, attributes) => h("label.choice", h("input", { type: "checkbox", ...attributes }), label);

/** @param {string} label @param {() => unknown} onclick */
export const button = (label, onclick, classes = "") => h("button", { type: "button", class: classes, onclick }, label);

/** Splits a list that the user has typed. @param {string} text */
export const splitList = (text) => text.split(",").map((item) => item.trim()).filter(Boolean);

/**
 * Makes a form that runs `save` when it is submitted, and shows why that failed.
 * @param {object} spec
 * @param {Child} spec.fields @param {string} spec.submit @param {() => Promise<unknown>} spec.save
 * @param {Child} [spec.buttons] @param {string} [spec.needs] The permission that saving needs.
 * @param {Page} [spec.page] Is marked as dirty by every input.
 * @param {HTMLElement} [spec.outcome] Shows the failure.
 */
export function form({ fields, submit, save, buttons, needs, page, outcome = h("div.outcome") }) {
  const submitter = h("button.solid", { type: "submit" }, submit);
  let isBusy = false;
  /** @param {Event} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    if (isBusy) return;
    submitter.ariaBusy = String((isBusy = true));
    patch(outcome);
    try {
      await save();
    } catch (error) {
      patch(outcome, notice("critical", explain(error, needs)));
    }
    submitter.ariaBusy = String((isBusy = false));
  };
  const oninput = () => page && (page.isDirty = true);
  return h("form", { onsubmit, oninput }, fields, outcome, h("div.buttons", buttons, submitter));
}

/**
 * Opens a modal form, which closes when `save` has succeeded.
 * @param {string} title @param {Parameters<typeof form>[0]} spec
 */
export function dialog(title, spec) {
  const save = () => spec.save().then(() => modal.close());
  const content = form({ ...spec, save, buttons: button("Cancel", () => modal.close()) });
  /** @type {HTMLDialogElement} */
  const modal = h("dialog", { "aria-label": title, onclose: () => modal.remove() }, h("h2", title), content);
  document.body.append(modal);
  modal.showModal();
  return modal;
}

/**
 * Makes a button that deletes something after a confirmation. The page goes on following changes behind the dialog, so
 * `remove` gets the version that `shown` has returned at the click.
 * @template V @param {string} noun @param {Child} warning @param {string} needs
 * @param {(version: V | undefined) => Promise<unknown>} remove @param {() => V} [shown]
 */
export const deleteButton = (noun, warning, needs, remove, shown) => button(`Delete ${noun}`, () => {
  const version = shown?.();
  const modal = dialog(`Delete this ${noun}?`, { fields: h("p.theirs", warning), submit: "Delete", needs, save: () => remove(version) });
  modal.querySelector(".solid")?.classList.add("danger");
}, "danger");

/** Confirms a change for a few seconds. @param {string} text */
export function announce(text) {
  const toast = h("p.toast.theirs", text);
  document.getElementById("toasts")?.replaceChildren(toast);
  setTimeout(() => toast.remove(), 4000);
}

/** Confirms a change, and leaves its form. @param {Page} page @param {string} text @param {string} next */
export function finish(page, text, next) {
  page.isDirty = false;
  announce(text);
  if (!page.signal.aborted) go(next);
}
