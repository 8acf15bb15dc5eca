// The brokers in their racks, and the partitions that need attention.

/** @import { Cluster, Disk, Session } from "../types.js" */
import { component, h } from "../libraries.js";
import { badge, bar, heading, largest, legend, link, stateBadge, stats } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { Table, numberColumn } from "../parts/table.js";
import { useCall } from "../polling.js";
import { href } from "../route.js";
import { UNKNOWN, count, counted, duration, size } from "../text.js";
import { byRack, replicaBadges } from "./partitions.js";

export const ClusterView = component((/** @type {{session: Session}} */ { session }) => [
  heading("Cluster", { badges: h("span.muted.mono", session.clusterId) }),
  loaded(useCall("cluster"), (cluster) => {
    const { brokers, controller, offline, underReplicated, belowMinimum, troubled, voters } = cluster;
    const running = brokers.filter(({ state }) => state === "running").length;
    return [
      stats([
        ["Running brokers", `${running} of ${brokers.length}`, running < brokers.length ? "bad" : ""],
        cluster.hasController ? ["Controller", controller === null ? "Active" : `Node ${controller}`]
          : ["Controller", "None", "bad"],
        ["Topics", count(cluster.topics)],
        ["Partitions", count(cluster.partitions)],
        ["Groups", count(cluster.groups)],
        ["Without a leader", count(offline), offline > 0 ? "bad" : ""],
        ["Below minimum", count(belowMinimum), belowMinimum > 0 ? "bad" : ""],
        ["Online, but out of sync", count(underReplicated - belowMinimum), underReplicated > belowMinimum ? "warning" : ""],
        ...backupAge(cluster),
      ]),
      h("h2", "Brokers"),
      h("div.racks", byRack(brokers).map(({ title, brokers }) => h("div", { style: { flexGrow: brokers.length } },
        title && h("h3", title),
        h("div.brokers", brokers.map((broker) => brokerCard(broker, cluster)))))),
      legend(["leader", "leaders"], ["follower", "followers"], ["remote", "disk space that is not free"]),
      h("h2", "Controller quorum"),
      voters === null ? h("p.muted", "The quorum and the disks need Describe on the cluster.") : Table({
        label: "Controller quorum", rows: voters, order: "Node",
        columns: [
          { title: "Node", value: ({ id }) => id },
          { title: "State", value: ({ state }) => state, cell: ({ state }) => stateBadge(state), style: "wide" },
          numberColumn("Records behind", ({ lag }) => lag),
          numberColumn("Silent for", ({ silentMs }) => silentMs, duration),
        ],
      }),
      h("h2", "Partitions that need attention"),
      troubled.length < Math.max(offline, underReplicated)
        && h("p.muted", `These are the first ${troubled.length}. The list of topics marks all.`),
      Table({
        label: "Partitions that need attention", rows: troubled, isMain: true,
        none: cluster.hasController && !brokers.some(({ state }) => state === "unreachable")
          ? empty("Every partition has a leader, and all replicas are in sync.", "There is nothing to do.")
          : empty("The state of the partitions is not certain.", "Mend what the warnings above name."),
        columns: [
          { title: "Topic", value: ({ topic }) => topic, cell: ({ topic }) => link("topics", topic, "partitions"), style: "wraps" },
          numberColumn("Partition", ({ index }) => index),
          { title: "Replicas", cell: replicaBadges },
        ],
      }),
    ];
  }),
]);

/** @param {Cluster} cluster @returns {[string, string, "bad" | ""][]} */
function backupAge({ backup }) {
  if (!backup) return [];
  const { ageMs } = backup;
  return [["Age of the backup", ageMs === null ? "None known" : duration(ageMs), ageMs === null || ageMs > 60_000 ? "bad" : ""]];
}

/** @param {Cluster["brokers"][0]} broker @param {Cluster} cluster */
function brokerCard({ id, state, address, replicas, leaders, disks }, { brokers, controller }) {
  return h("section.card.broker", { "aria-label": `Broker ${id}` },
    h("div.tools", h("strong", `Broker ${id}`), stateBadge(state), id === controller && badge("controller", "accent"),
      h("a.total", { href: href(["cluster", String(id)]), "aria-label": `Options of broker ${id}` }, "Options")),
    h("p.muted.mono", address ?? UNKNOWN),
    h("div",
      h("p", `Leads ${count(leaders)} of its ${counted(replicas, "replica")}`),
      bar(largest(brokers.map((broker) => broker.replicas)), [leaders, "leader"], [replicas - leaders, "follower"])),
    disks.map(disk));
}

/** @param {Disk} disk */
function disk({ path, totalBytes, freeBytes, logBytes }) {
  const usedBytes = totalBytes - freeBytes;
  const isNearlyFull = usedBytes > 0.9 * totalBytes;
  return h("div",
    h("p", `${size(logBytes)} of logs, ${size(freeBytes)} free `, isNearlyFull && badge("nearly full", "warning")),
    bar(totalBytes, [usedBytes, isNearlyFull ? "hot" : "remote"]),
    h("p.muted.mono.path", { title: path }, path));
}
