// The selected rows of a list, and the actions on all of them.

import { h } from "../lib/dom.js";
import { capitalize, plural } from "../lib/format.js";
import { Source, refresh } from "../lib/live.js";
import { createQueue } from "../lib/queue.js";
import { actionButtons, allowed } from "./actions.js";
import { ask } from "./dialog.js";
import { toast, toastError } from "./toast.js";
import { chips } from "./widgets.js";

const MOST_CAUSES = 3;

const enqueue = createQueue();

/** Its value is the set of the selected IDs. */
export class Selection extends Source {
  #failures = new Map();
  #progress;

  /**
   * @param {import("./actions.js").Action[]} actions Each has `bulk`.
   * @param {[string, string?]} noun
   * @param {(item: any) => string} nameOf
   */
  constructor(actions, noun, nameOf) {
    super(new Set());
    Object.assign(this, { actions, noun, nameOf });
  }

  #has = (item) => this.value.has(item.metadata.id);

  #select(items, isSelected) {
    for (const { metadata: { id } } of items) {
      if (isSelected) this.value.add(id);
      else this.value.delete(id);
      this.#failures.delete(id);
    }
    this.notify();
  }

  /** A checkbox that selects some rows. */
  checkbox(items, label = `Select ${this.nameOf(items[0])}`) {
    const onchange = (event) => this.#select(items, event.target.checked);
    return h("input.select", { type: "checkbox", "aria-label": label, checked: items.every(this.#has), onchange });
  }

  /** Why the last action failed for a row. */
  failure(item) {
    const error = this.#failures.get(item.metadata.id);
    return error && h("div.cell-error", { title: error.remedy }, capitalize(error.message));
  }

  async #runAll({ label, bulk }, items) {
    const causes = [];
    const progress = (this.#progress = { label, done: 0, total: items.length });
    this.#select(items, true);
    await Promise.all(items.map(async (item) => {
      try {
        await enqueue(() => bulk.run(item));
        this.value.delete(item.metadata.id);
      } catch (error) {
        this.#failures.set(item.metadata.id, error);
        causes.push(`${this.nameOf(item)}: ${error.message}`);
      }
      progress.done += 1;
      this.notify();
    }));
    this.#progress = undefined;
    const all = plural(items.length, ...this.noun);
    const message = `${label} failed for ${causes.length} of ${all}`;
    if (causes.length === 0) toast(`${label}: ${all}`);
    else toastError({ message, causes: causes.slice(0, MOST_CAUSES) });
    bulk.done?.();
    refresh();
  }

  #confirm(action, items) {
    return ask({
      title: `${action.label} ${plural(items.length, ...this.noun)}?`,
      text: [chips(items.map(this.nameOf)), h("br"), action.bulk.warning],
      submit: `${action.label} ${plural(items.length, ...this.noun)}`,
      isDestructive: true,
      // The list shows the progress, so the dialog does not wait.
      run: () => void this.#runAll(action, items),
    });
  }

  /** The actions for the selected ones of the rows that match the filter. A hidden row is never acted on. */
  bar(matching) {
    const frame = (...content) => h("section.selection", { key: "selection", "aria-label": "Selection" }, content);
    if (this.#progress) return frame(`${this.#progress.label}: ${this.#progress.done} of ${this.#progress.total}…`);
    const selected = matching.filter(this.#has);
    const buttons = this.actions.flatMap((action) => {
      const items = selected.filter((item) => allowed([action], item).length > 0);
      const run = () => (action.bulk.warning ? this.#confirm(action, items) : this.#runAll(action, items));
      const label = `${action.label} ${items.length}`;
      return items.length > 0 ? [{ label, style: action.style, needs: [], run }] : [];
    });
    const clear = { label: "Clear", needs: [], run: () => this.#select(selected, false) };
    return selected.length > 0 && frame(h("strong", `${selected.length} selected`), actionButtons([...buttons, clear]));
  }
}
