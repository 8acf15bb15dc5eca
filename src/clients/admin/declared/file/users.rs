//! The users of the file, and the sources of their passwords.

use std::sync::Arc;

use super::acls::{self, ACLS_MAX};
use super::fields::{self, Fields};
use crate::declared::mistakes::Mistakes;
use crate::declared::resources::User;
use crate::declared::yaml::Entry;
use barnabas_config::value::Password;
use barnabas_security::acl::WILDCARD;
use barnabas_security::scram::Mechanism;

const PASSWORD_BYTES_MAX: u64 = 4 << 10;

const PASSWORD_FIELDS: [&str; 3] = ["password", "password_file", "password_env"];

/// Returns the text of a file with a relative name, up to a number of bytes.
type ReadFile<'a> = &'a dyn Fn(&str, u64) -> Result<String, String>;

pub(super) fn read(
    users: &Entry,
    read_file: ReadFile<'_>,
    mistakes: &mut Mistakes,
) -> Vec<Arc<User>> {
    let mut all = Vec::new();
    let mut acl_count = 0;
    for entry in fields::entries(&users.node, users.line, "users", mistakes) {
        let Some(user) = read_user(entry, read_file, mistakes) else {
            continue;
        };
        acl_count += user.acls.len();
        if acl_count > ACLS_MAX {
            mistakes.add(
                entry.line,
                format!("the file has more than {ACLS_MAX} ACLs"),
            );
            break;
        }
        all.push(Arc::new(user));
    }
    all
}

fn read_user(entry: &Entry, read_file: ReadFile<'_>, mistakes: &mut Mistakes) -> Option<User> {
    let name = mistakes.check(entry.line, fields::check_name("user", &entry.key))?;
    if name.starts_with("User:") {
        mistakes.add(entry.line, "the name of a user is written without 'User:'");
    }
    let entries = fields::entries(&entry.node, entry.line, "a user", mistakes);
    let known = [&PASSWORD_FIELDS[..], &["mechanisms", "acls"]].concat();
    let fields = Fields::new(entries, "a user", &known, mistakes);
    let sources = Vec::from_iter(PASSWORD_FIELDS.iter().filter_map(|it| fields.get(it)));
    let password = match sources[..] {
        [] => None,
        [source] if name == WILDCARD => {
            mistakes.add(source.line, "'*' stands for all users, and has no password");
            None
        }
        [source] => read_password(source, read_file, mistakes),
        [first, second, ..] => {
            let message = format!("a user has either {} or {}", first.key, second.key);
            mistakes.add(second.line, message);
            None
        }
    };
    let mechanisms = match (fields.get("mechanisms"), sources.is_empty()) {
        (None, true) => Vec::new(),
        (None, false) => Mechanism::ALL.to_vec(),
        (Some(listed), true) => {
            mistakes.add(listed.line, "mechanisms needs a password");
            Vec::new()
        }
        (Some(listed), false) => read_mechanisms(listed, mistakes).unwrap_or_default(),
    };
    let mut user = User {
        line: entry.line,
        name: name.to_owned(),
        password,
        mechanisms,
        acls: Default::default(),
    };
    if let Some(entry) = fields.get("acls") {
        user.acls = acls::read(entry, &user.principal(), mistakes);
    }
    Some(user)
}

fn read_password(
    source: &Entry,
    read_file: ReadFile<'_>,
    mistakes: &mut Mistakes,
) -> Option<Password> {
    let text = fields::text(&source.node, source.line, &source.key, mistakes)?;
    // No message quotes the text, since a template may have put the password into any of the fields.
    let password = match &*source.key {
        "password_file" => read_file(text, PASSWORD_BYTES_MAX)
            .map(|content| content.trim_end_matches(['\r', '\n']).to_owned())
            .map_err(|why| format!("the file of password_file {why}")),
        "password_env" => std::env::var(text)
            .map_err(|_| "the variable of password_env is not set, or is not UTF-8".to_owned()),
        _ if is_placeholder(text) => {
            Err("placeholders are not replaced; use password_env or password_file".to_owned())
        }
        _ => Ok(text.to_owned()),
    };
    mistakes.check(source.line, password.and_then(check_password))
}

/// Whether a text is `${...}`, `$(...)` or `$NAME`. `$name` in lower case does not count, since it
/// may be a real password.
fn is_placeholder(text: &str) -> bool {
    match text.as_bytes() {
        [b'$', b'{', .., b'}'] | [b'$', b'(', .., b')'] => true,
        [b'$', b'A'..=b'Z' | b'_', rest @ ..] => rest
            .iter()
            .all(|it| matches!(it, b'A'..=b'Z' | b'0'..=b'9' | b'_')),
        _ => false,
    }
}

fn check_password(password: String) -> Result<Password, String> {
    let why = if password.is_empty() {
        "is empty"
    } else if password.len() as u64 > PASSWORD_BYTES_MAX {
        "is too long"
    } else if password.contains(char::is_control) {
        "contains a line break or another control character"
    } else {
        return Ok(Password::new(password));
    };
    Err(format!("the password {why}"))
}

fn read_mechanisms(listed: &Entry, mistakes: &mut Mistakes) -> Option<Vec<Mechanism>> {
    let names = fields::texts(listed, mistakes)?.into_iter();
    let named = names.map(|name| Mechanism::from_name(&name.to_ascii_uppercase()));
    let named: Option<Vec<Mechanism>> = named.collect();
    let Some(named) = named.filter(|it| !it.is_empty()) else {
        let message = "mechanisms must list SCRAM-SHA-256, SCRAM-SHA-512 or both";
        mistakes.add(listed.line, message);
        return None;
    };
    Some(
        Mechanism::ALL
            .into_iter()
            .filter(|it| named.contains(it))
            .collect(),
    )
}
