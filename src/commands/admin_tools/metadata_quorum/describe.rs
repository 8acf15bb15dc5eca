//! The state of the quorum as its leader describes it.

use std::slice;

use serde_json::{Value, json};

use crate::admin::{self, request_error};
use crate::json_output::{self, non_negative};
use crate::lists::join;
use barnabas_admin::quorum::{Quorum, Replica};
use barnabas_base::Uuid;
use barnabas_config::listeners::print_endpoints;
use barnabas_os::clock;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::output::{print_line, print_tab_table};
use barnabas_tool_support::session::ClientProperties;
use barnabas_tool_support::subcommands::{Argument, Call};

const STATUS: Argument = Argument::flag("--status", "", "Print the leader, voters and observers.");
const REPLICATION: Argument = Argument::flag(
    "--replication",
    "",
    "Print how far each node has copied the metadata log.",
);
const HUMAN_READABLE: Argument = Argument::flag(
    "--human-readable",
    "",
    "With --replication, print ages instead of timestamps.",
);
pub(super) const ARGUMENTS: &[Argument] =
    &[STATUS, REPLICATION, HUMAN_READABLE, json_output::ARGUMENT];

/// The timestamp of an event that has not happened.
const NEVER: i64 = -1;

pub(super) async fn run(call: &Call, properties: &ClientProperties) -> Result<(), Exception> {
    check_arguments(call).map_err(Exception::terse)?;
    let mut admin = admin::connect(call, properties).await?;
    if call.has(STATUS.long) || json_output::is_wanted() {
        let cluster = admin.describe_cluster(false).await.map_err(request_error)?;
        let quorum = admin.describe_quorum().await.map_err(request_error)?;
        if json_output::is_wanted() {
            json_output::print(&to_json(&quorum, &cluster.id))
        } else {
            _ = print_line(status(&quorum, &cluster.id));
        }
        return Ok(());
    }
    let quorum = admin.describe_quorum().await.map_err(request_error)?;
    let now_ms = call.has(HUMAN_READABLE.long).then(clock::wall_ms);
    let header = [
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ];
    print_tab_table(header, replication(&quorum, now_ms));
    Ok(())
}

fn check_arguments(call: &Call) -> Result<(), &'static str> {
    match [STATUS, REPLICATION, HUMAN_READABLE].map(|argument| call.has(argument.long)) {
        [true, true, _] => Err(
            "Only one of --status or --replication should be specified with describe sub-command",
        ),
        [false, false, _] => {
            Err("One of --status or --replication must be specified with describe sub-command")
        }
        [true, false, true] => {
            Err("The option --human-readable is only supported along with --replication")
        }
        [_, _, true] if json_output::is_wanted() => {
            Err("The option --human-readable cannot be used with --json")
        }
        [true, false, false] | [false, true, _] => Ok(()),
    }
}

/// The voter that is furthest behind, and its lag in milliseconds if that is known.
fn slowest_voter(quorum: &Quorum) -> (&Replica, Option<i64>) {
    let slowest = quorum.voters.iter().min_by_key(|it| it.log_end_offset);
    let slowest = slowest.unwrap_or(&quorum.leader);
    let lag_ms = match [&quorum.leader, slowest].map(|it| it.last_caught_up_ms) {
        _ if *slowest == quorum.leader => Some(0),
        [None, _] | [_, None] => None,
        [Some(leader), Some(follower)] => Some(leader.saturating_sub(follower)),
    };
    (slowest, lag_ms)
}

/// The lag of a replica, if its log end offset is known.
fn known_lag(quorum: &Quorum, replica: &Replica) -> Option<i64> {
    non_negative(replica.log_end_offset).map(|_| lag(quorum, replica))
}

fn replica_json(quorum: &Quorum, replica: &Replica) -> Value {
    let endpoints = replica.endpoints.iter().map(slice::from_ref);
    json!({
        "id": replica.id,
        "directory_id": (replica.directory != Uuid::ZERO).then(|| replica.directory.to_string()),
        "endpoints": Value::from_iter(endpoints.map(print_endpoints)),
        "log_end_offset": non_negative(replica.log_end_offset),
        "lag": known_lag(quorum, replica),
        "last_fetch_timestamp_ms": replica.last_fetch_ms,
        "last_caught_up_timestamp_ms": replica.last_caught_up_ms,
    })
}

/// One document has the facts of both `--status` and `--replication`.
fn to_json(quorum: &Quorum, cluster_id: &str) -> Value {
    let replica = |it| replica_json(quorum, it);
    let (slowest, lag_ms) = slowest_voter(quorum);
    json!({
        "cluster_id": cluster_id,
        "leader_id": quorum.leader.id,
        "leader_epoch": quorum.leader_epoch,
        "high_watermark": non_negative(quorum.high_watermark),
        "max_follower_lag": known_lag(quorum, slowest),
        "max_follower_lag_time_ms": lag_ms,
        "voters": Value::from_iter(quorum.voters.iter().map(replica)),
        "observers": Value::from_iter(quorum.observers.iter().map(replica)),
    })
}

fn status(quorum: &Quorum, cluster_id: &str) -> String {
    let (slowest, lag_ms) = slowest_voter(quorum);
    let list = |replicas: &[Replica]| format!("[{}]", join(replicas.iter().map(object), ", "));
    let lines = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader.id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag(quorum, slowest).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.unwrap_or(-1).to_string()),
        ("CurrentVoters:", list(&quorum.voters)),
        ("CurrentObservers:", list(&quorum.observers)),
    ];
    let lines = lines.map(|(name, value)| format!("{name:24}{value}"));
    lines.join("\n")
}

fn lag(quorum: &Quorum, replica: &Replica) -> i64 {
    let end = quorum.leader.log_end_offset;
    end.saturating_sub(replica.log_end_offset)
}

/// Formats a replica as the JSON-like object that `--status` prints.
fn object(replica: &Replica) -> String {
    let mut fields = vec![format!("\"id\": {}", replica.id)];
    if replica.directory != Uuid::ZERO {
        fields.push(format!("\"directoryId\": \"{}\"", replica.directory));
    }
    if !replica.endpoints.is_empty() {
        let endpoints = replica.endpoints.iter().map(slice::from_ref);
        let endpoints = endpoints.map(|it| format!("\"{}\"", print_endpoints(it)));
        fields.push(format!("\"endpoints\": [{}]", join(endpoints, ", ")));
    }
    format!("{{{}}}", fields.join(", "))
}

/// A row for each node, the leader first. With `now_ms`, times are shown as ages.
fn replication(quorum: &Quorum, now_ms: Option<i64>) -> Vec<[String; 7]> {
    let time = |timestamp: Option<i64>| match now_ms.zip(timestamp) {
        // The clock of the leader may be ahead of this one.
        Some((now_ms, at)) => format!("{} ms ago", now_ms.saturating_sub(at).max(0)),
        None => timestamp.unwrap_or(NEVER).to_string(),
    };
    let followers = quorum.voters.iter().map(|it| (it, "Follower"));
    let observers = quorum.observers.iter().map(|it| (it, "Observer"));
    let others = followers.chain(observers);
    let others = others.filter(|(replica, _)| **replica != quorum.leader);
    let all = [(&quorum.leader, "Leader")].into_iter().chain(others);
    let rows = all.map(|(replica, status)| {
        [
            replica.id.to_string(),
            replica.directory.to_string(),
            replica.log_end_offset.to_string(),
            lag(quorum, replica).to_string(),
            time(replica.last_fetch_ms),
            time(replica.last_caught_up_ms),
            status.to_owned(),
        ]
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 2 leads. Each pair is the end of a voter's log and the time when it was caught up.
    fn quorum(voters: [(i64, i64); 3]) -> Quorum {
        let voters = (1..).zip(voters).map(|(id, (log_end_offset, caught_up))| {
            let caught_up = Some(caught_up).filter(|it| *it != NEVER);
            Replica {
                id,
                directory: Uuid::ZERO,
                log_end_offset,
                last_fetch_ms: caught_up,
                last_caught_up_ms: caught_up,
                endpoints: Vec::new(),
            }
        });
        let voters = Vec::from_iter(voters);
        Quorum {
            leader: voters[1].clone(),
            leader_epoch: 0,
            high_watermark: 0,
            voters,
            observers: Vec::new(),
        }
    }

    #[test]
    fn the_status_has_the_lag_of_the_slowest_voter() {
        let text = status(&quorum([(9, 100), (10, 900), (4, 700)]), "c");
        assert!(text.contains("MaxFollowerLag:         6\nMaxFollowerLagTimeMs:   200\n"));
        let text = status(&quorum([(-1, NEVER), (10, 900), (4, 700)]), "c");
        assert!(text.contains("MaxFollowerLag:         11\nMaxFollowerLagTimeMs:   -1\n"));
    }

    #[test]
    fn the_leader_comes_first_and_an_age_is_never_negative() {
        let rows = replication(&quorum([(-1, NEVER), (10, 900), (4, 700)]), Some(800));
        let shown = |row: &[String; 7]| format!("{}: {}", row[0], row[2..].join("|"));
        assert_eq!(
            rows.iter().map(shown).collect::<Vec<_>>(),
            [
                "2: 10|0|0 ms ago|0 ms ago|Leader",
                "1: -1|11|-1|-1|Follower",
                "3: 4|6|100 ms ago|100 ms ago|Follower",
            ]
        );
    }
}
