// The newest lines of a log, and the element that shows those that match a search.

import { h } from "../lib/dom.js";

const MOST_CHARACTERS = 400_000;
const MOST_LINES = 10_000;
/** A line of this length is not continued. */
const LONG_LINE = 20_000;
const MOST_MARKS_PER_LINE = 20;

function marked(text, pattern) {
  const parts = text.split(pattern);
  const rest = parts.splice(2 * MOST_MARKS_PER_LINE).join("");
  return [parts.map((part, index) => (index % 2 ? h("mark", part) : part)), rest];
}

export class LogLines {
  element = h("pre.log", { tabindex: 0, role: "log", "aria-label": "Output", "aria-live": "off" });
  /** @type {{stream: string, time?: string, text: string, isCurrent?: boolean, element?: HTMLElement}[]} */
  #lines = [];
  #dropped = [];
  #characters = 0;
  #pattern;
  #showsTimes = false;
  #isScheduled = false;

  /** @param {(shown: number, retained: number) => void} onRender */
  constructor(onRender) {
    this.onRender = onRender;
  }

  clear() {
    [this.#lines, this.#characters] = [[], 0];
    this.element.replaceChildren();
    this.#schedule();
  }

  append({ stream, time, text }) {
    for (const part of text.match(/[^\n]*\n|[^\n]+/g) ?? []) {
      const last = this.#lines.at(-1);
      const continues = last?.stream === stream && !last.text.endsWith("\n") && last.text.length < LONG_LINE;
      if (continues) Object.assign(last, { text: last.text + part, isCurrent: false });
      else this.#lines.push({ stream, time, text: part });
    }
    this.#characters += text.length;
    let kept = this.#lines.length;
    for (; kept > MOST_LINES || (kept > 1 && this.#characters > MOST_CHARACTERS); kept--) {
      const oldest = this.#lines.at(-kept);
      this.#characters -= oldest.text.length;
      if (oldest.element) this.#dropped.push(oldest.element);
    }
    this.#lines.splice(0, this.#lines.length - kept);
    this.#schedule();
  }

  /** Shows the lines that contain a text, in any case. */
  show(search, showsTimes) {
    this.#pattern = search && new RegExp(`(${search.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")})`, "i");
    this.#showsTimes = showsTimes;
    for (const line of this.#lines) line.isCurrent = false;
    this.#schedule();
  }

  // Once per frame, because a guest can write faster than the browser can lay text out.
  #schedule() {
    if (!this.#isScheduled) requestAnimationFrame(() => this.#render());
    this.#isScheduled = true;
  }

  #render() {
    const { element } = this;
    const isAtEnd = element.scrollHeight - element.scrollTop - element.clientHeight < 40;
    for (const dropped of this.#dropped.splice(0)) dropped.remove();
    // The lines that are not current are always the last ones.
    for (const line of this.#lines.filter(({ isCurrent }) => !isCurrent)) {
      line.element?.remove();
      line.isCurrent = true;
      if (this.#pattern && !this.#pattern.test(line.text)) continue;
      line.element = element.appendChild(h("div", { class: line.stream === "stderr" && "stderr" },
        this.#showsTimes && line.time && h("time", `${line.time} `),
        this.#pattern ? marked(line.text, this.#pattern) : line.text));
    }
    if (isAtEnd) element.scrollTop = element.scrollHeight;
    this.#isScheduled = false;
    this.onRender(element.childElementCount, this.#lines.length);
  }
}
