// The subjects of the schema registry, and the versions of one.

/** @import { Session, Subject } from "../types.js" */
import { component, h, useState } from "../libraries.js";
import { code } from "../parts/data.js";
import { button, select } from "../parts/forms.js";
import { heading, link, stats } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { Table } from "../parts/table.js";
import { useCall } from "../polling.js";
import { useRights } from "../rights.js";
import { go, href, hrefWith, parameter } from "../route.js";
import { UNKNOWN, count } from "../text.js";
import { Register } from "./register.js";

const RegisterButton = component((/** @type {{name?: string, base?: Subject}} */ { name, base }) => {
  const [isOpen, setIsOpen] = useState(false);
  const rights = useRights("subject", name);
  return [
    rights.note("Write"),
    button(name === undefined ? "Register a schema" : "New version", () => setIsOpen(true), { class: "primary", ...rights.needs("Write") }),
    isOpen && Register({ name, base, close: () => setIsOpen(false) }),
  ];
});

export const Subjects = component((/** @type {{session: Session}} */ { session }) => [
  heading("Schemas", { actions: !session.readOnly && RegisterButton({}) }),
  loaded(useCall("subjects"), ({ subjects }) => Table({
    label: "Subjects", rows: subjects, rowKey: (name) => name, isMain: true, hasFilter: true, order: "Subject",
    none: empty("The registry has no subjects that you may see.", "A subject appears here when a serializer registers a schema."),
    columns: [{ title: "Subject", value: (name) => name, cell: (name) => link("schemas", name), style: "wide" }],
  })),
]);

export const SubjectView = component((/** @type {{session: Session, name: string}} */ { session, name }) => [
  heading(name, { parent: ["schemas", "Schemas"] }),
  loaded(useCall("subject", { name, version: parseInt(parameter("version")) || null }), (subject) => [
    stats([
      ["Type", subject.type],
      ["Schema id", String(subject.id)],
      ["Versions", count(subject.versions.length)],
      ["Compatibility", subject.compatibility ?? UNKNOWN],
    ]),
    h("div.heading", h("div.inline", select("Version", { value: String(subject.version), set: (version) => go(hrefWith({ version })) },
      subject.versions.map((version) => [String(version)]).reverse())),
    h("div.actions", !session.readOnly && RegisterButton({ name, base: subject }))),
    code(subject.schema),
    subject.references.length > 0 && [
      h("h2", "References"),
      Table({
        label: "References", rows: subject.references,
        columns: [
          { title: "Name", value: (reference) => reference.name, style: "mono wraps" },
          { title: "Schema", style: "wraps", cell: ({ subject, version }) =>
            h("a", { href: href(["schemas", subject], { version }) }, `${subject}, version ${version}`) },
        ],
      }),
    ],
  ]),
]);
