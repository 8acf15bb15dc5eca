// Reads the lines NAME=VALUE with which a cluster announces itself, on standard output or in a response.
"use strict";

/** @typedef {Record<string, string>} Variables */

/**
 * Reads up to the variable `last`, or else to the end, and leaves the stream open. Each WARNING becomes a warning of
 * the process, which runners show also when they hide the console of a passing test.
 * @param {import("node:stream").Readable} stream
 * @param {string} [last]
 * @returns {Promise<Variables>}
 */
function readVariables(stream, last) {
  /** @type {Variables} */
  const variables = {};
  let unfinished = "";
  return new Promise((resolve) => {
    stream.setEncoding("utf8").on("data", (chunk) => {
      const lines = (unfinished + chunk).split("\n");
      unfinished = lines.pop() ?? "";
      for (const line of lines) {
        const [, name, value] = /^(\w+)=(.*)/.exec(line) ?? [];
        if (name === "WARNING") process.emitWarning(value, "BarnabasWarning");
        else if (name) variables[name] = value;
      }
      if (last && last in variables) resolve(variables);
    });
    // A broken stream is closed too, and the caller finds a variable missing.
    stream.on("error", () => {});
    stream.on("close", () => resolve(variables));
  });
}

module.exports = { readVariables };
