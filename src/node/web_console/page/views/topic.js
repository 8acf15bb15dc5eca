// One topic: its figures, its tabs, and the dialogs that extend, empty and delete it.

/** @import { Partition, Session, Topic } from "../types.js" */
import { call } from "../api.js";
import { component, h, useState } from "../libraries.js";
import { ActionDialog } from "../parts/dialog.js";
import { DIGITS, button, input } from "../parts/forms.js";
import { badge, heading, stats, tabs } from "../parts/layout.js";
import { empty, loaded, warnings } from "../parts/states.js";
import { Table, numberColumn, offsetColumn } from "../parts/table.js";
import { useCall } from "../polling.js";
import { sum } from "../rates.js";
import { useRights } from "../rights.js";
import { go, href } from "../route.js";
import { count, counted, named, rate, size } from "../text.js";
import { TopicAnalysis } from "./analysis.js";
import { groupColumns, lagText } from "./groups.js";
import { optionsOf } from "./options.js";
import { partitionsTab, recordsOf, useTraffic } from "./partitions.js";
import { Produce } from "./produce.js";
import { Records } from "./records.js";
import { health } from "./topics.js";

const COMPACTED = "A compacted topic cannot be emptied. First set cleanup.policy to compact,delete under Options.";
const TABS = { records: "Records", partitions: "Partitions", analysis: "Keys and batches", groups: "Groups", options: "Options" };

export const TopicView = component((/** @type {{session: Session, name: string, tab?: string}} */ properties) => {
  const { session, name } = properties;
  const tab = Object.keys(TABS).find((tab) => tab === properties.tab) ?? "records";
  const polled = useCall("topic", { name });
  const rights = useRights("topic", name);
  const traffic = useTraffic(polled.data);
  const [dialog, setDialog] = useState("");
  const [changes, setChanges] = useState(0);
  const close = () => setDialog("");
  function changed() {
    polled.reload();
    setChanges((last) => last + 1);
  }
  const topic = polled.data;
  const mayWrite = !session.readOnly && topic !== null && !topic.internal;
  return [
    heading(name, {
      parent: ["topics", "Topics"],
      badges: topic && badges(topic),
      actions: mayWrite && [
        rights.note("Write", "Alter", "Delete"),
        topic.copyOf === null && button("Produce", () => setDialog("produce"), { class: "primary", ...rights.needs("Write") }),
        button("Add partitions", () => setDialog("grow"), rights.needs("Alter")),
        button("Empty", () => setDialog("empty"), rights.needs("Delete")),
        button("Delete", () => setDialog("delete"), rights.needs("Delete")),
      ],
    }),
    loaded(polled, (topic) => [
      topic.copyOf !== null && h("p.muted",
        `This topic is a read-only copy from the cluster ${topic.copyOf}. It refuses producers until you run barnabas mirror promote.`),
      stats([
        ["Partitions", count(topic.partitions.length)],
        ["Records", count(sum(topic.partitions.map(recordsOf)))],
        [topic.tiered ? "Local size" : "Size", size(sum(topic.partitions.map(({ bytes }) => bytes)))],
        topic.tiered && ["Remote size", size(sum(topic.partitions.map(({ remoteBytes }) => remoteBytes)))],
        ["Written", rate(sum([...traffic.rates.values()]))],
      ]),
      tabs(["topics", name], TABS, tab),
      tab === "records" && !rights.isLoading && (rights.note("Read") || Records({ topic, mayWrite, changes, changed })),
      tab === "partitions" && partitionsTab(topic, traffic),
      tab === "analysis" && !rights.isLoading && (rights.note("Read") || TopicAnalysis({ topic })),
      tab === "options" && optionsOf({ owner: { name }, rights, mayWrite: !session.readOnly }),
      tab === "groups" && Table({
        label: "Groups", rows: topic.groups, columns: groupColumns(), isMain: true, order: "-Lag",
        none: empty("No group reads this topic.", "A group appears here when it subscribes to the topic or commits in it."),
      }),
      dialog === "grow" && AddPartitions({ topic, close, changed }),
      dialog === "produce" && Produce({ topic, close, changed }),
    ]),
    dialog === "empty" && EmptyTopic({ name, close, changed }),
    dialog === "delete" && DeleteTopic({ name, close }),
  ];
});

/** @param {Topic} topic */
function badges({ internal, compacted, tiered, copyOf, partitions }) {
  const offline = partitions.filter(({ leader }) => leader === null).length;
  const underReplicated = partitions.filter(({ leader, isr, replicas }) => leader !== null && isr.length < replicas.length).length;
  return [
    internal && badge("internal"), compacted && badge("compacted"), tiered && badge("tiered"),
    copyOf !== null && badge("read-only copy", "accent"),
    health({ offline, underReplicated, belowMinimum: partitions.filter(({ belowMinimum }) => belowMinimum).length }),
  ];
}

const AddPartitions = component((/** @type {{topic: Topic, close: () => void, changed: () => void}} */ properties) => {
  const { topic: { name, id, partitions }, close, changed } = properties;
  const [text, setText] = useState(String(partitions.length + 1));
  const total = Number(text);
  async function act() {
    await call("add-partitions", { name, id, total });
    changed();
    return `${name} has ${counted(total, "partition")}.`;
  }
  return ActionDialog({
    title: `Add partitions to ${name}`, verb: "Add the partitions", isBlocked: !(total > partitions.length), act, close,
    content: [
      h("p", `The topic has ${counted(partitions.length, "partition")}. Their number can never be lowered.`),
      input("Partitions afterwards", { value: text, set: setText }, { ...DIGITS, pattern: "[0-9]{1,9}" }),
      warnings(["Most keys go to another partition afterwards, so their new records can be read before their old ones."]),
    ],
  });
});

// Both dialogs load the topic once, so that the effect on the screen is the one that the button has.

const EmptyTopic = component((/** @type {{name: string, close: () => void, changed: () => void}} */ properties) => {
  const { name, close, changed } = properties;
  const polled = useCall("topic", { name }, Infinity);
  const known = polled.data?.partitions.filter(({ end }) => end !== null) ?? [];
  const records = counted(sum(known.map(recordsOf)), "record");
  async function act() {
    await call("empty-topic", { name, id: polled.data?.id, ends: known.map(({ index, end }) => ({ index, end })) });
    changed();
    return `Deleted ${records} of ${name}.`;
  }
  return ActionDialog({
    title: `Empty ${name}`, verb: "Delete the records", destroys: true, act, close,
    isBlocked: known.length === 0 || polled.data?.onlyCompacted,
    content: loaded(polled, (topic) => topic.onlyCompacted ? h("p", COMPACTED) : [
      h("p", "This deletes ", h("strong", records), " for good. The topic, its options and later records stay."),
      known.length < topic.partitions.length
        && h("p", `The records of ${counted(topic.partitions.length - known.length, "partition")} without a leader stay.`),
      readers({ groups: topic.groups.filter(({ lag }) => lag !== 0) }, "Unread records are lost to"),
      Table({
        label: "Records to delete", rows: known, pageRows: 8,
        columns: [
          numberColumn("Partition", (/** @type {Partition} */ { index }) => index),
          offsetColumn("From offset", ({ start }) => start),
          offsetColumn("Below offset", ({ end }) => end),
          numberColumn("Records", recordsOf),
        ],
      }),
    ]),
  });
});

const DeleteTopic = component((/** @type {{name: string, close: () => void}} */ { name, close }) => {
  const polled = useCall("topic", { name }, Infinity);
  async function act() {
    await call("delete-topic", { name, id: polled.data?.id });
    go(href(["topics"]));
    return `Deleted the topic ${name}.`;
  }
  return ActionDialog({
    title: `Delete ${name}`, verb: "Delete the topic", destroys: true, isBlocked: !polled.data, act, close,
    content: loaded(polled, (topic) => {
      const { partitions } = topic;
      const bytes = sum(partitions.map(({ bytes }) => bytes));
      return [
        h("p", "This deletes the topic for good, with its options and ",
          h("strong", counted(sum(partitions.map(recordsOf)), "record")),
          ` in ${counted(partitions.length, "partition")}`, bytes !== null && ` (${size(bytes)})`, "."),
        topic.tiered && h("p", `The remote segments (${size(sum(partitions.map((row) => row.remoteBytes)))}) go too.`),
        readers(topic, "The committed offsets of the topic are deleted in"),
      ];
    }),
  });
});

/** @param {Pick<Topic, "groups">} topic @param {string} effect */
function readers({ groups }, effect) {
  if (groups.length === 0) return h("p", "Consumers without committed offsets, and groups that you may not see, can lose records.");
  const names = groups.slice(0, 10).map((group) => `${named(group.id)} (lag ${lagText(group)})`);
  return h("p", `${effect} ${counted(groups.length, "group")}: ${names.join(", ")}${groups.length > 10 ? ", …" : "."}`);
}
