//! The groups of the file.

use std::sync::Arc;

use super::fields::{self, Fields};
use super::options;
use crate::declared::mistakes::Mistakes;
use crate::declared::resources::{Group, Owner};
use crate::declared::yaml::Entry;
use barnabas_config::release::Release;
use barnabas_config::{BrokerConfig, alter};

pub(super) fn read(
    groups: &Entry,
    node: Option<&BrokerConfig>,
    mistakes: &mut Mistakes,
) -> Vec<Arc<Group>> {
    let entries = fields::entries(&groups.node, groups.line, "groups", mistakes).iter();
    let groups = entries.map(|entry| read_group(entry, node, mistakes));
    groups.map(Arc::new).collect()
}

fn read_group(entry: &Entry, node: Option<&BrokerConfig>, mistakes: &mut Mistakes) -> Group {
    mistakes.check(entry.line, fields::check_name("group", &entry.key));
    if entry.key.ends_with('*') {
        mistakes.add(
            entry.line,
            "options apply to one group, so its name has no '*'",
        );
    }
    let entries = fields::entries(&entry.node, entry.line, "a group", mistakes);
    let config = Fields::new(entries, "a group", &["config"], mistakes).get("config");
    let options = config.map(|it| options::read(Owner::Group, it, mistakes));
    let options = options.unwrap_or_default();
    if let Some((config, node)) = config.zip(node) {
        // The feature level of the cluster is not known yet. Any release will do, since it changes
        // only the wording of an error.
        let checked = alter::check_group(&options, node, Release::V4_4);
        mistakes.check(config.line, checked.map_err(|error| error.message));
    }
    Group {
        line: entry.line,
        name: entry.key.to_string(),
        options,
    }
}
