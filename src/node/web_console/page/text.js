// Turns values into text for people.

export const UNKNOWN = "–";

/**
 * Replaces the characters that are invisible or reorder their neighbours.
 * @param {string} text
 * @param {boolean} keepsLines whether line feeds and tabs stay
 */
export function visible(text, keepsLines = false) {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => {
    if (character === "\n") return keepsLines ? character : "↵";
    if (character === "\t") return keepsLines ? character : "⇥";
    return `‹U+${Number(character.codePointAt(0)).toString(16).toUpperCase().padStart(4, "0")}›`;
  });
}

const grouped = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });

/** @param {number | bigint | null | undefined} value */
export function count(value) {
  return value == null ? UNKNOWN : grouped.format(value);
}

/** @param {number | bigint | null} value @param {string} noun */
export function counted(value, noun) {
  return value === null ? `an unknown number of ${noun}s` : `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;
}

/** @param {number | null | undefined} perSecond */
export function rate(perSecond) {
  if (perSecond == null) return UNKNOWN;
  return `${perSecond > 0 && perSecond < 10 ? perSecond.toFixed(1) : count(perSecond)}/s`;
}

/** @param {number | null | undefined} bytes */
export function size(bytes) {
  if (bytes == null) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = bytes < 1024 ? 0 : Math.floor(Math.log2(bytes) / 10);
  const value = bytes / 1024 ** power;
  return `${value.toFixed(power > 0 && value < 100 ? 1 : 0)} ${units[power]}`;
}

/** @param {number | null} ms */
export function duration(ms) {
  if (ms === null) return UNKNOWN;
  /** @type {[number, string][]} */
  const units = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]];
  const [length, unit] = units.find(([length]) => ms >= length) ?? [1, "ms"];
  const value = ms / length;
  return `${value < 10 ? Number(value.toFixed(1)) : count(value)} ${unit}`;
}

/**
 * Returns the local time. A producer chooses the timestamp, so one that is no date stays a number.
 * @param {string | number | null} ms since 1970
 */
export function time(ms, hasMilliseconds = false) {
  if (ms === null || Number(ms) === -1) return UNKNOWN;
  const offset = new Date(Number(ms)).getTimezoneOffset() * 60_000;
  const local = new Date(Number(ms) - offset);
  if (Number(ms) < 0 || !(local.getUTCFullYear() <= 9999)) return String(ms);
  return local.toISOString().slice(0, hasMilliseconds ? 23 : 19).replace("T", " ");
}

/** The zone in which the page shows and reads times. */
export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** The empty string is a valid id of a group or a client, and a link to it needs a text. @param {string?} id */
export function named(id) {
  if (id === null) return UNKNOWN;
  return id.trim() === "" ? `"${id}"` : id;
}
