// Resets the offsets of a group. The broker plans the reset, and the button applies exactly the plan on the screen.

/** @import { Group, OffsetChange } from "../types.js" */
import { call } from "../api.js";
import { component, h, useEffect } from "../libraries.js";
import { ActionDialog } from "../parts/dialog.js";
import { DATE, DIGITS, input, numberOrNull, select, useFields } from "../parts/forms.js";
import { loaded, warnings } from "../parts/states.js";
import { Table, numberColumn, offsetColumn } from "../parts/table.js";
import { usePoll } from "../polling.js";
import { count, counted, named } from "../text.js";

const TARGETS = [
  ["earliest", "The earliest offset"], ["latest", "The latest offset"], ["offset", "An offset"], ["time", "A time"],
  ["shift", "A distance from now"],
];

export const ResetOffsets = component((/** @type {{group: Group, close: () => void, changed: () => void}} */ properties) => {
  const { group: { id, partitions, members }, close, changed } = properties;
  const { values, bind } = useFields({ topic: "", partition: "", to: "earliest", offset: "", time: "", shift: "" });
  const { topic, to } = values;
  const indexes = partitions.filter((row) => row.topic === topic).map(({ index }) => String(index));
  const partition = indexes.includes(values.partition) ? values.partition : "";
  const typed = { offset: values.offset, shift: values.shift, time: String(new Date(values.time).getTime()) }[to];
  const isComplete = typed === undefined || /^-?\d{1,19}$/.test(typed);
  const request = { id, topic: topic || null, partition: numberOrNull(partition), to, value: typed ?? null };
  const polled = usePoll(async () => (isComplete ? call("plan-reset", request) : null), JSON.stringify(request), Infinity);
  // The plan becomes possible when the last consumer has stopped.
  useEffect(() => void (polled.data && polled.reload()), [members?.length]);
  const plan = polled.data;

  async function act() {
    await call("reset-offsets", { id, changes: plan?.changes });
    changed();
    return `Reset ${counted(plan?.changes.length ?? 0, "offset")} of ${named(id)}.`;
  }
  const topics = [...new Set(partitions.map((row) => row.topic))];
  return ActionDialog({
    title: `Reset the offsets of ${named(id)}`, verb: "Reset the offsets", destroys: true, isWide: true, act, close,
    isBlocked: !plan || plan.hasMembers || plan.changes.length === 0,
    content: [
      h("div.fields",
        select("Topic", bind("topic"), [["", "All topics"], ...topics.map((name) => [name])]),
        topic && select("Partition", { ...bind("partition"), value: partition }, [["", "All"], ...indexes.map((index) => [index])]),
        select("Reset to", bind("to"), TARGETS),
        to === "offset" && input("Offset", bind("offset"), DIGITS),
        to === "time" && input("Time", bind("time"), DATE),
        to === "shift" && input("Distance", bind("shift"), { placeholder: "-100 reads 100 again" })),
      !isComplete ? h("p.muted", "Fill in the last field to see the effect.") : loaded(
        { ...polled, data: plan },
        ({ hasMembers, changes }) => [
          warnings(hasMembers ? ["The offsets of a group with members cannot be reset. Stop its consumers first."] : []),
          effect(changes),
        ]),
    ],
  });
});

/** @param {OffsetChange[]} changes */
function effect(changes) {
  const distance = (/** @type {OffsetChange} */ { from, start, to }) => Number(BigInt(to) - BigInt(from ?? start));
  const uncommitted = changes.filter((change) => change.from === null && change.start !== change.end);
  const isUpperBound = uncommitted.some((change) => distance(change) > 0);
  const total = (/** @type {number} */ sign) =>
    changes.reduce((records, change) => records + Math.max(0, sign * distance(change)), 0);
  return [
    h("p", "The group will read ", h("strong", counted(total(-1), "record")), " again and skip ",
      h("strong", isUpperBound ? "up to " : "", counted(total(1), "record")), "."),
    uncommitted.length > 0 && h("p", `It has no offset in ${counted(uncommitted.length, "partition")} with records. `,
      "What it has read there is unknown, so those records count as unread."),
    Table({
      label: "Planned offsets", rows: changes, pageRows: 8,
      columns: [
        { title: "Topic", value: ({ topic }) => topic, style: "wide" },
        numberColumn("Partition", ({ index }) => index),
        offsetColumn("Now", ({ from }) => from),
        offsetColumn("Afterwards", ({ to }) => to),
        numberColumn("Lag afterwards", ({ to, end }) => Number(BigInt(end) - BigInt(to)), count, "minor"),
      ],
    }),
  ];
}
