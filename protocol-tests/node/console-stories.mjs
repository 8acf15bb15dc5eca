// Stories of the modules of the console's page that need no browser.

import assert from "node:assert/strict";
import { test } from "node:test";

import { fromBase64, fromHex, toBase64, toText } from "../../src/node/web_console/page/bytes.js";
import { diff } from "../../src/node/web_console/page/diff.js";
import { csvCell, jsonLine } from "../../src/node/web_console/page/export.js";
import { indentedTokens } from "../../src/node/web_console/page/json.js";
import { Merge } from "../../src/node/web_console/page/merge.js";
import { hotRate, lagTrend, perSecond, sum } from "../../src/node/web_console/page/rates.js";
import { time, visible } from "../../src/node/web_console/page/text.js";

const trendOf = (...lags) => lagTrend(lags.map((value, at) => ({ time: at * 2000, value })));

test("indenting changes nothing but white space", () => {
  const indented = indentedTokens('{"a":[1.0,18446744073709551615,{}],"a" : "\\u0041,\\"{", "b":[ ]}').join("");
  assert.equal(indented, '{\n  "a": [\n    1.0,\n    18446744073709551615,\n    {}\n  ],\n  "a": "\\u0041,\\"{",\n  "b": []\n}');
  assert.equal(indentedTokens('{"a":'), null);
});

test("deep nesting does not square the output", () => {
  assert(indentedTokens("[".repeat(2000) + "]".repeat(2000)).join("").length < 250_000);
});

test("no cell begins a formula", () => {
  for (const text of ["=1", "+1", "-1", "@a", "  =1", "\t1", "\n=1", "＝1"]) assert.equal(csvCell(text), `"'${text}"`);
  assert.equal(csvCell('a="b",\r\n'), '"a=""b"",‹U+000D›\n"');
});

test("an export keeps null, empty and binary data apart", () => {
  const headers = [{ name: "h", value: { size: 0, base64: "" } }];
  const record = { partition: 0, offset: "9007199254740993", timestamp: "-1", key: null, value: { size: 1, base64: "/w==" }, headers };
  assert.deepEqual(JSON.parse(jsonLine("t", record)), {
    topic: "t", partition: 0, offset: "9007199254740993", timestamp: "-1", key: null, valueBase64: "/w==",
    headers: [{ name: "h", value: "" }],
  });
});

test("bytes survive their conversions", () => {
  const bytes = Uint8Array.from({ length: 300_000 }, (_, at) => at);
  assert.deepEqual(fromBase64(toBase64(bytes)), bytes);
  assert.equal(toText(fromHex("ef bb bf 61")), "\ufeffa");
  assert.deepEqual([toText(fromHex("61c3")), toText(fromHex("61c3"), true)], [null, "a"]);
  assert.deepEqual([fromHex("abc"), fromHex("0x")], [null, null]);
});

test("invisible characters become visible", () => {
  assert.equal(visible("a\u0000\u009b\u2066\u{e0041}\n"), "a‹U+0000›‹U+009B›‹U+2066›‹U+E0041›↵");
});

test("a timestamp that is no date stays a number", () => {
  assert.deepEqual(["-1", "-2", "9223372036854775807"].map((ms) => time(ms)), ["–", "-2", "9223372036854775807"]);
});

test("a rate is exact for large offsets, and unknown after a restart of its counter", () => {
  assert.equal(perSecond("9007199254740992", "9007199254740993", 500), 2);
  assert.deepEqual([perSecond(5, 4, 1000), perSecond(null, 4, 1000), perSecond(4, 4, 0), sum([1, null])], [null, null, null, null]);
});

test("a partition is hot at twice the mean of the others", () => {
  assert.deepEqual([[10, 10, 20], [10, 10, 19], [50], [0, 0.5]].map((rates) => rates.at(-1) >= hotRate(rates)), [true, false, false, false]);
});

test("the trend of a lag ignores the jumps of commits", () => {
  assert.deepEqual(trendOf(300, 200, 100), { kind: "shrinks", perSecond: 50, remainingMs: 2000 });
  assert.deepEqual(trendOf(100, 200, 300), { kind: "grows", perSecond: 50 });
  const kinds = [[10, 50, 90, 10, 50, 90, 10, 50], [7, 7, 7], [9, 8], [9, 0], [9, null]].map((lags) => trendOf(...lags).kind);
  assert.deepEqual(kinds, ["steady", "steady", "measuring", "none", "unknown"]);
});

test("a difference keeps the lines between two changes", () => {
  assert.deepEqual(diff([..."abcde"], [..."axcdye"]), ["  a", "- b", "+ x", "  c", "  d", "+ y", "  e"]);
  assert.deepEqual([diff([], ["a"]), diff(["a", "a"], ["a"])], [["+ a"], ["  a", "- a"]]);
});

test("a record waits for each partition that may have a newer one, unless that has no leader", () => {
  const range = (index, end) => ({ index, next: "0", end: String(end) });
  const merge = new Merge([range(0, 9), range(1, 9)], true);
  const records = [[8, 50], [3, 20]].map(([offset, time]) => ({ partition: 0, offset: String(offset), timestamp: String(time) }));
  merge.add({ cursor: [range(0, 0), range(1, 5)], records, times: { 1: 30 }, warnings: [] });
  assert.deepEqual([merge.take(9), merge.needed(), merge.rest()], [[records[0]], [range(1, 5)], [range(0, 4), range(1, 5)]]);
  merge.add({ cursor: [range(1, 5)], records: [], times: {}, warnings: ["no leader"] });
  assert.deepEqual([merge.take(9), merge.needed()], [[records[1]], [range(1, 5)]]);
});

test("a stray timestamp hides no newer records", () => {
  const cursor = [0, 1].map((index) => ({ index, next: "0", end: "0" }));
  const records = [[1, 5], [1, 90], [0, 50]].map(([partition, time]) => ({ partition, timestamp: String(time) }));
  const merge = new Merge(cursor, true);
  merge.add({ cursor, records, times: {}, warnings: [] });
  assert.deepEqual(merge.take(9), records);
});
