// Turns settings into arguments of `barnabas dev`, which validates their values.
"use strict";

const NAMES = "nodes, firstNodeId, topics, resources, options, reset and keepTopics";

/** @param {import("./types").Settings} settings */
function toArguments({ nodes, firstNodeId, topics = [], resources, options = {}, reset, keepTopics = [], ...unknown }) {
  const [misspelled] = Object.keys(unknown);
  if (misspelled) throw new TypeError(`${misspelled} is none of ${NAMES}`);
  const words = [];
  if (nodes !== undefined) words.push(`--nodes=${nodes}`);
  if (firstNodeId !== undefined) words.push(`--first-node-id=${firstNodeId}`);
  for (const topic of topics) words.push(`--topic=${topic}`);
  if (resources) words.push(`--resources=${resources}`);
  for (const [name, value] of Object.entries(options)) words.push(`--override=${name}=${value}`);
  if (reset !== undefined) words.push(`--reset=${reset}`);
  for (const topic of keepTopics) words.push(`--keep-topic=${topic}`);
  return words;
}

module.exports = { toArguments };
