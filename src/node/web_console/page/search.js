// A search through a topic in one direction, as a series of short calls.

/** @import { Range } from "./types.js" */
import { call } from "./api.js";
import { Merge, remaining } from "./merge.js";
import { sleep } from "./polling.js";

/** @typedef {{key?: string, value?: string}} Types */
/**
 * @typedef {object} Selection
 * @property {string} topic
 * @property {number?} partition
 * @property {string} from "newest", "earliest", "offset" or "time"
 * @property {string?} value the offset or the time
 * @property {Record<string, string | undefined>} filter
 * @property {Types} types
 * @property {boolean} follows
 */

export const CALL_RECORDS_MAX = 500;
export const PAUSE_MS = 500;
/** The records that may wait for those of other partitions. */
const QUEUED_MAX = 2000;
const CALL_PARTITIONS_MAX = 100;
const TRAIL_MAX = 100;

export class Search {
  /** @param {Selection} selection @param {Range[]} cursor @param {boolean} isBackward @param {string[]} warnings */
  constructor(selection, cursor, isBackward, warnings) {
    this.selection = selection;
    this.cursor = cursor;
    this.merge = new Merge(cursor, isBackward);
    /** @type {number?} */
    this.span = isBackward ? 50 : null;
    /** @type {(() => Search)[]} repeat the pages that have led here */
    this.trail = [];
    this.repeat = () => new Search(selection, cursor, isBackward, warnings);
    // A partition that cannot be read now is not in the cursor.
    this.losses = warnings.map((why) => `${why} The search leaves it out.`);
  }

  /** @param {Selection} selection */
  static async begin(selection) {
    const { topic, partition, from, value } = selection;
    const { cursor, warnings } = await call("seek", { topic, partition, from: from === "newest" ? "earliest" : from, value });
    return new Search(selection, cursor, from === "newest", warnings);
  }

  /**
   * Returns the search for what lies before or after the records that this one has returned.
   * @param {boolean} isBackward @returns {Promise<Search>}
   */
  async beyond(isBackward) {
    // With equal or unordered timestamps, a merge in the other direction would make other pages.
    const previous = this.trail.at(-1);
    if (previous && isBackward !== this.merge.isBackward) return Object.assign(previous(), { trail: this.trail.slice(0, -1) });
    const { topic, partition, filter } = this.selection;
    const ranges = isBackward === this.merge.isBackward ? this.merge.rest() : this.cursor;
    const edges = new Map(ranges.map(({ index, next, end }) => [index, this.merge.isBackward ? end : next]));
    const { cursor, warnings } = await call("seek", { topic, partition, from: "earliest" });
    const rest = cursor.map((range) => {
      const edge = edges.get(range.index);
      return edge === undefined ? range : { ...range, [isBackward ? "end" : "next"]: edge };
    });
    const since = isBackward ? undefined : filter.since;
    const next = new Search({ ...this.selection, filter: { ...filter, since } }, rest, isBackward, warnings);
    return Object.assign(next, { trail: [...this.trail, this.repeat].slice(-TRAIL_MAX) });
  }

  get isStalled() {
    return [...this.merge.sources.values()].some(({ isStalled }) => isStalled);
  }

  get remaining() {
    return remaining(this.merge.rest());
  }

  /**
   * Makes one call, and returns its answer with the records that are next in time.
   * @param {number} most @param {() => unknown} check throws if the answer is no longer wanted
   */
  async step(most, check) {
    const { selection: { topic, filter, types }, merge, span } = this;
    const cursor = merge.needed().slice(0, CALL_PARTITIONS_MAX);
    const losses = /** @type {string[]} */ ([]);
    if (cursor.length === 0) return { records: merge.take(most), warnings: [], losses, unreadable: null, scannedBytes: 0 };
    const limit = Math.min(CALL_RECORDS_MAX, cursor.length * Math.min(most, Math.ceil(QUEUED_MAX / this.cursor.length)));
    const read = await call("records", { topic, cursor, filter, types, limit, span });
    if (remaining(read.cursor) === remaining(cursor)) await sleep(PAUSE_MS);
    check();
    this.span = read.span;
    merge.add(read);
    return { ...read, records: merge.take(most) };
  }
}
