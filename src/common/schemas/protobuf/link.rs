//! Parses a Protobuf file and its imports, and resolves their names. An import is a reference or one
//! of the built-in files, and is never looked for anywhere else.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::FileDescriptorProto;

use super::bare_defaults::with_quoted_defaults;
use super::literal::Literal;
use super::print::{Style, is_map_entry, option_name, print};
use super::walk::{for_each_message, for_each_options};
use super::{binary, guard, names, normalize};
use crate::context::{Age, Import};
use crate::json::position;
use crate::limits::{Budget, Invalid, invalid, shortened};

/// The name that Confluent's registry gives to the file of a schema.
const ROOT: &str = "default";
/// The texts of the built-in files, each after a line `// file NAME`.
const BUILT_IN: &str = include_str!("built_in.txt");
const IMPORT_DEPTH_MAX: usize = 100;

/// A parsed and linked Protobuf schema.
pub struct Protobuf {
    /// The file as it was written: names are relative, and options are not interpreted.
    pub(super) written: FileDescriptorProto,
    /// The file with resolved names, without the options that have no effect on records.
    pub(super) linked: FileDescriptor,
    imports: DescriptorPool,
    /// Whether the schema arrived as a binary descriptor in base64, and not as text.
    pub(super) is_descriptor: bool,
}

pub(crate) fn parse(
    text: &str,
    imports: &[Import<'_>],
    age: Age,
    budget: &Budget,
) -> Result<Protobuf, Invalid> {
    without_panic(|| {
        let mut linker = Linker {
            pool: DescriptorPool::new(),
            texts: imports.iter().map(|it| (it.name, it.text)).collect(),
            importing: Vec::new(),
            budget,
        };
        let (mut written, is_descriptor) = linker.read(ROOT, text)?;
        if age == Age::New {
            check_options(&mut written)?;
        }
        let mut pool = linker.pool.clone();
        Ok(Protobuf {
            linked: add(&mut pool, without_options(&written))?,
            written,
            imports: linker.pool,
            is_descriptor,
        })
    })
}

/// Refuses an option with a malformed value, because Java's client could not read the schema.
fn check_options(file: &mut FileDescriptorProto) -> Result<(), Invalid> {
    let mut result = Ok(());
    for_each_options(file, &mut |_, options| {
        if let Some(it) = options.iter().find(|it| Literal::of(it).is_none()) {
            result = invalid(format!(
                "the value of the option {} is malformed",
                shortened(&option_name(it))
            ));
        }
    });
    result
}

/// Prints a stored text anew if its options have spaces within numbers or names, as in `{ min : - 1 }`.
/// Release 0.5 stored those, and Java's client cannot parse them.
pub fn repaired(text: &str, budget: &Budget) -> Option<String> {
    let mut values = text
        .lines()
        .filter_map(|it| it.split_once("= {"))
        .map(|it| it.1);
    let is_spaced = |value: &str| {
        let tokens = Vec::from_iter(guard::tokens(value));
        tokens.windows(3).any(|it| {
            matches!(it, ["-" | "." | "<", " ", _]) || (it[0] != ":" && it[1..] == [" ", "["])
        })
    };
    let file = values
        .any(is_spaced)
        .then(|| without_panic(|| parse_text(text, budget)))?;
    Some(print(&file.ok()?, Style::Canonical))
}

/// Turns a panic into an error. prost-reflect relies on the definitions of google.protobuf, and can
/// panic if a schema replaces them, or uses two custom options that have the same number.
pub(super) fn without_panic<T>(run: impl FnOnce() -> Result<T, Invalid>) -> Result<T, Invalid> {
    catch_unwind(AssertUnwindSafe(run))
        .unwrap_or_else(|_| invalid("its definitions cannot be used"))
}

impl Protobuf {
    pub(crate) fn canonical(&self) -> String {
        print(&self.written, Style::Canonical)
    }

    pub(crate) fn has_message(&self, full_name: &str) -> bool {
        let message = self.linked.parent_pool().get_message_by_name(full_name);
        message.is_some_and(|it| it.parent_file().name() == self.linked.name())
    }

    pub(crate) fn top_level_fields(&self) -> Vec<&str> {
        let fields = self.written.message_type.iter().flat_map(|it| &it.field);
        fields.map(|it| it.name()).collect()
    }

    /// The text without extensions, extension ranges and custom options.
    pub(crate) fn without_extensions(&self) -> String {
        let mut file = self.written.clone();
        file.extension.clear();
        for_each_message(&mut file.message_type, &mut |it| {
            (it.extension, it.extension_range) = Default::default()
        });
        for_each_options(&mut file, &mut |_, options| {
            options.retain(|it| !it.name.iter().any(|it| it.is_extension))
        });
        print(&file, Style::Canonical)
    }

    /// The descriptor in base64. It has no options if one of them is unknown or has a wrong value.
    pub(crate) fn serialized(&self) -> String {
        // The syntax is taken out for linking, so that `add` does not rename proto3 fields. It is
        // appended to the encoded bytes, since concatenated messages merge.
        let mut file = self.written.clone();
        // Map entries move behind the other nested messages, as in Confluent's registry, so that
        // each message has the index that Java's client counts in the text.
        for_each_message(&mut file.message_type, &mut |it| {
            it.nested_type.sort_by_key(is_map_entry)
        });
        let syntax = FileDescriptorProto {
            syntax: file.syntax.take(),
            ..FileDescriptorProto::default()
        };
        let link = |file| without_panic(|| add(&mut self.imports.clone(), file));
        let linked = link(file.clone()).or_else(|_| link(without_options(&file)));
        let bytes = linked.as_ref().unwrap_or(&self.linked).encode_to_vec();
        BASE64_STANDARD.encode([bytes, syntax.encode_to_vec()].concat())
    }
}

/// Loads the imports of a file into a descriptor pool.
struct Linker<'a> {
    pool: DescriptorPool,
    /// The texts of the schema's references, by import name.
    texts: HashMap<&'a str, &'a str>,
    /// The files whose imports are being added.
    importing: Vec<String>,
    budget: &'a Budget,
}

impl Linker<'_> {
    /// Parses a file and adds its imports to the pool. Also returns whether the text is a binary
    /// descriptor.
    fn read(&mut self, name: &str, text: &str) -> Result<(FileDescriptorProto, bool), Invalid> {
        let decoded = binary::decode(text, self.budget)?;
        let is_descriptor = decoded.is_some();
        let mut file = match decoded {
            Some((bytes, file)) => {
                self.import_all(&file)?;
                let file = binary::as_written(&bytes, file, &self.pool)?;
                parse_text(&print(&file, Style::Canonical), self.budget)?
            }
            None => parse_text(text, self.budget)?,
        };
        file.name = Some(name.to_owned());
        self.import_all(&file)?;
        Ok((file, is_descriptor))
    }

    fn import_all(&mut self, file: &FileDescriptorProto) -> Result<(), Invalid> {
        file.dependency.iter().try_for_each(|it| self.import(it))
    }

    fn import(&mut self, name: &str) -> Result<(), Invalid> {
        let quoted = shortened(name);
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(());
        }
        if name == ROOT || self.importing.iter().any(|it| it == name) {
            return invalid(format!("the import of {quoted} is circular"));
        }
        if self.importing.len() == IMPORT_DEPTH_MAX {
            return invalid(format!(
                "imports are nested more than {IMPORT_DEPTH_MAX} levels deep"
            ));
        }
        self.importing.push(name.to_owned());
        let file = if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            self.import_all(file.file_descriptor_proto())?;
            file.file_descriptor_proto().clone()
        } else if let Some(text) = self.texts.get(name).copied().or_else(|| built_in(name)) {
            without_options(&self.read(name, text)?.0)
        } else {
            return Err(Invalid::MissingImport(quoted));
        };
        self.importing.pop();
        let in_import = |why| Invalid::Other(format!("in the reference {quoted}, {why}"));
        add(&mut self.pool, file).map(drop).map_err(in_import)
    }
}

/// Whether an import of this file needs no reference.
pub fn is_built_in(name: &str) -> bool {
    DescriptorPool::global().get_file_by_name(name).is_some() || built_in(name).is_some()
}

fn built_in(name: &str) -> Option<&'static str> {
    let mut files = BUILT_IN.split("\n// file ").skip(1);
    files.find_map(|it| it.strip_prefix(name)?.strip_prefix('\n'))
}

/// Parses a text, also if Java's serializer has printed it with defaults that lack their quotes.
fn parse_text(text: &str, budget: &Budget) -> Result<FileDescriptorProto, Invalid> {
    match parse_tokens(text, budget) {
        Err(why) if text.contains("default") => with_quoted_defaults(text, budget)
            .and_then(|quoted| parse_tokens(&quoted, budget))
            .or(Err(why)),
        parsed => parsed,
    }
}

/// Parses a text within the limits of `guard`. If that fails, it tries again with hyphens in
/// package names, which Confluent's registry accepts.
fn parse_tokens(text: &str, budget: &Budget) -> Result<FileDescriptorProto, Invalid> {
    let text = guard::check_text(text, budget)?;
    let parsed = protox_parse::parse(ROOT, &text)
        .or_else(|why| names::parse_with_hyphens(ROOT, &text).ok_or(why));
    let mut file = parsed.map_err(|why| {
        let at = position(&text, why.span().map_or(text.len(), |it| it.start));
        Invalid::Other(format!("{} at {at}", shortened(&why.to_string())))
    })?;
    file.source_code_info = None;
    guard::check_descriptor(&file, budget)?;
    normalize::imply(&mut file);
    Ok(file)
}

/// Returns a copy with only the options that affect linking or encoding. Confluent's registry
/// accepts options that are not defined, so these must not fail the linking.
fn without_options(file: &FileDescriptorProto) -> FileDescriptorProto {
    const EFFECTIVE: [&str; 4] = [
        "map_entry",
        "allow_alias",
        "packed",
        "message_set_wire_format",
    ];
    let mut file = file.clone();
    for_each_options(&mut file, &mut |_, options| {
        options.retain(|it| matches!(&it.name[..], [name] if !name.is_extension && EFFECTIVE.contains(&name.name_part.as_str())));
    });
    for_each_message(&mut file.message_type, &mut normalize::unmark_false_entry);
    file
}

/// Links a file into `pool`, after renaming the fields whose names the linker would refuse as
/// conflicts.
pub(super) fn add(
    pool: &mut DescriptorPool,
    mut file: FileDescriptorProto,
) -> Result<FileDescriptor, Invalid> {
    for_each_message(&mut file.message_type, &mut names::separate_json_names);
    if file.syntax() == "proto3" {
        for_each_message(&mut file.message_type, &mut names::separate_field_names);
    }
    let name = file.name().to_owned();
    let added = pool.add_file_descriptor_proto(file);
    added.map_err(|why| Invalid::Other(shortened(&why.to_string())))?;
    pool.get_file_by_name(&name)
        .map_or_else(|| invalid("it has no name"), Ok)
}
