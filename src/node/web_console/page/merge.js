// Merges the records of partitions by time, while calls bring them in pieces. Each partition keeps its own order.

/** @import { KafkaRecord, Range } from "./types.js" */

/** @typedef {{range: Range, queue: KafkaRecord[], time: number?, isStalled: boolean}} Source */

export class Merge {
  /** @param {Range[]} cursor @param {boolean} isBackward */
  constructor(cursor, isBackward) {
    this.isBackward = isBackward;
    /** @type {Map<number, Source>} */
    this.sources = new Map(cursor.map((range) => [range.index, { range, queue: [], time: null, isStalled: false }]));
  }

  /** Returns the offsets whose records were not taken yet. */
  rest() {
    return [...this.sources.values()].map(({ range, queue: [first] }) => {
      if (!first) return range;
      return this.isBackward ? { ...range, end: String(BigInt(first.offset) + 1n) } : { ...range, next: first.offset };
    });
  }

  /** Returns the ranges that must be read before a further record can be taken. */
  needed() {
    const head = this.#first()?.queue[0];
    const mayPrecede = (/** @type {Source} */ { time, isStalled }) =>
      !head || (!isStalled && (time === null || this.#precedes(time, head.timestamp)));
    return [...this.sources.values()]
      .filter((source) => source.queue.length === 0 && remaining([source.range]) > 0 && mayPrecede(source))
      .map(({ range }) => range);
  }

  /** @param {{cursor: Range[], records: KafkaRecord[], times: Record<number, number>, warnings: string[]}} read */
  add({ cursor, records, times, warnings }) {
    for (const range of cursor) {
      const source = /** @type {Source} */ (this.sources.get(range.index));
      // A partition without a leader must not hold back the others.
      source.isStalled = warnings.length > 0 && remaining([range]) === remaining([source.range]);
      source.range = range;
      source.time = times[range.index] ?? source.time;
    }
    for (const record of records) this.sources.get(record.partition)?.queue.push(record);
  }

  /** Returns the next records whose order is certain. @param {number} most */
  take(most) {
    const records = [];
    while (records.length < most && this.needed().length === 0) {
      const record = this.#first()?.queue.shift();
      if (!record) break;
      records.push(record);
    }
    return records;
  }

  #first() {
    let first;
    for (const source of this.sources.values()) {
      const [head] = source.queue;
      if (head && (!first || this.#precedes(head.timestamp, first.queue[0].timestamp))) first = source;
    }
    return first;
  }

  /** @param {number | string} one @param {number | string} other */
  #precedes(one, other) {
    return this.isBackward ? Number(one) > Number(other) : Number(one) < Number(other);
  }
}

/** @param {Range[]} cursor */
export function remaining(cursor) {
  return cursor.reduce((total, { next, end }) => total + Math.max(0, Number(BigInt(end) - BigInt(next))), 0);
}
