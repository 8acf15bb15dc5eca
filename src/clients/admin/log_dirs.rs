//! Describes the log directories of a broker, and moves replicas between them.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

use super::client::Admin;
use super::outcome::{Results, check, complete, outcome, refused};
use super::partitions::{Partition, indexes_by_topic};
use super::transport::Transport;
use barnabas_client::names::string;
use barnabas_client::{ClientError, Target, UpToKafka41};
use barnabas_protocol::error::ErrorCode;

#[derive(Clone, Debug, Default)]
pub struct LogDir {
    pub path: String,
    /// Why the directory is not described.
    pub error: Option<ErrorCode>,
    /// The bytes of its file system, if the broker reports them.
    pub total_bytes: Option<i64>,
    pub usable_bytes: Option<i64>,
    pub logs: Vec<Log>,
}

/// A replica in a log directory.
#[derive(Clone, Debug)]
pub struct Log {
    pub partition: Partition,
    pub bytes: i64,
    pub offset_lag: i64,
    /// Whether this is the copy that a move from another directory is filling.
    pub is_future: bool,
}

impl<T: Transport> Admin<T> {
    /// The directories of a broker with these partitions, or with all. A broker also lists the
    /// topics that the client may not describe.
    pub async fn describe_log_dirs(
        &mut self,
        broker: Target,
        partitions: Option<&[Partition]>,
    ) -> Result<Vec<LogDir>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(partitions.map(describable));
        let request = UpToKafka41(request);
        let response = self.ask(broker, &request).await?;
        check(response.error_code, None)?;
        if response.results.is_empty() {
            // Versions before 3 have no error code, and refuse a request in this way.
            return Err(refused(ErrorCode::ClusterAuthorizationFailed.into()));
        }
        Ok(response.results.iter().map(log_dir).collect())
    }

    /// Starts to move replicas of a broker, each to a directory.
    pub async fn move_replicas(
        &mut self,
        broker: i32,
        moves: &[(Partition, String)],
    ) -> Result<Results, ClientError> {
        let mut directories: BTreeMap<&str, Vec<Partition>> = BTreeMap::new();
        for (partition, path) in moves {
            directories.entry(path).or_default().push(partition.clone());
        }
        let directories = directories.iter().map(|(path, partitions)| {
            let topics = indexes_by_topic(partitions).map(|(name, indexes)| {
                AlterReplicaLogDirTopic::default()
                    .with_name(name)
                    .with_partitions(indexes)
            });
            AlterReplicaLogDir::default()
                .with_path(string(path))
                .with_topics(topics.collect())
        });
        let request = AlterReplicaLogDirsRequest::default().with_dirs(directories.collect());
        let mut results = Results::new();
        for topic in self.ask(Target::Broker(broker), &request).await?.results {
            for it in &topic.partitions {
                let partition = (topic.topic_name.to_string(), it.partition_index);
                results.insert(partition, outcome(it.error_code, None));
            }
        }
        Ok(complete(results, moves.iter().map(|it| &it.0), &Ok(())))
    }
}

fn describable(partitions: &[Partition]) -> Vec<DescribableLogDirTopic> {
    let topics = indexes_by_topic(partitions).map(|(name, indexes)| {
        DescribableLogDirTopic::default()
            .with_topic(name)
            .with_partitions(indexes)
    });
    topics.collect()
}

fn log_dir(result: &DescribeLogDirsResult) -> LogDir {
    let logs = result.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| Log {
            partition: (topic.name.to_string(), it.partition_index),
            bytes: it.partition_size,
            offset_lag: it.offset_lag,
            is_future: it.is_future_key,
        })
    });
    LogDir {
        path: result.log_dir.to_string(),
        error: ErrorCode::check(result.error_code).err(),
        total_bytes: Some(result.total_bytes).filter(|it| *it >= 0),
        usable_bytes: Some(result.usable_bytes).filter(|it| *it >= 0),
        logs: logs.collect(),
    }
}
