// One record with all its bytes.

/** @import { Attributes } from "../libraries.js" */
/** @import { Selection } from "../search.js" */
/** @import { Data, KafkaRecord } from "../types.js" */
import { fromBase64 } from "../bytes.js";
import { download } from "../export.js";
import { component, h, useMemo } from "../libraries.js";
import { FORMATS, content, encodingOf, preview } from "../parts/data.js";
import { Dialog } from "../parts/dialog.js";
import { button, select } from "../parts/forms.js";
import { badge } from "../parts/layout.js";
import { loaded, warnings } from "../parts/states.js";
import { Table, numberColumn } from "../parts/table.js";
import { usePoll } from "../polling.js";
import { readWhole } from "../reading.js";
import { parameter, setQuery } from "../route.js";
import { ZONE, counted, size, time } from "../text.js";

/**
 * @typedef {{selection: Selection, partition: number, offset: string, close: () => void, resending: Attributes,
 *   resend: ((record: KafkaRecord) => void) | null}} Properties
 */

/** Longer values of headers do not fit into a row. */
const HEADER_PREVIEW_BYTES = 80;

export const RecordDialog = component((/** @type {Properties} */ { selection, partition, offset, close, resend, resending }) => {
  const { topic } = selection;
  const polled = usePoll(() => readWhole(selection, { partition, offset }), "record", Infinity);
  const record = polled.data;
  const format = parameter("format");
  // The view behind the dialog is drawn again with each poll, and a large value takes long to format.
  const parts = useMemo(() => record && [
    part("Key", record.key, format, `${topic}-${partition}-${offset}.key.bin`),
    part("Value", record.value, format, `${topic}-${partition}-${offset}.value.bin`),
    headers(record, format),
  ], [record, format]);
  function sendAgain() {
    close();
    if (record) resend?.(record);
  }
  return Dialog({
    title: `Offset ${offset} of partition ${partition}`, close, isWide: true,
    content: h("div.stack",
      h("div.tools",
        h("span.progress.muted", record && `${time(record.timestamp, true)} ${ZONE} (timestamp ${record.timestamp})`),
        record && transactionBadge(record),
        h("div.inline", select("Show as", { value: format, set: (format) => setQuery({ format }) }, FORMATS))),
      warnings(record?.cut ? ["The console shows only a part of this record. A consumer can read all of it."] : []),
      loaded(polled, () => parts),
      h("div.actions.end", resend && button("Send again", sendAgain, { disabled: !record || record.cut, ...resending }), button("Close", close))),
  });
});

/** Marks a record that consumers with read_committed do not get. @param {KafkaRecord} record */
export function transactionBadge({ transaction }) {
  return transaction === "aborted" ? badge("aborted", "bad") : transaction === "open" && badge("open transaction", "warning");
}

/** @param {string} title @param {Data?} data @param {string} format @param {string} file */
function part(title, data, format, file) {
  const bytes = fromBase64(data?.base64 ?? "");
  const save = () => download(file, [bytes]);
  return h("section.part", { "aria-label": title },
    h("div.tools",
      h("h3", title),
      h("span.muted", data ? counted(data.size, "byte") : "null"),
      data && badge([encodingOf(data), data.message].join(" ").trim()),
      data?.schema !== undefined && badge(`schema ${data.schema}`, "accent"),
      data?.size === bytes.length && button("Download", save, { class: "quiet total", "aria-label": `Download the ${title.toLowerCase()}` })),
    data !== null && data.size > 0 && content(data, format));
}

/** @param {KafkaRecord} record @param {string} format */
function headers(record, format) {
  const ofHeaders = format === "decoded" || format === "json" ? "" : format;
  const shown = (/** @type {Data?} */ value) =>
    value && value.size > HEADER_PREVIEW_BYTES ? content(value, ofHeaders) : preview(value, ofHeaders);
  return h("section.part",
    h("div.tools", h("h3", "Headers"), h("span.muted", record.headers.length || "none")),
    Table({
      label: "Headers", rows: record.headers, pageRows: 20,
      columns: [
        { title: "Name", value: ({ name }) => name, style: "mono wraps" },
        { title: "Value", cell: ({ value }) => shown(value), style: "mono wide" },
        numberColumn("Size", ({ value }) => value?.size ?? null, size),
      ],
    }));
}
