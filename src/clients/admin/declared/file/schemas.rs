//! The schemas of the file, by subject.

use super::fields::{self, Fields};
use crate::declared::mistakes::Mistakes;
use crate::declared::resources::Subject;
use crate::declared::yaml::Entry;
use barnabas_schemas::level::Level;
use barnabas_schemas::limits::Budget;
use barnabas_schemas::schema::{Age, Format, Import, Schema};

const FIELDS: [&str; 5] = ["file", "schema", "type", "compatibility", "references"];
/// The largest schema file, which is the default of `max.message.bytes`.
const SCHEMA_BYTES_MAX: u64 = 1 << 20;
/// The most bytes of all schemas together.
const ALL_BYTES_MAX: usize = 64 << 20;

/// Returns the text of a file with a relative name, up to a number of bytes.
type ReadFile<'a> = &'a dyn Fn(&str, u64) -> Result<String, String>;

pub(super) fn read(
    schemas: &Entry,
    read_file: ReadFile<'_>,
    mistakes: &mut Mistakes,
) -> Vec<Subject> {
    let entries = fields::entries(&schemas.node, schemas.line, "schemas", mistakes);
    let mut subjects = Vec::new();
    let mut bytes = 0;
    for (at, entry) in entries.iter().enumerate() {
        let subject = read_subject(entry, read_file, mistakes);
        let is_later = |name: &str| entries[at..].iter().any(|it| &*it.key == name);
        if let Some((_, name)) = subject.references.iter().find(|it| is_later(&it.1)) {
            mistakes.add(
                entry.line,
                format!("the subject {name} must come before those that refer to it"),
            );
        }
        check(&subject, &subjects, mistakes);
        bytes += subject.versions.iter().map(|it| it.1.len()).sum::<usize>();
        if bytes > ALL_BYTES_MAX {
            mistakes.add(
                entry.line,
                format!("the schemas have more than {} MiB", ALL_BYTES_MAX >> 20),
            );
            break;
        }
        subjects.push(subject);
    }
    subjects
}

fn read_subject(entry: &Entry, read_file: ReadFile<'_>, mistakes: &mut Mistakes) -> Subject {
    const VERSIONS_MAX: usize = 100;
    let line = entry.line;
    mistakes.check(line, fields::check_name("subject", &entry.key));
    let entries = fields::entries(&entry.node, line, "a subject", mistakes);
    let fields = Fields::new(entries, "a subject", &FIELDS, mistakes);
    let files = fields
        .get("file")
        .and_then(|it| fields::texts(it, mistakes))
        .unwrap_or_default();
    let mut versions = Vec::from_iter(
        fields
            .text("schema", mistakes)
            .map(|it| ("the schema".to_owned(), it.1.to_owned())),
    );
    if files.is_empty() == fields.get("schema").is_none() || files.len() > VERSIONS_MAX {
        mistakes.add(
            line,
            format!("a subject needs either a schema, or from 1 to {VERSIONS_MAX} files"),
        );
    }
    for name in files.iter().take(VERSIONS_MAX) {
        let text = read_file(name, SCHEMA_BYTES_MAX).map_err(|why| format!("{name} {why}"));
        versions.extend(
            mistakes
                .check(line, text)
                .map(|text| ((*name).to_owned(), text)),
        );
    }
    let format = match fields.text("type", mistakes) {
        Some((line, name)) => {
            let format = Format::parse(&name.to_uppercase());
            mistakes.check(
                line,
                format.ok_or_else(|| "type must be AVRO, PROTOBUF or JSON".to_owned()),
            )
        }
        None => match files.first().and_then(|it| it.rsplit('.').next()) {
            Some(it) if it.eq_ignore_ascii_case("proto") => Some(Format::Protobuf),
            Some(it) if it.eq_ignore_ascii_case("json") => Some(Format::Json),
            _ => None,
        },
    };
    let level = fields
        .text("compatibility", mistakes)
        .and_then(|(line, name)| {
            let wrong = || {
                format!(
                    "compatibility must be one of {}",
                    Level::ALL.map(Level::name).join(", ")
                )
            };
            mistakes.check(line, Level::parse(name).ok_or_else(wrong))
        });
    let references = fields
        .get("references")
        .map(|it| fields::entries(&it.node, it.line, "references", mistakes));
    let references = references.unwrap_or_default().iter().filter_map(|it| {
        Some((
            it.key.to_string(),
            fields::text(&it.node, it.line, "a reference", mistakes)?.to_owned(),
        ))
    });
    Subject {
        line,
        name: entry.key.to_string(),
        format: format.unwrap_or_default(),
        references: references.collect(),
        versions,
        level,
    }
}

/// Reports the schemas of a subject that do not parse. `earlier` has the subjects before it in the
/// file, which supply its imports. Nothing is checked if it refers to a subject that is not in the
/// file.
fn check(subject: &Subject, earlier: &[Subject], mistakes: &mut Mistakes) -> Option<()> {
    let mut imports = Vec::new();
    let mut needed: Vec<_> = subject.references.iter().collect();
    // Each subject refers only to earlier ones.
    for other in earlier.iter().rev() {
        let names: Vec<_> = needed.extract_if(.., |it| it.1 == other.name).collect();
        for (name, _) in &names {
            imports.push(Import {
                name,
                text: &other.versions.last()?.1,
            });
        }
        needed.extend(other.references.iter().filter(|_| !names.is_empty()));
    }
    imports.reverse();
    imports.dedup_by_key(|it| it.name);
    for (source, text) in subject.versions.iter().filter(|_| needed.is_empty()) {
        if let Err(why) = Schema::parse(subject.format, text, &imports, Age::New, &Budget::new()) {
            mistakes.add(
                subject.line,
                format!(
                    "{source} is no valid schema of the type {}: {why}",
                    subject.format.name()
                ),
            );
        }
    }
    Some(())
}
