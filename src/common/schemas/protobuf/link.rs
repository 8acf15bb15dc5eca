//! Parses a Protobuf file and its imports, and resolves their names. An import is a reference or one
//! of the built-in files, and is never looked for anywhere else.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::{DescriptorProto, FileDescriptorProto};

use super::print::{Style, for_each_options, print};
use super::{binary, guard, normalize};
use crate::context::Import;
use crate::json::position;
use crate::limits::{Budget, Invalid, invalid, shortened};

/// The name that Confluent's registry gives to the file of a schema.
const ROOT: &str = "default";
const BUILT_IN: &str = include_str!("built_in.txt");
const IMPORT_DEPTH_MAX: usize = 100;

pub(crate) struct Protobuf {
    /// As it was written: names are relative, and options are not interpreted.
    written: FileDescriptorProto,
    /// Without the options that have no effect on records.
    pub(super) linked: FileDescriptor,
    imports: DescriptorPool,
}

pub(crate) fn parse(
    text: &str,
    imports: &[Import<'_>],
    budget: &Budget,
) -> Result<Protobuf, Invalid> {
    without_panic(|| {
        let mut linker = Linker {
            pool: DescriptorPool::new(),
            texts: imports.iter().map(|it| (it.name, it.text)).collect(),
            importing: Vec::new(),
            budget,
        };
        let written = linker.read(ROOT, text)?;
        let mut pool = linker.pool.clone();
        Ok(Protobuf {
            linked: add(&mut pool, without_options(&written))?,
            written,
            imports: linker.pool,
        })
    })
}

/// prost-reflect relies on the definitions of google.protobuf, which a schema can replace.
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

    pub(crate) fn normalized(&self) -> String {
        let file = normalize::normalized(&self.written, self.linked.file_descriptor_proto());
        print(&file, Style::Normalized)
    }

    pub(crate) fn without_extensions(&self) -> String {
        fn strip(message: &mut DescriptorProto) {
            (message.extension, message.extension_range) = Default::default();
            message.nested_type.iter_mut().for_each(strip);
        }
        let mut file = self.written.clone();
        file.extension.clear();
        file.message_type.iter_mut().for_each(strip);
        for_each_options(&mut file, &|options| {
            options.retain(|it| !it.name.iter().any(|it| it.is_extension))
        });
        print(&file, Style::Canonical)
    }

    /// The descriptor in base64. It has no options if one of them is unknown or has a wrong value.
    pub(crate) fn serialized(&self) -> String {
        let complete = without_panic(|| add(&mut self.imports.clone(), self.written.clone()));
        BASE64_STANDARD.encode(complete.as_ref().unwrap_or(&self.linked).encode_to_vec())
    }
}

struct Linker<'a> {
    pool: DescriptorPool,
    texts: HashMap<&'a str, &'a str>,
    /// The files whose imports are being added.
    importing: Vec<String>,
    budget: &'a Budget,
}

impl Linker<'_> {
    /// Returns a file whose imports are in the pool.
    fn read(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto, Invalid> {
        let mut file = match binary::decode(text, self.budget)? {
            Some((bytes, file)) => {
                self.import_all(&file)?;
                let file = binary::as_written(&bytes, file, &self.pool)?;
                parse_text(&print(&file, Style::Canonical), self.budget)?
            }
            None => parse_text(text, self.budget)?,
        };
        file.name = Some(name.to_owned());
        self.import_all(&file)?;
        Ok(file)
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
            without_options(&self.read(name, text)?)
        } else {
            return invalid(format!("the import {quoted} is not among the references"));
        };
        self.importing.pop();
        let in_import = |why| Invalid(format!("in the reference {quoted}, {why}"));
        add(&mut self.pool, file).map(drop).map_err(in_import)
    }
}

fn built_in(name: &str) -> Option<&'static str> {
    let mut files = BUILT_IN.split("\n// file ").skip(1);
    files.find_map(|it| it.strip_prefix(name)?.strip_prefix('\n'))
}

fn parse_text(text: &str, budget: &Budget) -> Result<FileDescriptorProto, Invalid> {
    let text = guard::check_text(text, budget)?;
    let mut file = protox_parse::parse(ROOT, &text).map_err(|why| {
        let at = position(&text, why.span().map_or(text.len(), |it| it.start));
        Invalid(format!("{} at {at}", shortened(&why.to_string())))
    })?;
    file.source_code_info = None;
    guard::check_descriptor(&file, budget)?;
    file.message_type.iter_mut().for_each(normalize::imply);
    Ok(file)
}

/// Confluent's registry accepts options that are not defined, so they must not fail the linking.
fn without_options(file: &FileDescriptorProto) -> FileDescriptorProto {
    const EFFECTIVE: [&str; 4] = [
        "map_entry",
        "allow_alias",
        "packed",
        "message_set_wire_format",
    ];
    let mut file = file.clone();
    for_each_options(&mut file, &|options| {
        options.retain(|it| matches!(&it.name[..], [name] if !name.is_extension && EFFECTIVE.contains(&name.name_part.as_str())));
    });
    file
}

fn add(pool: &mut DescriptorPool, file: FileDescriptorProto) -> Result<FileDescriptor, Invalid> {
    let name = file.name().to_owned();
    let added = pool.add_file_descriptor_proto(file);
    added.map_err(|why| Invalid(shortened(&why.to_string())))?;
    pool.get_file_by_name(&name)
        .map_or_else(|| invalid("it has no name"), Ok)
}
