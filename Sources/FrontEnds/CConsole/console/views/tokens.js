// The list of API tokens.

import { path, post, remove } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { parseDuration } from "../lib/format.js";
import { can, session } from "../lib/session.js";
import { names } from "../lib/stores.js";
import { ask, tell } from "../ui/dialog.js";
import { columns, listPage, pollList } from "../ui/page.js";
import { toast } from "../ui/toast.js";
import { badge, notice, time } from "../ui/widgets.js";

/** Without a tenant, the daemon uses all that the caller has rights in. */
const scope = () => (can("cluster:token:read") ? { tenant: undefined } : {});

function showSecret({ token, secret, notices = [] }) {
  const copy = async (event) => {
    await navigator.clipboard.writeText(secret);
    event.target.textContent = "Copied";
  };
  tell(`Token ${token.metadata.name}`,
    h("p", "Copy the token now. It is not shown again."),
    h("code.command.secret", secret),
    // Browsers offer the clipboard only on HTTPS and on loopback.
    navigator.clipboard && h("div", h("button", { type: "button", onclick: copy }, "Copy")),
    notices.map((text) => notice("plain", text)));
}

const create = {
  label: "Create token",
  style: "primary",
  needs: ["token:create"],
  async run() {
    const roles = [...new Set(["viewer", "operator", "admin", ...(await names("roles", "role:read"))])];
    const offered = roles.filter((role) => role !== "cluster-admin" || can("cluster:token:create"));
    await ask({
      title: `Create a token for tenant ${session.tenant}`,
      fields: [
        { name: "name", label: "Name", required: true },
        { name: "role", label: "Role", options: offered, isHalf: true },
        { name: "ttl", label: "Valid for", placeholder: "90d", parse: parseDuration, isHalf: true },
        can("cluster:token:create") && { name: "allTenants", label: "Give the role in every tenant", type: "checkbox" },
      ],
      submit: "Create",
      run: async (values) => showSecret(await post("tokens", values)),
    });
  },
};

const revoke = {
  label: "Revoke",
  style: "danger",
  needs: ["token:delete"],
  run: ({ metadata }) => ask({
    title: `Revoke token ${metadata.name}?`,
    text: "Everyone who uses it loses access at once, including console sessions that it has started.",
    submit: "Revoke",
    isDestructive: true,
    async run() {
      await remove(path`tokens/${metadata.id ?? metadata.name}`, { tenant: metadata.tenant });
      toast(`Revoked token ${metadata.name}`);
    },
  }),
};

function expiry({ spec }) {
  return Date.parse(spec.expiresAt) < Date.now() ? badge("expired") : time(spec.expiresAt);
}

/** @type {import("../lib/router.js").View} */
export const tokensView = {
  path: "/tokens",
  title: "Tokens",
  needs: ["token:read"],
  render: (signal) => listPage(signal, {
    title: "Tokens",
    summary: "The credentials of remote users, scripts and console sessions.",
    noun: ["token"],
    sources: [pollList(signal, "tokens", scope())],
    columns: () => [
      { ...columns.name, class: "wrap" },
      { title: "Role", cell: (token) => token.spec.role, sort: (token) => token.spec.role },
      { title: "Tenant", class: "wide", cell: (token) => token.metadata.tenant ?? "all" },
      { title: "Created by", class: "wide", cell: (token) => token.status.createdBy },
      { title: "Expires", cell: expiry, sort: (token) => token.spec.expiresAt },
      columns.created,
    ],
    text: (token) => [token.spec.role, token.metadata.tenant, token.status.createdBy],
    create: [create],
    actions: [revoke],
    empty: ["No tokens yet", "A token gives a user or a script a role.", "covey token create ci --role operator"],
  }),
};
