// Modal dialogs: forms, confirmations and messages.

import { path, remove, tenantOf } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { toast } from "./toast.js";
import { problem } from "./widgets.js";

/**
 * @typedef {object} Field
 * @property {string} name The key of its value. An empty field has the value undefined.
 * @property {string} label
 * @property {"text" | "password" | "number" | "checkbox" | "lines" | "file"} [type]
 * @property {(string | [string, string])[]} [options] Makes it a selection of values, or of values with labels.
 * @property {Promise<string[]>} [suggestions]
 * @property {string | number | boolean} [value]
 * @property {string} [placeholder]
 * @property {string} [hint]
 * @property {number} [min]
 * @property {boolean} [required]
 * @property {boolean} [isHalf] Shares its row with another field.
 * @property {boolean} [isAdvanced] Is shown under "More options".
 * @property {(text: string) => any} [parse] Throws an error that says what to write instead.
 */

let lastID = 0;

function control(field, attributes) {
  if (field.options) {
    return h("select", attributes, field.options.map((option) => {
      const [value, label = value] = [option].flat();
      return h("option", { value, selected: value === field.value }, label);
    }));
  }
  if (field.type === "checkbox") return h("input", { ...attributes, type: "checkbox", checked: field.value });
  if (field.type === "file") return h("input", { ...attributes, type: "file", multiple: true });
  const typed = { ...attributes, placeholder: field.placeholder, spellcheck: "false", autocapitalize: "off" };
  if (field.type === "lines") return h("textarea", { ...typed, rows: 2 }, field.value);
  return h("input", { ...typed, type: field.type ?? "text", value: field.value, min: field.min, autocomplete: "off" });
}

function fieldRow(field) {
  const id = `field-${++lastID}`;
  const input = control(field, {
    id,
    name: field.name,
    required: field.required,
    list: field.suggestions && `${id}-list`,
    "aria-describedby": field.hint && `${id}-hint`,
    oninput: () => input.setCustomValidity(""),
  });
  const suggestions = field.suggestions && h("datalist", { id: `${id}-list` });
  field.suggestions?.then(
    (values) => suggestions.append(...values.map((value) => h("option", { value }))),
    () => {}, // The field works without suggestions.
  );
  const label = h("label", { for: id }, field.label);
  return h("div.field", { class: field.isHalf ? "half" : field.type === "checkbox" && "check" },
    field.type === "checkbox" ? [input, label] : [label, input],
    suggestions,
    field.hint && h("small", { id: `${id}-hint` }, field.hint));
}

function fieldValue(field, input) {
  if (field.type === "checkbox") return input.checked;
  if (field.type === "file") return [...input.files];
  const text = field.type === "password" ? input.value : input.value.trim();
  if (text === "" && field.required) input.setCustomValidity("Fill in this field.");
  if (text === "") return undefined;
  if (field.type === "number") return Number(text);
  try {
    return field.parse ? field.parse(text) : text;
  } catch (error) {
    input.setCustomValidity(error.message);
    input.closest("details")?.setAttribute("open", "");
    return undefined;
  }
}

function open(title, content) {
  const id = `dialog-${++lastID}`;
  const dialog = h("dialog", { "aria-labelledby": id, onclose: () => dialog.remove() },
    h("h2", { id }, title), content);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Asks for values, or only for confirmation, and stays open with the error if they are refused.
 * @param {object} options
 * @param {string} options.title
 * @param {import("../lib/dom.js").Content} [options.text]
 * @param {(Field | false)[]} [options.fields]
 * @param {string} options.submit The label of the button.
 * @param {boolean} [options.isDestructive]
 * @param {string} [options.busyText] Explains a long wait.
 * @param {boolean} [options.omitsUnchanged] Passes only the values of the fields that the user has changed.
 * @param {(values: Record<string, any>) => Promise<Node>} [options.review] Shows what `run` would do, as a first step.
 * @param {(values: Record<string, any>) => unknown} options.run
 * @returns {Promise<void>} Resolves when the dialog has closed and `run` has finished; rejects if it failed by then.
 */
export function ask({ title, text, fields = [], submit, isDestructive, busyText, omitsUnchanged, review, run }) {
  const shown = fields.filter(Boolean);
  const advanced = shown.filter((field) => field.isAdvanced);
  const outcome = h("div", { role: "alert" });
  const confirm = h(isDestructive ? "button.primary.danger" : "button.primary", { type: "submit" }, submit);
  // Enter must not destroy anything by accident.
  const cancel = h("button", { type: "button", autofocus: isDestructive, onclick: () => dialog.close() }, "Cancel");
  const form = h("form",
    text && h("p", text),
    h("div.fields", shown.filter((field) => !field.isAdvanced).map(fieldRow)),
    advanced.length > 0 && h("details", h("summary", "More options"), h("div.fields", advanced.map(fieldRow))),
    outcome,
    h("div.buttons", cancel, confirm));
  const dialog = open(title, form);

  const entered = ({ name, type }) => form.elements[name][type === "checkbox" ? "checked" : "value"];
  const initial = shown.map(entered);
  const formState = () => JSON.stringify(shown.map(entered));
  let reviewed;
  const needsReview = () => review && reviewed !== formState();
  const showStep = () => (confirm.textContent = needsReview() ? "Review" : submit);
  showStep();
  if (review) {
    form.oninput = () => {
      reviewed = undefined;
      outcome.replaceChildren();
      showStep();
    };
  }

  async function proceed(values) {
    if (!needsReview()) {
      await run(values);
      return dialog.close();
    }
    const state = formState();
    outcome.replaceChildren(await review(values));
    reviewed = state;
  }

  let running;
  form.onsubmit = async (event) => {
    event.preventDefault();
    const used = shown.filter((field, index) => !omitsUnchanged || entered(field) !== initial[index]);
    const values = Object.fromEntries(used.map((field) => [field.name, fieldValue(field, form.elements[field.name])]));
    if (running || !form.reportValidity()) return;
    confirm.setAttribute("aria-busy", "true");
    // Closing the dialog does not take the request back.
    cancel.textContent = "Close";
    outcome.replaceChildren(...(busyText ? [h("p.muted", busyText)] : []));
    try {
      running = proceed(values);
      await running;
    } catch (error) {
      outcome.replaceChildren(problem(error));
    }
    outcome.scrollIntoView({ block: "nearest" });
    showStep();
    running = undefined;
    confirm.removeAttribute("aria-busy");
    cancel.textContent = "Cancel";
  };
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(running)));
}

/** @type {(title: string, ...content: import("../lib/dom.js").Content[]) => HTMLDialogElement} Shows a message. */
export function tell(title, ...content) {
  const close = h("button", { type: "button", onclick: () => dialog.close() }, "Close");
  const dialog = open(title, h("div.stack", content, h("div.buttons", close)));
  return dialog;
}

/**
 * The action that deletes a resource after a confirmation.
 * @param {string} kind As in permissions and, with an `s`, in routes.
 * @param {string} consequence What is lost.
 * @param {{noun?: string, query?: object, done?: (item: any) => void}} [options]
 * @returns {import("./actions.js").Action}
 */
export function deleteAction(kind, consequence, { noun = kind, query, done } = {}) {
  // By ID, so that a resource that has taken the name meanwhile is safe.
  const removeItem = ({ metadata }) => remove(path`${kind}s/${metadata.id}`, tenantOf(metadata, query));
  return {
    label: "Delete",
    style: "danger",
    needs: [`${kind}:delete`],
    bulk: { run: removeItem, warning: `For each one: ${consequence}` },
    run: (item) => ask({
      title: `Delete ${noun} ${item.metadata.name}?`,
      text: consequence,
      submit: "Delete",
      isDestructive: true,
      async run() {
        await removeItem(item);
        toast(`Deleted ${noun} ${item.metadata.name}`);
        done?.(item);
      },
    }),
  };
}
