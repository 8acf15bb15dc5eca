// Merges the records of partitions by time, while calls bring them in pieces. Each partition keeps its own order.

/** @import { KafkaRecord, Range } from "./types.js" */

/**
 * A lower rank comes first. A record has the lowest rank of itself and those behind it, so that one with a stray
 * timestamp does not hold them back.
 * @typedef {{range: Range, queue: {record: KafkaRecord, rank: number}[], rank: number, isStalled: boolean}} Source
 */

export class Merge {
  /** @param {Range[]} cursor @param {boolean} isBackward */
  constructor(cursor, isBackward) {
    this.isBackward = isBackward;
    /** @type {Map<number, Source>} */
    this.sources = new Map(cursor.map((range) => [range.index, { range, queue: [], rank: -Number.MAX_VALUE, isStalled: false }]));
  }

  /** Returns the offsets whose records were not taken yet. */
  rest() {
    return [...this.sources.values()].map(({ range, queue: [first] }) => {
      if (!first) return range;
      const { offset } = first.record;
      return this.isBackward ? { ...range, end: String(BigInt(offset) + 1n) } : { ...range, next: offset };
    });
  }

  /** Returns the ranges that must be read before a further record can be taken, the most urgent first. */
  needed() {
    const head = this.#first()?.queue[0];
    return [...this.sources.values()]
      .filter(({ queue, rank, isStalled }) => queue.length === 0 && (!head || (!isStalled && rank < head.rank)))
      .filter(({ range }) => remaining([range]) > 0)
      .sort((a, b) => Number(a.isStalled) - Number(b.isStalled) || a.rank - b.rank)
      .map(({ range }) => range);
  }

  /** @param {{cursor: Range[], records: KafkaRecord[], times: Record<number, number>, warnings: string[]}} read */
  add({ cursor, records, times, warnings }) {
    const sign = this.isBackward ? -1 : 1;
    for (const range of cursor) {
      const source = /** @type {Source} */ (this.sources.get(range.index));
      // A partition without a leader must not hold back the others.
      source.isStalled = warnings.length > 0 && remaining([range]) === remaining([source.range]);
      source.range = range;
      if (range.index in times) source.rank = sign * times[range.index];
      let rank = Infinity;
      source.queue = records.filter(({ partition }) => partition === range.index).reverse()
        .map((record) => ({ record, rank: (rank = Math.min(rank, sign * Number(record.timestamp))) })).reverse();
    }
  }

  /** Returns the next records whose order is certain. @param {number} most */
  take(most) {
    const records = [];
    while (records.length < most && this.needed().length === 0) {
      const next = this.#first()?.queue.shift();
      if (!next) break;
      records.push(next.record);
    }
    return records;
  }

  #first() {
    let first;
    for (const source of this.sources.values()) {
      if (source.queue.length > 0 && (!first || source.queue[0].rank < first.queue[0].rank)) first = source;
    }
    return first;
  }
}

/** @param {Range[]} cursor */
export function remaining(cursor) {
  return cursor.reduce((total, { next, end }) => total + Math.max(0, Number(BigInt(end) - BigInt(next))), 0);
}
