// The pieces from which views are laid out.

/** @import { Child } from "../libraries.js" */
import { h } from "../libraries.js";
import { href } from "../route.js";
import { named } from "../text.js";

/** @typedef {"" | "good" | "warning" | "bad" | "accent"} Tone */

/**
 * @param {string} title
 * @param {{parent?: [string, string], badges?: Child, actions?: Child}} parts `parent` is a section and its title
 */
export function heading(title, { parent, badges, actions } = {}) {
  return h("div.heading",
    h("div.title",
      parent && h("a.parent", { href: href([parent[0]]) }, parent[1]),
      h("h1", named(title)),
      badges),
    h("div.actions", actions));
}

/** @param {string[]} base @param {Record<string, string>} titles @param {string} current */
export function tabs(base, titles, current) {
  return h("nav.tabs", { "aria-label": "Tabs" }, Object.entries(titles).map(([tab, title]) =>
    h("a", { href: href([...base, tab]), "aria-current": tab === current ? "page" : undefined }, title)));
}

/** @param {string} title @param {...Child} content */
export function card(title, ...content) {
  return h("section.card", h("h2", title), content);
}

/** Shows the main figures of a view. @param {([string, Child] | [string, Child, Tone] | false)[]} figures */
export function stats(figures) {
  return h("dl.stats", figures.map((figure) =>
    figure && h("div", h("dt", figure[0]), h("dd", { class: figure[2] }, figure[1]))));
}

/** @param {string} text @param {Tone} tone */
export function badge(text, tone = "") {
  return h("span.badge", { class: tone }, text);
}

/** Shows the state of a group or a node. @param {string} state */
export function stateBadge(state) {
  if (/^(stable|running|leader|follower)$/i.test(state)) return badge(state, "good");
  if (/^(unreachable|fenced|crashed|failed|dead)$/i.test(state)) return badge(state, "bad");
  return badge(state, /^(empty|stopped)$/i.test(state) ? "" : "warning");
}

/** @param {"topics" | "groups" | "schemas" | "access"} section @param {string} name @param {...string} tab */
export function link(section, name, ...tab) {
  return h("a.name", { href: href([section, name, ...tab]) }, named(name));
}

/**
 * Draws shares of `whole` side by side. A text beside the bar must have the same values.
 * @param {number} whole @param {...[number | null, string]} parts each with its class
 */
export function bar(whole, ...parts) {
  return h("span.bar", { "aria-hidden": true }, parts.map(([value, tone]) =>
    h("span", { class: tone, style: { width: `${value && whole ? Math.min(100, (100 * value) / whole) : 0}%` } })));
}

/** @param {...[string, string]} entries each a class and its meaning */
export function legend(...entries) {
  return h("p.legend", entries.map(([tone, meaning]) => h("span", h("span.swatch", { class: tone }), meaning)));
}

/** @param {(number | null)[]} values */
export function largest(values) {
  return values.reduce((/** @type {number} */ most, value) => Math.max(most, value ?? 0), 0);
}
