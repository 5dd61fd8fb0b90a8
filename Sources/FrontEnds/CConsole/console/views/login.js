// The pages that are shown without a session.

import { post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { sessionKey, setSessionKey } from "../lib/session.js";
import { problem } from "../ui/widgets.js";

/** @type {(credential: {code: string} | {token: string}) => Promise<void>} Starts a session. */
export async function logIn(credential) {
  setSessionKey((await post("session", credential)).key);
}

function panel(title, ...content) {
  return h("main.login", h("div.card.stack",
    h("div.title", h("img", { src: "/console/icon.svg", alt: "" }), h("h1", title)), content));
}

/** @type {(error?: Error) => HTMLElement} */
export function loginPage(error) {
  const outcome = h("div.region", { role: "alert" }, error && problem(error));
  const token = h("input", { id: "token", type: "password", required: true, autocomplete: "off" });
  async function onsubmit(event) {
    event.preventDefault();
    try {
      await logIn({ token: token.value.trim() });
      location.reload();
    } catch (failure) {
      outcome.replaceChildren(problem(failure));
    }
  }
  return panel("Log in to Covey",
    outcome,
    sessionKey() && h("p", h("a", { href: "/" }, "Continue with your current session")),
    h("p", "Run this command and open the URL that it prints. Each URL works once."),
    h("code.command", "covey ui"),
    h("form.stack", { onsubmit },
      h("div.field", h("label", { for: "token" }, "Or paste an API token"), token),
      h("button.primary", { type: "submit" }, "Log in")));
}

/** @type {(error: Error) => HTMLElement} Shown if the user's identity or permissions cannot be loaded. */
export function startupFailure(error) {
  return panel("Covey", problem(error), h("p", h("a", { href: "/" }, "Try again")));
}
