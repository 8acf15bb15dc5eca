// What outlasts a tab: the session and the theme. A browser may forbid storage; the values then last as long as the tab.

/** @type {Map<string, string?>} */
const fallback = new Map();
// A proxy can serve the consoles of several clusters under different paths.
const PREFIX = `barnabas${new URL("..", import.meta.url).pathname.slice(0, -1)}.`;

/** @param {"session" | "theme"} name */
export function stored(name) {
  try {
    return localStorage.getItem(PREFIX + name);
  } catch {
    return fallback.get(name) ?? null;
  }
}

/** @param {"session" | "theme"} name @param {string?} value */
export function store(name, value) {
  try {
    if (value === null) localStorage.removeItem(PREFIX + name);
    else localStorage.setItem(PREFIX + name, value);
  } catch {
    fallback.set(name, value);
  }
}
