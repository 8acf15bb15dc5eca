//! The lines of the log about administrative changes, each with the client that has requested it.
//!
//! The active controller derives the changes of the metadata from its records. Brokers add the
//! changes that they execute themselves.

use std::collections::HashSet;
use std::fmt::Display;
use std::net::IpAddr;

use tracing::{Level, event};

use super::session::Session;
use barnabas_base::examples::{Examples, complete_lists};
use barnabas_base::logging::info;

/// The logger of all administrative changes.
pub const LOGGER: &str = "barnabas::audit";

/// A request with more changes of one kind is logged as a summary, and its single changes only at
/// the debug level.
const LINES_MAX: usize = 50;

/// The client and the API of a request. A forwarded request has those of the original client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    principal: String,
    address: IpAddr,
    client_id: Option<String>,
    api: &'static str,
}

/// One thing that a request has changed. No field may contain a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The message of the line, such as `deleted a topic`.
    action: &'static str,
    resource: String,
    /// The part of the resource that has changed, such as an option.
    key: Option<String>,
    old: Option<String>,
    new: Option<String>,
    is_routine: bool,
}

impl Requester {
    pub fn new(session: &Session, client_id: Option<&str>, api: &'static str) -> Self {
        Self {
            principal: session.principal.to_string(),
            address: session.peer.ip().to_canonical(),
            client_id: client_id.map(str::to_owned),
            api,
        }
    }

    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// Logs the changes of one request, after they have taken effect.
    pub fn log(&self, changes: impl IntoIterator<Item = Change>) {
        let principal = self.principal.as_str();
        let client_id = self.client_id.as_deref();
        let address = self.address;
        let api = self.api;
        let mut changes: Vec<Change> = changes.into_iter().collect();
        changes.sort_by_key(|change| change.action);
        for alike in changes.chunk_by(|change, next| change.action == next.action) {
            let action = alike[0].action;
            macro_rules! log_each {
                ($level:expr) => {
                    for Change { resource, key, old, new, .. } in alike {
                        event!(
                            target: LOGGER, $level,
                            resource, key, old, new, principal, %address, client_id, api,
                            "{action}"
                        );
                    }
                };
            }
            if alike.len() <= LINES_MAX {
                log_each!(Level::INFO);
                continue;
            }
            log_each!(Level::DEBUG);
            // A request that repeats an entry must not lengthen the log.
            let mut listed = HashSet::new();
            let names = alike
                .iter()
                .map(Change::name)
                .filter(|name| listed.insert(name.clone()));
            let lists = if alike[0].is_routine {
                vec![Examples::from_iter(names).to_string()]
            } else {
                complete_lists(names)
            };
            for names in lists {
                info!(
                    changes = alike.len(), names, principal, %address, client_id, api,
                    "summary: {action}"
                );
            }
        }
    }
}

impl Change {
    pub fn new(action: &'static str, resource: impl Display) -> Self {
        Self {
            action,
            resource: resource.to_string(),
            key: None,
            old: None,
            new: None,
            is_routine: false,
        }
    }

    /// Marks a change that destroys nothing and grants nothing. A summary names only a few such
    /// changes. It names all others, so that these cannot be hidden in a large request.
    pub fn routine(self) -> Self {
        let is_routine = true;
        Self { is_routine, ..self }
    }

    pub fn with_key(self, key: impl Display) -> Self {
        let key = Some(key.to_string());
        Self { key, ..self }
    }

    /// Adds the value before the change, if there was one.
    pub fn with_old(self, old: Option<impl Display>) -> Self {
        let old = old.map(|value| value.to_string());
        Self { old, ..self }
    }

    /// Adds the value after the change, if there is one.
    pub fn with_new(self, new: Option<impl Display>) -> Self {
        let new = new.map(|value| value.to_string());
        Self { new, ..self }
    }

    /// The change in a summary.
    fn name(&self) -> String {
        match (&self.key, self.new.as_ref().filter(|_| !self.is_routine)) {
            (Some(key), Some(new)) => format!("{} ({key}={new})", self.resource),
            (Some(detail), None) | (None, Some(detail)) => format!("{} ({detail})", self.resource),
            (None, None) => self.resource.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_the_key_of_a_change_and_its_new_value_unless_it_is_routine() {
        let change = || Change::new("changed an option", "t").with_old(Some(1));
        let set = || change().with_key("k").with_new(Some(2));
        assert_eq!(change().name(), "t");
        assert_eq!(change().with_key("k").name(), "t (k)");
        assert_eq!(change().with_new(Some(2)).name(), "t (2)");
        assert_eq!(set().name(), "t (k=2)");
        assert_eq!(set().routine().name(), "t (k)");
    }
}
