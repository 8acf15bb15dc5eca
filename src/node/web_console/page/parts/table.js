// Tables that filter and sort all their rows, but draw only one page of them.

/** @import { Child, View } from "../libraries.js" */
import { component, h, useState } from "../libraries.js";
import { parameter, setQuery } from "../route.js";
import { UNKNOWN, count } from "../text.js";
import { button } from "./forms.js";
import { empty } from "./states.js";

/**
 * @template R
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: R) => string | number | bigint | null} [value] what is sorted; a string is also filtered
 * @property {(row: R) => Child} [cell] what is shown, if that is not the value
 * @property {string} [style] classes: "number", "mono", "wide", and "minor" for what a narrow window omits
 */
/**
 * @template R
 * @typedef {object} Properties
 * @property {string} label
 * @property {R[]} rows
 * @property {Column<R>[]} columns
 * @property {(row: R) => string} [rowKey] keeps the focus on its row when other rows come and go
 * @property {Child} [none] replaces a table without rows
 * @property {boolean} [isMain] whether the filter, the order and the page are in the URL
 * @property {boolean} [hasFilter]
 * @property {Child} [tools] further controls beside the filter
 * @property {string} [order] the title of the column that sorts at first, after a minus sign for a descending order
 * @property {number} [pageRows]
 */

const collator = new Intl.Collator("en", { numeric: true });

/** @type {<R>(properties: Properties<R>) => View} */
export const Table = component((/** @type {Properties<any>} */ properties) => {
  const { label, rows, columns, rowKey, none, isMain, hasFilter, tools, pageRows = 50 } = properties;
  const [own, setOwn] = useState({ filter: "", sort: "", page: "" });
  const state = isMain ? { filter: parameter("filter"), sort: parameter("sort"), page: parameter("page") } : own;
  /** @type {(changes: Partial<typeof own>) => void} */
  const change = isMain ? setQuery : (changes) => setOwn({ ...own, ...changes });

  const order = state.sort || properties.order || "";
  const matching = sorted(filtered(rows, columns, state.filter), columns, order);
  const pages = Math.ceil(matching.length / pageRows);
  const page = Math.max(1, Math.min(parseInt(state.page) || 1, pages));
  const first = (page - 1) * pageRows;
  const shown = matching.slice(first, first + pageRows);

  const header = (/** @type {Column<any>} */ { title, value, style }) => {
    const direction = order === title ? "ascending" : order === `-${title}` ? "descending" : undefined;
    const descends = direction ? direction === "ascending" : style?.includes("number");
    return h("th", { scope: "col", class: style, "aria-sort": direction },
      value ? button(title, () => change({ sort: descends ? `-${title}` : title, page: "" })) : title);
  };
  const onInput = (/** @type {{currentTarget: HTMLInputElement}} */ event) =>
    change({ filter: event.currentTarget.value, page: "" });
  const filterName = `Filter ${label.replace(/^[A-Z](?=[a-z])/, (letter) => letter.toLowerCase())}`;
  return h("div.table",
    hasFilter && h("div.tools",
      h("input", {
        type: "search", value: state.filter, onInput, onKeyDown: openMatch, placeholder: `${filterName}  ( / )`,
        "aria-label": filterName,
      }),
      tools,
      h("span.muted.total", matching.length < rows.length && `${count(matching.length)} of `, count(rows.length))),
    shown.length === 0
      ? (rows.length > 0 ? empty("Nothing matches the filter.", "Shorten it or clear it.") : none)
      : h("div.scroll", { tabIndex: 0, role: "group", "aria-label": label },
        h("table", { "aria-label": label },
          h("thead", h("tr", columns.map(header))),
          h("tbody", shown.map((row) => h("tr", { key: rowKey?.(row) },
            columns.map((column) => h("td", { class: column.style }, cell(column, row)))))))),
    pages > 1 && h("div.pages",
      h("span.muted", `${count(first + 1)} to ${count(first + shown.length)} of ${count(matching.length)}`),
      button("Previous", () => change({ page: String(page - 1) }), { disabled: page === 1 }),
      button("Next", () => change({ page: String(page + 1) }), { disabled: page === pages })));
});

/**
 * @template R
 * @param {string} title @param {(row: R) => number | null} value @param {(value: number | null) => string} format
 * @returns {Column<R>}
 */
export function numberColumn(title, value, format = count, style = "") {
  return { title, value, cell: (row) => format(value(row)), style: `number ${style}` };
}

/**
 * Offsets have no separators, because people copy them.
 * @template R
 * @param {string} title @param {(row: R) => string | null} offset
 * @returns {Column<R>}
 */
export function offsetColumn(title, offset, style = "") {
  const value = (/** @type {R} */ row) => {
    const digits = offset(row);
    return digits === null ? null : BigInt(digits);
  };
  return { title, value, style: `number ${style}` };
}

/** Opens the row with exactly that name, or else the first. @param {KeyboardEvent & {currentTarget: HTMLInputElement}} event */
function openMatch({ key, isComposing, currentTarget }) {
  if (key !== "Enter" || isComposing) return;
  const links = [...currentTarget.closest(".table")?.querySelectorAll("td:first-child a") ?? []];
  const match = links.find(({ textContent }) => textContent === currentTarget.value.trim()) ?? links[0];
  if (match instanceof HTMLElement) match.click();
}

/** @template R @param {Column<R>} column @param {R} row */
function cell(column, row) {
  return column.cell ? column.cell(row) : String(column.value?.(row) ?? UNKNOWN);
}

/** @template R @param {R[]} rows @param {Column<R>[]} columns @param {string} filter */
function filtered(rows, columns, filter) {
  const wanted = filter.trim().toLowerCase();
  if (!wanted) return rows;
  return rows.filter((row) => columns.some((column) => {
    const value = column.value?.(row);
    return typeof value === "string" && value.toLowerCase().includes(wanted);
  }));
}

/** Unknown values come last in both directions. @template R @param {R[]} rows @param {Column<R>[]} columns @param {string} order */
function sorted(rows, columns, order) {
  const value = columns.find(({ title }) => title === order.replace(/^-/, ""))?.value;
  if (!value) return rows;
  const sign = order.startsWith("-") ? -1 : 1;
  return rows.map((row) => ({ row, key: value(row) })).sort(({ key: a }, { key: b }) => {
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    if (typeof a === "string" || typeof b === "string") return sign * collator.compare(String(a), String(b));
    return sign * (Number(a > b) - Number(a < b));
  }).map(({ row }) => row);
}
