//! The state of the quorum as its leader describes it (DescribeQuorum).

use kafka_protocol::messages::describe_quorum_request::{self, TopicData};
use kafka_protocol::messages::describe_quorum_response::{Node, PartitionData, ReplicaState};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::admin::{self, request_error};
use crate::names::topic_name;
use barnabas_base::Uuid;
use barnabas_client::Cluster;
use barnabas_command::exception::Exception;
use barnabas_command::output::{print_line, print_tab_table};
use barnabas_command::session::ClientProperties;
use barnabas_command::subcommands::{Argument, Call};
use barnabas_config::listeners::{Endpoint, print_endpoints};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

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
pub(super) const ARGUMENTS: &[Argument] = &[STATUS, REPLICATION, HUMAN_READABLE];

/// The timestamp of an event that has not happened.
const NEVER: i64 = -1;

struct Quorum {
    log: PartitionData,
    leader: ReplicaState,
    nodes: Vec<Node>,
}

pub(super) async fn run(call: &Call, properties: &ClientProperties) -> Result<(), Exception> {
    check_arguments(call).map_err(Exception::terse)?;
    let mut cluster = admin::connect(call, properties).await?;
    if call.has(STATUS.long) {
        let described = admin::describe_cluster(&mut cluster, false).await?;
        print_line(request(&mut cluster).await?.status(&described.cluster_id));
        return Ok(());
    }
    let quorum = request(&mut cluster).await?;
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
    print_tab_table(header, quorum.replication(now_ms));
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
        [true, false, false] | [false, true, _] => Ok(()),
    }
}

async fn request(cluster: &mut Cluster) -> Result<Quorum, Exception> {
    let topic = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let error_code = |response: &DescribeQuorumResponse| {
        log_of(response).map_or(response.error_code, |log| log.error_code)
    };
    let response = admin::call_controller(cluster, &request, error_code).await;
    let response = response.map_err(request_error)?;
    admin::check(response.error_code, response.error_message.as_ref())?;
    let lacks = |what: &str| {
        let message = format!("The description of the quorum lacks {what}.");
        Exception::from_code(ErrorCode::UnknownServerError.code(), Some(&message))
    };
    let log = log_of(&response).ok_or_else(|| lacks("the metadata log"))?;
    admin::check(log.error_code, log.error_message.as_ref())?;
    // A leader that is being removed is an observer until the removal is committed.
    let mut replicas = log.current_voters.iter().chain(&log.observers);
    let leader = replicas.find(|replica| replica.replica_id == log.leader_id);
    Ok(Quorum {
        leader: leader.ok_or_else(|| lacks("its leader"))?.clone(),
        log: log.clone(),
        nodes: response.nodes,
    })
}

fn log_of(response: &DescribeQuorumResponse) -> Option<&PartitionData> {
    response.topics.first()?.partitions.first()
}

impl Quorum {
    fn status(&self, cluster_id: &str) -> String {
        let voters = self.log.current_voters.iter();
        let slowest = voters.min_by_key(|voter| voter.log_end_offset);
        let slowest = slowest.unwrap_or(&self.leader);
        let caught_up = [&self.leader, slowest].map(|it| it.last_caught_up_timestamp);
        let lag_ms = match caught_up {
            _ if *slowest == self.leader => 0,
            [NEVER, _] | [_, NEVER] => -1,
            [leader, follower] => leader.saturating_sub(follower),
        };
        let lines = [
            ("ClusterId:", cluster_id.to_owned()),
            ("LeaderId:", self.log.leader_id.0.to_string()),
            ("LeaderEpoch:", self.log.leader_epoch.to_string()),
            ("HighWatermark:", self.log.high_watermark.to_string()),
            ("MaxFollowerLag:", self.lag(slowest).to_string()),
            ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
            ("CurrentVoters:", self.list(&self.log.current_voters)),
            ("CurrentObservers:", self.list(&self.log.observers)),
        ];
        let lines = lines.map(|(name, value)| format!("{name:24}{value}"));
        lines.join("\n")
    }

    fn lag(&self, replica: &ReplicaState) -> i64 {
        let end = self.leader.log_end_offset;
        end.saturating_sub(replica.log_end_offset)
    }

    fn list(&self, replicas: &[ReplicaState]) -> String {
        let objects: Vec<String> = replicas.iter().map(|it| self.object(it)).collect();
        format!("[{}]", objects.join(", "))
    }

    fn object(&self, replica: &ReplicaState) -> String {
        let mut fields = vec![format!("\"id\": {}", replica.replica_id.0)];
        let directory = Uuid::from(replica.replica_directory_id);
        if directory != Uuid::ZERO {
            fields.push(format!("\"directoryId\": \"{directory}\""));
        }
        let node = self
            .nodes
            .iter()
            .find(|it| it.node_id == replica.replica_id);
        let listeners = node.into_iter().flat_map(|node| &node.listeners);
        let endpoints = listeners.map(|listener| {
            let endpoint = Endpoint {
                listener: listener.name.to_string(),
                host: listener.host.to_string(),
                port: listener.port,
            };
            format!("\"{}\"", print_endpoints(&[endpoint]))
        });
        let endpoints: Vec<String> = endpoints.collect();
        if !endpoints.is_empty() {
            fields.push(format!("\"endpoints\": [{}]", endpoints.join(", ")));
        }
        format!("{{{}}}", fields.join(", "))
    }

    /// A row for each node, with ages instead of timestamps if the time is given.
    fn replication(&self, now_ms: Option<i64>) -> Vec<[String; 7]> {
        let time = |timestamp: i64| match now_ms.filter(|_| timestamp != NEVER) {
            // The clock of the leader may be ahead of this one.
            Some(now_ms) => format!("{} ms ago", now_ms.saturating_sub(timestamp).max(0)),
            None => timestamp.to_string(),
        };
        let followers = self.log.current_voters.iter().map(|it| (it, "Follower"));
        let observers = self.log.observers.iter().map(|it| (it, "Observer"));
        let others = followers.chain(observers);
        let others = others.filter(|(replica, _)| **replica != self.leader);
        let all = [(&self.leader, "Leader")].into_iter().chain(others);
        let rows = all.map(|(replica, status)| {
            [
                replica.replica_id.0.to_string(),
                Uuid::from(replica.replica_directory_id).to_string(),
                replica.log_end_offset.to_string(),
                self.lag(replica).to_string(),
                time(replica.last_fetch_timestamp),
                time(replica.last_caught_up_timestamp),
                status.to_owned(),
            ]
        });
        rows.collect()
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerId;

    use super::*;

    /// Node 2 leads. Each pair is the end of a voter's log and the time when it was caught up.
    fn quorum(voters: [(i64, i64); 3]) -> Quorum {
        let voters = (1..).zip(voters).map(|(id, (end, caught_up))| {
            ReplicaState::default()
                .with_replica_id(BrokerId(id))
                .with_log_end_offset(end)
                .with_last_fetch_timestamp(caught_up)
                .with_last_caught_up_timestamp(caught_up)
        });
        let log = PartitionData::default().with_current_voters(voters.collect());
        Quorum {
            leader: log.current_voters[1].clone(),
            log,
            nodes: Vec::new(),
        }
    }

    #[test]
    fn the_status_has_the_lag_of_the_slowest_voter() {
        let status = quorum([(9, 100), (10, 900), (4, 700)]).status("c");
        assert!(status.contains("MaxFollowerLag:         6\nMaxFollowerLagTimeMs:   200\n"));
        let status = quorum([(-1, NEVER), (10, 900), (4, 700)]).status("c");
        assert!(status.contains("MaxFollowerLag:         11\nMaxFollowerLagTimeMs:   -1\n"));
    }

    #[test]
    fn the_leader_comes_first_and_an_age_is_never_negative() {
        let rows = quorum([(-1, NEVER), (10, 900), (4, 700)]).replication(Some(800));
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
