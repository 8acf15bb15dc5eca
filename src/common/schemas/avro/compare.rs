//! Whether a reader can read all that a writer can write, by the rules of Java's
//! `SchemaCompatibility`. Logical types are ignored there.
//!
//! In messages, `Comparison::fail` fills in the words READER, WRITER, PATH and DETAIL.

use indexmap::IndexMap;

use super::model::{Avro, Body, Field, Kind, Named, Type};
use crate::comparison::{Compared, Comparison};

pub(crate) fn compare(it: &mut Comparison<'_>, reader: &Avro, writer: &Avro) -> Compared {
    let pair = Pair {
        reader,
        writer,
        field: None,
    };
    pair.types(it, &reader.types[reader.root], &writer.types[writer.root])
}

/// The reader's and the writer's schema in a comparison.
#[derive(Clone, Copy)]
struct Pair<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    /// The innermost field around the compared types.
    field: Option<&'a str>,
}

impl<'a> Pair<'a> {
    /// Reports a broken rule, with the name of the enclosing field if there is one.
    fn fail(self, it: &mut Comparison<'_>, rule: &str, why: &str, detail: &dyn std::fmt::Display) {
        match self.field {
            Some(field) => {
                let detail = format_args!("{detail} (field {field})");
                it.fail(rule, why, &detail);
            }
            None => it.fail(rule, why, detail),
        }
    }

    /// Compares a type of the reader with one of the writer. Every branch of a writer's union must
    /// be readable.
    fn types(self, it: &mut Comparison<'_>, reader: &'a Type, writer: &'a Type) -> Compared {
        let readers = &self.reader.types;
        let writers = &self.writer.types;
        it.budget.spend(1)?;
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                branches.iter().enumerate().try_for_each(|(at, branch)| {
                    it.at(&at, |it| self.types(it, reader, &writers[*branch]))
                })
            }
            (Kind::Union(branches), _) => self.any_branch(it, branches, writer),
            (Kind::Array(read), Kind::Array(written)) | (Kind::Map(read), Kind::Map(written)) => {
                let key = if reader.keyword() == "map" {
                    "values"
                } else {
                    "items"
                };
                it.at(&key, |it| {
                    it.nested(|it| self.types(it, &readers[*read], &writers[*written]))
                })
            }
            (Kind::Named(read), Kind::Named(written)) if reader.keyword() == writer.keyword() => {
                self.named(it, read, written)
            }
            _ => {
                let read = reader.keyword();
                let written = writer.keyword();
                if read != written && !is_promoted(written, read) {
                    let read = read.to_uppercase();
                    let written = written.to_uppercase();
                    let detail = format_args!(
                        "reader type: {read} not compatible with writer type: {written}"
                    );
                    let why = "At PATH, READER cannot read the type of WRITER: DETAIL";
                    self.fail(it, "TYPE_MISMATCH", why, &detail);
                }
                Ok(())
            }
        }
    }

    /// Reports a failure unless some branch of the reader's union can read `writer`.
    fn any_branch(self, it: &mut Comparison<'_>, branches: &[usize], writer: &'a Type) -> Compared {
        for branch in branches.iter().map(|it| &self.reader.types[*it]) {
            if it.would_pass(|it| it.nested(|it| self.types(it, branch, writer)))? {
                return Ok(());
            }
        }
        let why = "At PATH, no branch of the union in READER can read this type of WRITER: DETAIL";
        self.fail(it, "MISSING_UNION_BRANCH", why, &writer.full_name());
        Ok(())
    }

    /// Compares two records, two enums or two fixed types: first their names, then their contents.
    fn named(self, it: &mut Comparison<'_>, reader: &'a Named, writer: &'a Named) -> Compared {
        // In Java, an alias without a namespace does not count for a type with one.
        let has_alias = reader.aliases.contains(&writer.name)
            && (reader.name.namespace().is_empty() || !writer.name.namespace().is_empty());
        if reader.name.short() != writer.name.short() && !has_alias {
            it.at(&"name", |it| {
                let why = "At PATH, READER has neither the name nor an alias for DETAIL";
                self.fail(it, "NAME_MISMATCH", why, &writer.name.0);
                Ok(())
            })?;
            if it.is_trial() {
                return Ok(());
            }
        }
        it.once((reader, writer), |it| match (&reader.body, &writer.body) {
            (
                Body::Record { fields, .. },
                Body::Record {
                    fields: written, ..
                },
            ) => it.at(&"fields", |it| {
                for (at, (name, field)) in fields.iter().enumerate() {
                    it.at(&at, |it| self.field(it, name, field, written))?;
                }
                Ok(())
            }),
            _ => self.values(it, &reader.body, &writer.body),
        })
    }

    /// Compares the sizes of two fixed types, or the symbols of two enums.
    fn values(self, it: &mut Comparison<'_>, reader: &Body, writer: &Body) -> Compared {
        match (reader, writer) {
            (Body::Fixed(read), Body::Fixed(written)) if read != written => it.at(&"size", |it| {
                let why = "At PATH, the size in READER differs from that in WRITER: DETAIL";
                self.fail(
                    it,
                    "FIXED_SIZE_MISMATCH",
                    why,
                    &format_args!("{read} and {written}"),
                );
                Ok(())
            }),
            (
                Body::Enum {
                    symbols,
                    default: None,
                },
                Body::Enum {
                    symbols: written, ..
                },
            ) => {
                written
                    .iter()
                    .try_for_each(|symbol| it.budget.spend_on(symbol))?;
                let missing: Vec<_> = written.difference(symbols).map(String::as_str).collect();
                it.at(&"symbols", |it| {
                    if !missing.is_empty() {
                        let why = "At PATH, READER has no default, and lacks these symbols of WRITER: DETAIL";
                        self.fail(it, "MISSING_ENUM_SYMBOLS", why, &missing.join(", "));
                    }
                    Ok(())
                })
            }
            _ => Ok(()),
        }
    }

    /// Compares a field of the reader with the writer's field of the same name or alias. Without
    /// one, the reader needs a default.
    fn field(
        self,
        it: &mut Comparison<'_>,
        name: &'a String,
        field: &'a Field,
        written: &'a IndexMap<String, Field>,
    ) -> Compared {
        let names = || std::iter::once(name).chain(&field.aliases);
        names().try_for_each(|name| it.budget.spend_on(name))?;
        let mut found = names().filter_map(|name| written.get(name));
        match (found.next(), found.next()) {
            (Some(written), None) => {
                let inner = Self {
                    field: Some(name),
                    ..self
                };
                let reader = &self.reader.types[field.of];
                let writer = &self.writer.types[written.of];
                return it.at(&"type", |it| inner.types(it, reader, writer));
            }
            (Some(_), Some(_)) => {
                let why = "The field 'DETAIL' at PATH in READER matches several fields of WRITER";
                it.fail("AMBIGUOUS_FIELD", why, name);
            }
            (None, _) if field.default.is_none() => {
                let why =
                    "The field 'DETAIL' at PATH in READER has no default, and WRITER lacks it";
                it.fail("READER_FIELD_MISSING_DEFAULT_VALUE", why, name);
            }
            (None, _) => {}
        }
        Ok(())
    }
}

/// Whether Avro's schema resolution converts the `written` primitive type to the `read` one.
fn is_promoted(written: &str, read: &str) -> bool {
    matches!(
        (written, read),
        ("int", "long" | "float" | "double")
            | ("long", "float" | "double")
            | ("float", "double")
            | ("string", "bytes")
            | ("bytes", "string")
    )
}
