// The dialogs that change ACLs and users.

/** @import { Access, Acl } from "../types.js" */
import { Failure, call } from "../api.js";
import { component, h, useState } from "../libraries.js";
import { ActionDialog } from "../parts/dialog.js";
import { checkbox, input, select, useFields } from "../parts/forms.js";
import { warnings } from "../parts/states.js";
import { counted } from "../text.js";

/** @typedef {{close: () => void, changed: () => void}} Ends */

/** @type {Record<string, string[]>} */
const OPERATIONS = {
  TOPIC: ["READ", "WRITE", "DESCRIBE", "CREATE", "DELETE", "ALTER", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "ALL"],
  GROUP: ["READ", "DESCRIBE", "DELETE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "ALL"],
  TRANSACTIONAL_ID: ["WRITE", "DESCRIBE", "ALL"],
  CLUSTER: ["DESCRIBE", "CREATE", "ALTER", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE", "CLUSTER_ACTION", "ALL"],
};

/** Returns a name as Kafka's tools take it, such as DescribeConfigs. @param {string} name */
export function word(name) {
  return name.toLowerCase().replace(/(?:^|_)(.)/g, (_, letter) => letter.toUpperCase());
}

/** Each login has the type User, also one whose name has a colon. @param {string} typed */
export function principalOf(typed) {
  return `User:${typed.trim().replace(/^user:\s*/i, "")}`;
}

/** @param {Pick<Acl, "kind" | "pattern" | "name">} pattern */
export function resourceOf({ kind, pattern, name }) {
  const noun = kind.toLowerCase().replace("_", " ");
  if (kind === "CLUSTER") return "the cluster";
  if (pattern === "PREFIXED") return name ? `${noun}s that begin with ${name}` : `any other ${noun}`;
  return name === "*" ? `all ${noun}s` : `the ${noun} ${name}`;
}

/** @param {Acl} acl */
function described(acl) {
  const from = acl.host === "*" ? "" : ` from ${acl.host}`;
  return `${word(acl.permission)} ${word(acl.operation)} on ${resourceOf(acl)} for ${acl.principal}${from}.`;
}

/** Counts the ACLs with the same pattern. @param {Access} access @param {Pick<Acl, "kind" | "pattern" | "name">} acl */
function siblings({ acls }, { kind, pattern, name }) {
  return acls.filter((other) => other.kind === kind && other.pattern === pattern && other.name === name).length;
}

export const AddAcls = component((/** @type {Ends & {access: Access, principal?: string}} */ { access, principal, close, changed }) => {
  const { values, bind } = useFields({ principal: principal ?? "", permission: "ALLOW", kind: "TOPIC", pattern: "LITERAL", name: "", host: "" });
  const [checked, setChecked] = useState(/** @type {Record<string, boolean>} */ ({}));
  const isCluster = values.kind === "CLUSTER";
  const base = {
    ...values, principal: principalOf(values.principal), host: values.host.trim() || "*", name: values.name.trim(),
    ...(isCluster && { pattern: "LITERAL", name: "kafka-cluster" }),
  };
  const acls = OPERATIONS[values.kind].filter((name) => checked[name]).map((operation) => ({ ...base, operation }));
  async function act() {
    // Kafka would store such an ACL, and it would match nothing.
    if (base.name.includes("*") && (base.name !== "*" || base.pattern !== "LITERAL")) {
      throw new Failure("invalid", "a star is a wildcard only as the whole name; choose Prefix, and leave the star out");
    }
    if (!/^(\*|((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?!$)|$)){4}|([\da-f]+:){7}[\da-f]+|.+\/\d+)$/.test(base.host)) {
      throw new Failure("invalid", "the host must be an IP address without abbreviations, or a range");
    }
    await call("create-acls", { acls });
    changed();
    return `Added ${counted(acls.length, "ACL")}.`;
  }
  const closes = access.isOpenWithoutAcls && base.name !== "" && siblings(access, base) === 0;
  return ActionDialog({
    title: "Add ACLs", verb: "Add", isWide: true, isBlocked: acls.length === 0, act, close,
    content: [
      h("div.fields",
        input("Principal", bind("principal"), { required: true, placeholder: "User:alice" }),
        input("Host", bind("host"), { placeholder: "all" }),
        select("Permission", bind("permission"), [["ALLOW", "Allow"], ["DENY", "Deny"]])),
      h("div.fields",
        select("Resource", bind("kind"), Object.keys(OPERATIONS).map((kind) => [kind, word(kind)])),
        !isCluster && [
          select("Match", bind("pattern"), [["LITERAL", "Whole name"], ["PREFIXED", "Prefix"]]),
          input("Name", bind("name"), { required: true, placeholder: "* for all" }),
        ]),
      h("div.tools", { role: "group", "aria-label": "Operations" }, OPERATIONS[values.kind].map((name) =>
        checkbox(word(name), Boolean(checked[name]), (is) => setChecked({ ...checked, [name]: is })))),
      h("div", base.name && acls.map((acl) => h("p", described(acl)))),
      warnings(closes ? ["The first ACL of a resource closes it to all other users (allow.everyone.if.no.acl.found)."] : []),
    ],
  });
});

/** @param {Access} access @param {Acl} acl @param {Ends} ends */
export function deleteAcl(access, acl, { close, changed }) {
  async function act() {
    await call("delete-acl", acl);
    changed();
    return "Removed the ACL.";
  }
  const opens = access.isOpenWithoutAcls && siblings(access, acl) === 1;
  return ActionDialog({
    title: "Remove an ACL", verb: "Remove the ACL", destroys: true, act, close,
    content: [
      h("p", described(acl)),
      warnings(opens ? ["A resource without any ACL is open to everyone (allow.everyone.if.no.acl.found)."] : []),
    ],
  });
}

export const SetPassword = component((/** @type {Ends & {access: Access, name?: string}} */ { access, name, close, changed }) => {
  const { values, bind } = useFields({ name: "", password: "", again: "" });
  const user = name ?? values.name.trim().replace(/^User:/, "");
  async function act() {
    if (name === undefined && access.users.some((other) => other.name === user)) throw new Failure("invalid", "the user exists already");
    if (values.password !== values.again) throw new Failure("invalid", "the two passwords differ");
    await call("set-password", { name: user, password: values.password });
    changed();
    return `Set the password of ${user}.`;
  }
  const secret = { type: "password", autocomplete: "new-password", required: true };
  return ActionDialog({
    title: name === undefined ? "Add a user" : `Change the password of ${name}`, verb: "Save", act, close,
    content: [
      name === undefined && input("Name", bind("name"), { required: true }),
      input("Password", bind("password"), secret),
      input("Password again", bind("again"), secret),
      h("p.muted", "It holds for SCRAM-SHA-256 and SCRAM-SHA-512, at each new login."),
    ],
  });
});

/** @param {string} name @param {Ends} ends */
export function deleteUser(name, { close, changed }) {
  async function act() {
    await call("delete-user", { name });
    changed();
    return `Deleted the user ${name}.`;
  }
  return ActionDialog({
    title: `Delete ${name}`, verb: "Delete the user", destroys: true, act, close,
    content: h("p", "The user can no longer log in with SCRAM. Its open connections and its ACLs stay; remove those ACLs to stop it at once."),
  });
}
