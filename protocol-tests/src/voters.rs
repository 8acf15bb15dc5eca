//! Describes and changes the voters of a cluster with raw requests.

use std::fs;

use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, describe_quorum_response,
};
use uuid::Uuid;

use crate::cluster::Cluster;
use crate::wire::{Connection, str_bytes, topic_name};

/// The errors while a leader changes or an observer catches up: NOT_LEADER_OR_FOLLOWER,
/// REQUEST_TIMED_OUT and NOT_CONTROLLER.
const TEMPORARY: [i16; 3] = [6, 7, 41];

/// The request that adds a controller with its present directory and address.
pub fn addition(cluster: &Cluster, id: i32) -> AddRaftVoterRequest {
    let node = cluster.node(id);
    let listener = Listener::default()
        .with_name(str_bytes("CONTROLLER"))
        .with_host(str_bytes(&node.host))
        .with_port(node.controller_port());
    AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_timeout_ms(30_000)
        .with_voter_id(id)
        .with_voter_directory_id(parse_uuid(&cluster.directory_id(id)))
        .with_listeners(vec![listener])
}

/// The request that removes a controller with its present directory.
pub fn removal(cluster: &Cluster, id: i32) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(parse_uuid(&cluster.directory_id(id)))
}

/// Reads Kafka's text of an id: 22 digits of 6 bits, of which the last four bits are padding.
fn parse_uuid(text: &str) -> Uuid {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let digit = |symbol| DIGITS.find(symbol).expect("a digit of base64") as u128;
    let digits: Vec<u128> = text.chars().map(digit).collect();
    let first = digits[..21].iter().fold(0, |bits, it| bits << 6 | it);
    Uuid::from_u128(first << 2 | digits[21] >> 4)
}

impl Cluster {
    /// The id of the metadata directory of a node, as the tools print it.
    pub fn directory_id(&self, id: i32) -> String {
        let path = self.node(id).log_dir().join("meta.properties");
        let text = fs::read_to_string(path).expect("the directory is formatted");
        let found = text.lines().find_map(|it| it.strip_prefix("directory.id="));
        found.expect("the directory has an id").to_owned()
    }

    fn connect_to_active_controller(&self) -> Connection {
        let node = self.node(self.active_controller());
        Connection::open_to_address(&node.host, node.controller_port())
    }

    /// The quorum as its leader describes it.
    #[track_caller]
    pub fn quorum(&self) -> describe_quorum_response::PartitionData {
        let topic = TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        self.wait_for("the leader describes the quorum", || {
            let mut response = self.connect_to_active_controller().call(2, &request);
            let quorum = response.topics.pop()?.partitions.pop()?;
            (quorum.error_code == 0).then_some(quorum)
        })
    }

    #[track_caller]
    pub fn voter_ids(&self) -> Vec<i32> {
        let voters = self.quorum().current_voters;
        voters.iter().map(|voter| voter.replica_id.0).collect()
    }

    /// Waits until every voter has confirmed anew that it has the whole log.
    #[track_caller]
    pub fn wait_until_voters_have_the_log(&self) {
        let since_ms = crate::wire::now_ms();
        self.wait_until("all voters have the log", || {
            let quorum = self.quorum();
            quorum.current_voters.iter().all(|voter| {
                voter.log_end_offset >= quorum.high_watermark
                    && voter.last_caught_up_timestamp > since_ms
            })
        });
    }

    #[track_caller]
    pub fn add_voter(&self, id: i32) {
        let request = addition(self, id);
        self.change_voters(|client| client.call(0, &request).error_code);
    }

    #[track_caller]
    pub fn remove_voter(&self, id: i32) {
        let request = removal(self, id);
        self.change_voters(|client| client.call(0, &request).error_code);
    }

    #[track_caller]
    fn change_voters(&self, send: impl Fn(&mut Connection) -> i16) {
        let code = self.wait_for("the voters change", || {
            let code = send(&mut self.connect_to_active_controller());
            (!TEMPORARY.contains(&code)).then_some(code)
        });
        assert_eq!(code, 0);
    }
}
