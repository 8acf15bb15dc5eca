// The frame around all views: the session, the navigation, the theme and the choice of the view.

/** @import { Session } from "./types.js" */
import { SESSION_CHANGED, call } from "./api.js";
import { component, h, render, useEffect, useState } from "./libraries.js";
import { button } from "./parts/forms.js";
import { badge, heading } from "./parts/layout.js";
import { Boundary, Notice, empty, loaded } from "./parts/states.js";
import { useCall } from "./polling.js";
import { QUERY_CHANGED, href, path } from "./route.js";
import { store, stored } from "./storage.js";
import { ZONE, visible } from "./text.js";
import { AccessView } from "./views/access.js";
import { Clients, Refusals } from "./views/clients.js";
import { ClusterView } from "./views/cluster.js";
import { Controls } from "./views/controls.js";
import { GroupView } from "./views/group.js";
import { Groups } from "./views/groups.js";
import { Login } from "./views/login.js";
import { MirrorView } from "./views/mirror.js";
import { BrokerView } from "./views/options.js";
import { SubjectView, Subjects } from "./views/schemas.js";
import { TopicView } from "./views/topic.js";
import { Topics } from "./views/topics.js";

const THEMES = ["system", "light", "dark"];
const SESSION_INTERVAL_MS = 10_000;

const Console = component(() => {
  const polled = useCall("session", {}, SESSION_INTERVAL_MS);
  const [, setChanges] = useState(0);
  const redraw = () => setChanges((changes) => changes + 1);
  useEffect(() => {
    for (const event of ["hashchange", QUERY_CHANGED]) addEventListener(event, redraw);
    // Another tab has logged in or out, or has changed the theme.
    for (const event of ["storage", SESSION_CHANGED]) addEventListener(event, polled.reload);
    // Charts do not follow the theme of the system by themselves.
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw);
    addEventListener("keydown", focusFilter);
  }, []);

  const theme = THEMES.find((name) => name === stored("theme")) ?? "system";
  useEffect(() => void (document.documentElement.dataset.theme = theme), [theme]);
  function switchTheme() {
    store("theme", THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]);
    redraw();
  }

  const [first, name, tab] = path();
  const section = first || "topics";
  useEffect(() => {
    document.title = visible([name, section, "Barnabas"].filter(Boolean).join(" · "));
    scrollTo(0, 0);
    // The link that had the focus is gone, and the keyboard would start at the top again.
    if (name !== undefined) focusMain();
  }, [section, name]);

  const session = polled.data;
  const isIn = session !== null && session.user !== null;
  return h("div.frame",
    h("header.side",
      h("button.skip", { onClick: focusMain }, "Skip to the content"),
      h("a.brand", { href: "#/topics" }, h("img", { src: new URL("icon.svg", import.meta.url).href, alt: "" }), "Barnabas"),
      isIn && navigation(session, section),
      h("div.about", isIn && about(session), button(`Theme: ${theme}`, switchTheme, { class: "quiet" }))),
    h("main", { tabIndex: -1, key: session?.user },
      session === null ? [heading("Console"), loaded(polled, () => null)]
      : !isIn ? Login({ session })
      : Boundary({ key: JSON.stringify([section, name]), content: view(session, section, name, tab) })),
    Notice({}));
});

/** @param {Session} session @param {string} current */
function navigation(session, current) {
  const sections = Object.entries({
    topics: "Topics",
    groups: "Groups",
    ...(session.hasRegistry && { schemas: "Schemas" }),
    ...(session.hasMirrors && { mirror: "Mirror" }),
    cluster: "Cluster",
    access: "Access",
    clients: "Clients",
    refusals: "Refused requests",
    ...(session.hasControls && !session.readOnly && { controls: "Controls" }),
  });
  return h("nav", { "aria-label": "Sections" }, sections.map(([section, title]) =>
    h("a", { href: href([section]), "aria-current": section === current ? "page" : undefined }, title)));
}

/** @param {Session} session */
function about(session) {
  async function logOut() {
    // The tab forgets the session even if the node is away.
    await call("logout").catch(() => null);
    store("session", null);
    location.reload();
  }
  return [
    session.readOnly && badge("read-only", "warning"),
    h("span.minor", session.node === null ? "No node runs" : `Node ${session.node}`, ` · ${session.version}`),
    h("span", `Times in ${ZONE}`),
    session.login !== "none" && h("span", session.user),
    session.login === "password" && button("Log out", logOut, { class: "quiet" }),
  ];
}

/** @param {Session} session @param {string} section @param {string | undefined} name @param {string | undefined} tab */
function view(session, section, name, tab) {
  if (section === "topics") return name ? TopicView({ session, name, tab }) : Topics({ session });
  if (section === "groups") return name === undefined ? Groups({}) : GroupView({ session, id: name, tab });
  if (section === "schemas") return name === undefined ? Subjects({ session }) : SubjectView({ session, name });
  if (section === "mirror") return MirrorView({});
  if (section === "cluster") return name ? BrokerView({ session, id: Number(name) }) : ClusterView({ session });
  if (section === "access") return AccessView({ session, principal: name || undefined });
  if (section === "clients") return Clients({});
  if (section === "refusals") return Refusals({});
  if (section === "controls" && session.hasControls && !session.readOnly) return Controls({});
  return [heading("No such view"), empty("This console has no view at this URL.", "Choose one in the navigation.")];
}

function focusMain() {
  document.querySelector("main")?.focus({ preventScroll: true });
}

/** @param {KeyboardEvent} event */
function focusFilter(event) {
  const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
  const filter = document.querySelector("input[type=search]");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || isTyping || !(filter instanceof HTMLElement)) return;
  event.preventDefault();
  filter.focus();
}

document.getElementById("unloaded")?.remove();
render(Console({}), /** @type {Element} */ (document.getElementById("console")));
