// How far the mirrored topics and their groups are behind their source.

/** @import { Column } from "../parts/table.js" */
/** @import { Tone } from "../parts/layout.js" */
/** @import { MirroredGroup, MirroredTopic } from "../types.js" */
import { component, h } from "../libraries.js";
import { badge, card, heading, link, stats } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { Table, numberColumn } from "../parts/table.js";
import { useCall } from "../polling.js";
import { sum } from "../rates.js";
import { count, counted, duration } from "../text.js";

const PROBLEMS_MAX = 20;
/** @type {Record<string, Tone>} */
const TONES = { copying: "good", waiting: "warning", stopped: "bad", "no mirror": "bad", promoting: "warning" };

/** @type {Column<MirroredTopic>[]} */
const TOPIC_COLUMNS = [
  { title: "Topic", value: ({ name }) => name, cell: ({ name }) => link("topics", name), style: "wide" },
  { title: "State", value: ({ state }) => state, cell: ({ state }) => badge(state, TONES[state]) },
  numberColumn("Records behind", ({ behind }) => behind),
  numberColumn("Delay", ({ delayMs }) => delayMs, duration),
  numberColumn("Missed", ({ missed }) => missed, count, "minor"),
  { title: "Source cluster", value: ({ source }) => source, style: "mono minor" },
];

/** @type {Column<MirroredGroup>[]} */
const GROUP_COLUMNS = [
  { title: "Group", value: ({ id }) => id, cell: ({ id }) => link("groups", id) },
  { title: "Topic", value: ({ topic }) => topic, cell: ({ topic }) => link("topics", topic) },
  { title: "Remark", value: remark, style: "wide" },
  numberColumn("Records behind", ({ behind }) => behind),
  numberColumn("Delay", ({ delayMs }) => delayMs, duration),
];

export const MirrorView = component(() => {
  const polled = useCall("mirror");
  return [
    heading("Mirror"),
    loaded(polled, ({ topics, groups, problems }) => {
      if (topics.length === 0) {
        return empty("No topic that you may see is mirrored.", "A topic appears here when barnabas mirror copies it.");
      }
      return [
        figures(topics),
        problemList(topics, problems),
        Table({
          label: "Mirrored topics", rows: topics, rowKey: ({ name }) => name, columns: TOPIC_COLUMNS,
          isMain: true, hasFilter: true, order: "Topic",
        }),
        h("p.muted", "Delay: the copy has everything that its source had so long ago. Missed: records that the source deleted before they were copied."),
        groups.length > 0 && card("Offsets of groups",
          Table({ label: "Mirrored groups", rows: groups, columns: GROUP_COLUMNS, hasFilter: true, order: "Group" })),
      ];
    }),
  ];
});

/** @param {MirroredTopic[]} topics */
function figures(topics) {
  const copies = topics.filter(({ state }) => state !== "promoted");
  const delays = copies.map(({ delayMs }) => delayMs ?? Infinity);
  const longest = delays.reduce((most, delay) => Math.max(most, delay), 0);
  return stats([
    ["Copies", count(copies.length)],
    ["Promoted", count(topics.length - copies.length)],
    copies.length > 0 && ["Records behind", count(sum(copies.map(({ behind }) => behind)))],
    copies.length > 0 && ["Longest delay", duration(longest === Infinity ? null : longest)],
  ]);
}

/** @param {MirroredTopic[]} topics @param {string[]} problems */
function problemList(topics, problems) {
  const silent = topics.filter(({ state }) => state === "no mirror").length;
  const lines = [
    silent > 0 && `No mirror reports on ${counted(silent, "topic")}, so more records may be missing. Start barnabas mirror.`,
    ...problems.slice(0, PROBLEMS_MAX),
    problems.length > PROBLEMS_MAX && `barnabas mirror status shows ${counted(problems.length - PROBLEMS_MAX, "more problem")}.`,
  ].filter(Boolean);
  // `warnings` would capitalize the name of a topic.
  return lines.length > 0 && h("div.message.warning", h("div", lines.map((line) => h("p", line))));
}

/** @param {MirroredGroup} group */
function remark({ hasMembers, problem }) {
  return hasMembers ? "has members here, so its offsets are not copied" : problem;
}
