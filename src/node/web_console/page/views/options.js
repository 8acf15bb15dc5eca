// The options of a topic or a broker, and the change of one.

/** @import { Column } from "../parts/table.js" */
/** @import { Rights } from "../rights.js" */
/** @import { Option, Session } from "../types.js" */
import { call } from "../api.js";
import { component, h, useState } from "../libraries.js";
import { ActionDialog } from "../parts/dialog.js";
import { button, checkbox, input } from "../parts/forms.js";
import { badge, heading } from "../parts/layout.js";
import { loaded, loading, warnings } from "../parts/states.js";
import { Table } from "../parts/table.js";
import { useCall } from "../polling.js";
import { useRights } from "../rights.js";
import { duration, size } from "../text.js";

/** The options that people look for most come first. */
const FIRST = ["retention.ms", "retention.bytes", "cleanup.policy"];
const RETENTION = /^(log\.)?(local\.)?retention\.(ms|bytes)$/;

/** @typedef {{name: string} | {id: number}} Owner a topic or a broker */
/** @typedef {{owner: Owner, rights: Rights, mayWrite: boolean}} Properties */

export const BrokerView = component((/** @type {{session: Session, id: number}} */ { session, id }) => [
  heading(`Broker ${id}`, { parent: ["cluster", "Cluster"] }),
  optionsOf({ owner: { id }, rights: useRights("cluster"), mayWrite: !session.readOnly }),
]);

/** @param {Properties} properties */
export function optionsOf(properties) {
  const { rights, mayWrite } = properties;
  if (rights.isLoading) return loading();
  return rights.note("DescribeConfigs") || [mayWrite && rights.note("AlterConfigs"), Options(properties)];
}

const Options = component((/** @type {Properties} */ { owner, rights, mayWrite }) => {
  const polled = useCall("name" in owner ? "topic-options" : "broker-options", owner);
  const sourceOf = (/** @type {Option} */ { source, own }) => source ?? (own ? "this topic" : "default");
  const [edited, setEdited] = useState(/** @type {Option?} */ (null));
  const rank = (/** @type {Option} */ option) =>
    FIRST.includes(option.name) ? FIRST.indexOf(option.name) : FIRST.length + Number(!option.own) + Number(sourceOf(option) === "default");
  /** @type {Column<Option>[]} */
  const columns = [
    { title: "Option", value: (option) => option.name, style: "mono wraps" },
    { title: "Value", value: (option) => option.value, cell: shownValue, style: "wide" },
    { title: "Source", value: sourceOf, style: "minor",
      cell: (option) => (option.own ? badge(sourceOf(option), "accent") : h("span.muted", sourceOf(option))) },
  ];
  if (mayWrite) {
    const attributes = (/** @type {Option} */ option) => ({ class: "quiet", "aria-label": `Change ${option.name}` });
    columns.push({ title: "Action", cell: (option) => option.readOnly
      ? h("span.muted", "needs a restart")
      : button("Change", () => setEdited(option), { ...attributes(option), ...rights.needs("AlterConfigs") }) });
  }
  return [
    // The topic around this tab shows the notice that brokers are behind.
    loaded({ ...polled, data: polled.data && { options: polled.data.options } }, ({ options }) => Table({
      label: "Options", columns, isMain: true, hasFilter: true, pageRows: 100, rowKey: (option) => option.name,
      rows: [...options].sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name)),
    })),
    edited && ChangeOption({ owner, option: edited, close: () => setEdited(null), changed: polled.reload }),
  ];
});

const ChangeOption = component(
  (/** @type {{owner: Owner, option: Option, close: () => void, changed: () => void}} */ properties) => {
    const { owner, option, close, changed } = properties;
    const [text, setText] = useState(option.value ?? "");
    const [isDefault, setIsDefault] = useState(false);
    const [isForAll, setIsForAll] = useState(option.source !== "this broker");
    const value = isDefault ? null : text.trim();
    const loss = lossOfRecords(option, value);
    async function act() {
      const values = { [option.name]: value };
      // A value is removed where it is set.
      const id = "id" in owner && !(isDefault ? option.source === "all brokers" : isForAll) ? owner.id : null;
      await ("name" in owner ? call("set-topic-options", { ...owner, values }) : call("set-broker-options", { id, values }));
      changed();
      return `Changed ${option.name} of ${"name" in owner ? owner.name : id === null ? "all brokers" : `broker ${id}`}.`;
    }
    return ActionDialog({
      title: `Change ${option.name}`, verb: loss ? "Change and allow the deletion" : "Change", destroys: loss !== null,
      isBlocked: !isDefault && value === (option.value ?? ""), act, close,
      content: [
        input("New value", { value: text, set: setText }, { disabled: isDefault, type: option.sensitive ? "password" : "text" }),
        "id" in owner && !isDefault && option.source !== "this broker"
          && checkbox("For all brokers without a value of their own", isForAll, setIsForAll),
        option.own && checkbox(option.source ? `Remove the value for ${option.source}` : "Return to the default of the cluster", isDefault, setIsDefault),
        h("dl.pairs",
          h("dt", "Now"), h("dd", shownValue(option)),
          h("dt", "Afterwards"), h("dd", value === null ? "the default" : shownValue({ ...option, value }))),
        h("div", { role: "status" }, warnings(loss ? [loss] : [])),
      ],
    });
  },
);

/** Describes which records a new value deletes, if any. @param {Option} option @param {string?} value */
function lossOfRecords({ name, value: old }, value) {
  if (value === old) return null;
  if (name.endsWith("cleanup.policy")) {
    return "With compact, only the last record of each key stays. With delete, records beyond the retention are deleted.";
  }
  if (name === "remote.storage.enable" && old?.toLowerCase() === "true") {
    return "With remote.log.delete.on.disable=true, all records that are only in the remote store are deleted for good.";
  }
  if (!RETENTION.test(name)) return null;
  if (value === null) return "If the default is lower than the present value, the records beyond it are deleted.";
  // -1 is no limit. -2 is the limit of the whole topic, beyond which no record exists.
  const limit = (/** @type {string?} */ text) => (text === null || Number(text) < 0 ? Infinity : Number(text));
  if (value === "" || !(limit(value) < limit(old))) return null;
  const records = name.endsWith(".ms")
    ? `Records older than ${duration(Number(value))}`
    : `The oldest records beyond ${size(Number(value))} in each partition`;
  return `${records} are deleted ${name.includes("local.") ? "from the disks, once they are in the remote store" : "for good"}.`;
}

/** @param {Option} option */
function shownValue({ name, value, sensitive }) {
  if (sensitive || !value) return h("em.muted", sensitive ? "secret" : "empty");
  const meaning = explained(name, Number(value));
  return [h("span.mono", value), meaning && h("span.muted", ` (${meaning})`)];
}

/** @param {string} name @param {number} value */
function explained(name, value) {
  if (RETENTION.test(name) && value < 0) return value === -2 ? `as ${name.replace("local.", "")}` : "no limit";
  if (!/\.(ms|bytes)$/.test(name) || !(value >= 1024)) return null;
  if (value >= 2 ** 63) return "no limit";
  return name.endsWith(".ms") ? duration(value) : size(value);
}
