//! Reads the file with declared resources, and finds all its mistakes. docs/develop/resources.md has the
//! format.
//!
//! - `fields`: the shapes of values, and the fields of a mapping.
//! - `options`: the options of a topic or a group.
//! - `topics`, `groups`, `users`, `acls`, `quotas`, `schemas`: one kind of resource each.

mod acls;
mod fields;
#[cfg(test)]
pub(super) mod file_test;
mod groups;
mod options;
mod quotas;
mod schemas;
mod topics;
mod users;

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};

use self::fields::Fields;
use super::mistakes::Mistakes;
use super::resources::Resources;
use super::yaml;
use barnabas_config::{BrokerConfig, encoding};
use barnabas_os::disk::{Disk, FileVersion};

/// The largest file, which has room for 10,000 topics with several options each.
const FILE_BYTES_MAX: u64 = 2 << 20;

/// The node that will apply a file, whose options allow further checks.
#[derive(Clone, Copy)]
pub struct LocalNode<'a> {
    pub config: &'a BrokerConfig,
    /// Whether declared ACLs are a mistake, because they would have no effect.
    pub refuses_acls: bool,
}

/// The files that a reading has used or missed, as they were just before it.
#[derive(Debug, Default)]
pub struct FileVersions(Vec<(PathBuf, Option<FileVersion>)>);

impl FileVersions {
    /// Blocks on the file system.
    pub fn have_changed(&self) -> bool {
        let mut files = self.0.iter();
        files.any(|(path, version)| Disk.file_version(path).ok() != *version)
    }
}

/// Reads a file and the passwords that it refers to. An error has one message for each mistake.
pub fn read(path: &Path, node: Option<LocalNode<'_>>) -> Result<Resources, Vec<String>> {
    read_with(path, node, &read_text)
}

/// Like [`read`], and also returns what shows later whether the result is outdated.
pub fn read_with_versions(
    path: &Path,
    node: LocalNode<'_>,
) -> (Result<Resources, Vec<String>>, FileVersions) {
    let versions = RefCell::new(Vec::new());
    let read = read_with(path, Some(node), &|path, max_bytes| {
        let version = Disk.file_version(path).ok();
        versions.borrow_mut().push((path.to_owned(), version));
        read_text(path, max_bytes)
    });
    (read, FileVersions(versions.into_inner()))
}

/// Returns the text of a file, up to a number of bytes.
type ReadText<'a> = &'a dyn Fn(&Path, u64) -> Result<String, String>;

fn read_with(
    path: &Path,
    node: Option<LocalNode<'_>>,
    read_text: ReadText<'_>,
) -> Result<Resources, Vec<String>> {
    let name = path.display();
    let text = read_text(path, FILE_BYTES_MAX).map_err(|why| vec![format!("{name} {why}")])?;
    // A shell empties a file long before the program whose output it gets has written any.
    let mut lines = text.lines().map(str::trim);
    let is_empty = lines.all(|it| it.is_empty() || it.starts_with('#') || it == "---");
    if is_empty && node.is_some_and(|it| it.config.declared_resources_revoke_enable) {
        let remedy = "to revoke all that it has declared, write {} into it";
        return Err(vec![format!("{name} is empty; {remedy}")]);
    }
    parse(&text, path, node, read_text)
}

fn parse(
    text: &str,
    path: &Path,
    node: Option<LocalNode<'_>>,
    read_text: ReadText<'_>,
) -> Result<Resources, Vec<String>> {
    let mistakes = &mut Mistakes::default();
    let mut resources = Resources {
        source: path.display().to_string(),
        ..Resources::default()
    };
    if let Some(root) = yaml::parse(text, mistakes) {
        let mut entries = fields::entries(&root, root.line, "the file", mistakes).to_vec();
        // As in Compose files, such keys hold values for aliases.
        entries.retain(|entry| !entry.key.starts_with("x-"));
        let known = ["topics", "groups", "users", "quotas", "schemas"];
        let fields = Fields::new(&entries, "the file", &known, mistakes);
        if let Some(entry) = fields.get("topics") {
            resources.topics = topics::read(entry, node.map(|it| it.config), mistakes);
        }
        if let Some(entry) = fields.get("groups") {
            resources.groups = groups::read(entry, node.map(|it| it.config), mistakes);
        }
        let directory = path.parent().unwrap_or(path);
        let read_file = |name: &str, max| read_text(&directory.join(name), max);
        if let Some(entry) = fields.get("users") {
            resources.users = users::read(entry, &read_file, mistakes);
        }
        if let Some(entry) = fields.get("quotas") {
            resources.quotas = quotas::read(entry, mistakes);
        }
        if let Some(entry) = fields.get("schemas") {
            resources.schemas = schemas::read(entry, &read_file, mistakes);
            let without_registry = node.filter(|it| it.config.registry.is_none());
            if let Some(node) = without_registry.filter(|_| !resources.schemas.is_empty()) {
                let remedy = node.config.dev_brokers.map_or(
                    "set schema.registry.address",
                    |_| "add --registry HOST:PORT",
                );
                mistakes.add(
                    entry.line,
                    format!("this node serves no schema registry: {remedy}, or remove the schemas"),
                );
            }
        }
    }
    let acl_lines = resources.users.iter().flat_map(|user| user.acls.values());
    if let Some(line) = acl_lines
        .min()
        .filter(|_| node.is_some_and(|it| it.refuses_acls))
    {
        let remedy = match node.and_then(|it| it.config.dev_brokers) {
            Some(_) => "start barnabas dev again",
            None => "set authorizer.class.name",
        };
        let message = format!(
            "ACLs would have no effect, because this node has no authorizer: {remedy}, or remove them"
        );
        mistakes.add(*line, message);
    }
    let messages = std::mem::take(mistakes).into_messages(&resources.source);
    if messages.is_empty() {
        Ok(resources)
    } else {
        Err(messages)
    }
}

/// Reads a file in any of the encodings in which editors save it. The caller puts the name of the
/// file before an error, such as "cannot be read".
fn read_text(path: &Path, max_bytes: u64) -> Result<String, String> {
    match Disk.read_small(path, max_bytes) {
        Ok(bytes) => Ok(encoding::decode(&bytes).text),
        Err(why) if why.kind() == io::ErrorKind::FileTooLarge => {
            Err(format!("is larger than {} KiB", max_bytes >> 10))
        }
        Err(why) => Err(format!("cannot be read: {why}")),
    }
}
