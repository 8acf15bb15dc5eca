//! The names of loggers in earlier releases, which keep their effect in `BARNABAS_LOG`.

/// Each former name below `barnabas::`, with the present one.
#[rustfmt::skip]
const ALIASES: &[(&str, &str)] = &[
    ("api::creation_failures", "api::state::creation_failures"),
    ("api::metadata_log", "api::cluster::metadata_log"),
    ("api::reachability", "api::state::reachability"),
    ("api::registration", "api::cluster::registration"),
    ("coordinator::group::consumer_members", "coordinator::group::consumer::members"),
    ("coordinator::group::migration", "coordinator::group::consumer::migration"),
    ("net::connections", "net::registry"),
    ("quorum::election", "quorum::raft::elections"),
    ("quorum::log", "quorum::storage::log"),
    ("quorum::peers", "quorum::rpc::peers"),
    ("quorum::rejection", "quorum::rpc::rejection"),
    ("quorum::voter_requests", "quorum::raft::voter_requests"),
    ("replica::alter_isr", "replica::replication::alter_isr"),
    ("replica::config", "replica::partition::config"),
    ("replica::dir_moves", "replica::dirs::moves"),
    ("replica::failed_dirs", "replica::dirs::failures"),
    ("replica::fetcher", "replica::replication::fetcher"),
    ("replica::log_cleaner", "replica::background::log_cleaner"),
    ("replica::lost_logs", "replica::dirs::lost_logs"),
    ("replica::maintenance", "replica::background::maintenance"),
    ("replica::recovery_progress", "replica::dirs::recovery_progress"),
    ("replica::retention", "replica::background::retention"),
    ("replica::startup", "replica::dirs::startup"),
    ("replica::truncation", "replica::replication::truncation"),
    ("server::metrics", "http"),
];

/// Returns an entry of a filter, such as `barnabas::replica::fetcher=debug`, and a copy of it for
/// the present name of each logger that it used to select.
pub(super) fn with_aliases(entry: &str) -> impl Iterator<Item = String> {
    let (module, level) = entry.split_at(entry.find('=').unwrap_or(entry.len()));
    let path = module.strip_prefix("barnabas::");
    // A filter selects every logger whose name begins with its module. So an alias is needed only
    // if the former name matches and the present one does not.
    let has_left = move |(former, present): &&(&str, &str)| {
        path.is_some_and(|path| former.starts_with(path) && !present.starts_with(path))
    };
    let aliases = ALIASES.iter().filter(has_left);
    let aliases = aliases.map(move |(_, present)| format!("barnabas::{present}{level}"));
    std::iter::once(entry.to_owned()).chain(aliases)
}
