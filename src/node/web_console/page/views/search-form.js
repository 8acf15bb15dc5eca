// The conditions of a search for records, in its form and in the URL.

/** @import { Selection } from "../search.js" */
/** @import { Topic } from "../types.js" */
import { component, h, useEffect } from "../libraries.js";
import { SCALARS } from "../parts/data.js";
import { DATE, DIGITS, button, form, input, numberOrNull, select, useFields } from "../parts/forms.js";
import { go, href, parameter } from "../route.js";
import { time } from "../text.js";

/** @typedef {{topic: Topic, follows: boolean, restart: () => void, stop: () => void}} Properties */

const STARTS = [["", "Newest"], ["earliest", "Earliest"], ["offset", "An offset"], ["time", "A time"]];

/** Returns the search in the URL. Its times are milliseconds since 1970, so a link works in every time zone. */
function searchOfUrl() {
  const digits = (/** @type {string} */ name) => (/^\d{1,19}$/.test(parameter(name)) ? parameter(name) : "");
  return {
    text: parameter("text"), key: parameter("key"), header: parameter("header"), headerValue: parameter("headerValue"),
    field: parameter("field"),
    fieldValue: parameter("fieldValue"),
    partition: digits("partition"), from: STARTS.find(([from]) => from === parameter("from"))?.[0] ?? "",
    offset: digits("offset"), since: digits("since"), until: digits("until"),
  };
}

/** @param {string} topic @returns {Selection} */
export function selectionOfUrl(topic) {
  const { partition, from, offset, ...conditions } = searchOfUrl();
  const type = (/** @type {string} */ name) => SCALARS.find(([type]) => type === parameter(name))?.[0];
  const filter = Object.fromEntries(Object.entries(conditions).filter(([, value]) => value !== ""));
  return {
    topic,
    partition: numberOrNull(partition),
    from: from || "newest",
    value: from === "offset" ? offset || "0" : from === "time" ? conditions.since || "0" : null,
    filter,
    types: { key: type("keyType"), value: type("valueType") },
    follows: parameter("follow") !== "",
  };
}

export const SearchForm = component((/** @type {Properties} */ { topic, follows, restart, stop }) => {
  const search = searchOfUrl();
  const local = (/** @type {string} */ ms) => ms && time(ms).replace(" ", "T");
  const fields = { ...search, since: local(search.since), until: local(search.until) };
  const { values, bind, setValues } = useFields(fields);
  useEffect(() => setValues(fields), [JSON.stringify(search)]);

  /** @param {boolean} follow */
  function submit(follow) {
    const ms = (/** @type {string} */ local) => (local && !follow ? new Date(local).getTime() : null);
    const from = follow ? "" : values.from;
    const url = href(["topics", topic.name, "records"], {
      ...values, from, offset: from === "offset" ? values.offset : null, since: from === "time" ? ms(values.since) : null,
      until: from && ms(values.until), follow: follow ? 1 : null, ...Object.fromEntries(["format", "keyType", "valueType"].map((name) => [name, parameter(name)])),
    });
    const before = JSON.stringify(selectionOfUrl(topic.name));
    go(url);
    if (JSON.stringify(selectionOfUrl(topic.name)) === before) restart();
  }
  const partitions = [["", "All"], ...topic.partitions.map(({ index }) => [String(index)])];
  return form("form.card.fields.search", () => submit(false),
    input("Text anywhere", bind("text"), { type: "search", placeholder: "In key, value or headers  ( / )" }),
    input("Exact key", bind("key")),
    input("Field", bind("field"), { placeholder: "buyer.city", required: values.fieldValue !== "" }),
    input("Value of field", bind("fieldValue")),
    input("Header name", bind("header")),
    input("Text in header", bind("headerValue")),
    select("Partition", bind("partition"), partitions),
    select("Start at", bind("from"), STARTS),
    values.from === "offset" && input("Offset", bind("offset"), { ...DIGITS, required: true }),
    values.from === "time" && input("Since", bind("since"), { ...DATE, required: true }),
    values.from !== "" && input("Until", bind("until"), DATE),
    h("div.actions",
      h("button.primary", "Search"),
      follows ? button("Stop following", stop) : button("Follow", () => submit(true)),
      Object.values(search).some(Boolean) && button("Clear", () => go(href(["topics", topic.name, "records"])))));
});
