// The difference between two texts, by lines.

/** Beyond this, the changed part counts as replaced. */
const CELLS_MAX = 4_000_000;

/**
 * Returns each line after its mark: a minus, a plus or a space.
 * @param {string[]} old @param {string[]} now
 */
export function diff(old, now) {
  let [head, tail] = [0, 0];
  const shorter = Math.min(old.length, now.length);
  while (head < shorter && old[head] === now[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
  const same = (/** @type {string[]} */ lines) => lines.map((line) => `  ${line}`);
  const middle = changes(old.slice(head, old.length - tail), now.slice(head, now.length - tail));
  return [...same(old.slice(0, head)), ...middle, ...same(old.slice(old.length - tail))];
}

/** Keeps a longest common subsequence. @param {string[]} old @param {string[]} now */
function changes(old, now) {
  if (old.length * now.length > CELLS_MAX) return [...old.map((line) => `- ${line}`), ...now.map((line) => `+ ${line}`)];
  const common = Array.from({ length: old.length + 1 }, () => new Uint16Array(now.length + 1));
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = now.length - 1; j >= 0; j--) {
      common[i][j] = old[i] === now[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const lines = [];
  for (let [i, j] = [0, 0]; i < old.length || j < now.length;) {
    if (old[i] === now[j]) {
      lines.push(`  ${old[i++]}`);
      j++;
    } else if (j === now.length || (i < old.length && common[i + 1][j] >= common[i][j + 1])) {
      lines.push(`- ${old[i++]}`);
    } else {
      lines.push(`+ ${now[j++]}`);
    }
  }
  return lines;
}
