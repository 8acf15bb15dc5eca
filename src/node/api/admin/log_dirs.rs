//! DescribeLogDirs: versions 1-5. AlterReplicaLogDirs: versions 1-2.
//!
//! - DescribeLogDirs: v3 an error for the whole request · v4 the size and the free space of file
//!   systems (KIP-827) · v5 cordoned directories (KIP-1066)

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse,
};

use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::errors::dir_move_error;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::topic_name;
use barnabas_base::{DirectoryId, TopicPartition};
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::tasks;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::audit::Change;

impl Refuse<AdminApis> for DescribeLogDirsRequest {
    type Response = DescribeLogDirsResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> DescribeLogDirsResponse {
        DescribeLogDirsResponse::default().with_error_code(if version >= 3 {
            refusal.code.code()
        } else {
            0
        })
    }
}

/// Describes the log directories, with the size and the lag of each replica.
pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<DescribeLogDirsRequest>,
) -> Result<Reply<DescribeLogDirsResponse>, Refusal> {
    ctx.authorize(Operation::Describe, Resource::Cluster)?;
    let results = tasks::spawn_blocking(move || describe_log_dirs(&ctx, &request)).await;
    let results = results.map_err(|_| ErrorCode::UnknownServerError)?;
    Ok(Reply::from(
        DescribeLogDirsResponse::default().with_results(results),
    ))
}

/// Describes the log directories. Blocks on the file system.
fn describe_log_dirs(
    ctx: &RequestContext,
    request: &DescribeLogDirsRequest,
) -> Vec<DescribeLogDirsResult> {
    let replicas = &ctx.broker.replicas;
    let requested = requested_partitions(request);
    let mut by_dir: HashMap<DirectoryId, Vec<(TopicPartition, ReplicaInDir)>> = HashMap::new();
    for partition in replicas.partitions() {
        let name = &partition.name;
        let key = (&*name.topic, name.partition);
        if requested.as_ref().is_some_and(|keys| !keys.contains(&key)) {
            continue;
        }
        let reader = partition.reader();
        let end = reader.log_end_offset();
        let mut add = |dir: &LogDir, described| {
            let here = by_dir.entry(dir.id()).or_default();
            here.push((partition.name.clone(), described));
        };
        let described = ReplicaInDir {
            size: reader.size(),
            lag: (partition.high_watermark() - end).max(0),
            is_future: false,
        };
        add(&partition.dir(), described);
        if let Some((copy, dir)) = partition.future_log() {
            let described = ReplicaInDir {
                size: copy.size(),
                lag: end - copy.log_end_offset(),
                is_future: true,
            };
            add(&dir, described);
        }
    }
    let online = replicas.dirs().dirs();
    let level = ctx.image().features.metadata_version();
    let has_cordoning = level >= MetadataVersion::CORDONED_DIRECTORIES;
    let describe = |path: &PathBuf| match online.iter().find(|dir| dir.path() == path) {
        Some(dir) => {
            let partitions = by_dir.remove(&dir.id()).unwrap_or_default();
            online_dir_result(ctx.version, dir, partitions)
                .with_is_cordoned(has_cordoning && dir.is_cordoned())
        }
        None => offline_dir_result(path),
    };
    replicas.dirs().paths().iter().map(describe).collect()
}

/// The size and the lag of a replica in a log directory, or of one that is being moved there.
struct ReplicaInDir {
    size: u64,
    lag: i64,
    is_future: bool,
}

/// The partitions that a DescribeLogDirs request selects; `None` for all.
fn requested_partitions(request: &DescribeLogDirsRequest) -> Option<HashSet<(&str, i32)>> {
    let partitions = request.topics.as_ref()?.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| (topic.topic.as_str(), *index))
    });
    Some(partitions.collect())
}

fn online_dir_result(
    version: i16,
    dir: &LogDir,
    partitions: Vec<(TopicPartition, ReplicaInDir)>,
) -> DescribeLogDirsResult {
    let mut topics: BTreeMap<Arc<str>, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (partition, described) in partitions {
        let result = DescribeLogDirsPartition::default()
            .with_partition_index(partition.partition)
            .with_partition_size(i64::try_from(described.size).unwrap_or(i64::MAX))
            .with_offset_lag(described.lag)
            .with_is_future_key(described.is_future);
        topics.entry(partition.topic).or_default().push(result);
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic::default()
            .with_name(topic_name(&name))
            .with_partitions(partitions)
    });
    let mut result = DescribeLogDirsResult::default()
        .with_log_dir(dir.path().display().to_string().into())
        .with_topics(topics.collect());
    if version >= 4 {
        // After an error the fields keep their default, which means "unknown".
        if !dir.watch.is_hanging()
            && let Ok(space) = dir.space()
        {
            result.total_bytes = i64::try_from(space.total).unwrap_or(i64::MAX);
            result.usable_bytes = i64::try_from(space.usable).unwrap_or(i64::MAX);
        }
    }
    result
}

fn offline_dir_result(path: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult::default()
        .with_error_code(ErrorCode::KafkaStorageError.code())
        .with_log_dir(path.display().to_string().into())
}

impl Refuse<AdminApis> for AlterReplicaLogDirsRequest {
    type Response = AlterReplicaLogDirsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> AlterReplicaLogDirsResponse {
        let moves = requested_moves(self).into_iter();
        alter_response(moves.map(|(partition, _)| (partition, refusal.code)))
    }
}

/// Starts to move replicas to other log directories. They are copied in the background.
pub(crate) async fn alter(
    ctx: RequestContext,
    request: Arc<AlterReplicaLogDirsRequest>,
) -> Result<Reply<AlterReplicaLogDirsResponse>, Refusal> {
    ctx.authorize(Operation::Alter, Resource::Cluster)?;
    let moves = requested_moves(&request);
    let replicas = ctx.broker.replicas.clone();
    let requester = ctx.requester();
    let work = tasks::spawn_blocking(move || {
        let altered = replicas.alter_replica_log_dirs(&moves);
        let accepted = moves.iter().zip(&altered).filter(|(_, it)| it.is_ok());
        requester.log(accepted.map(|((partition, dir), _)| {
            Change::new("chose the log directory of a replica", partition).with_new(Some(dir))
        }));
        let altered = altered.into_iter();
        let codes =
            altered.map(|altered| altered.map_or_else(dir_move_error, |()| ErrorCode::None));
        let partitions = moves.into_iter().map(|(partition, _)| partition);
        partitions.zip(codes).collect::<Vec<_>>()
    });
    let results = work.await.map_err(|_| ErrorCode::UnknownServerError)?;
    Ok(alter_response(results.into_iter()).into())
}

/// Returns the target directory of each partition. For a partition that is listed twice, the last
/// directory counts (AlterReplicaLogDirsRequest.partitionDirs).
fn requested_moves(request: &AlterReplicaLogDirsRequest) -> Vec<(TopicPartition, String)> {
    let mut moves: Vec<(TopicPartition, String)> = Vec::new();
    let mut positions: HashMap<TopicPartition, usize> = HashMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let name: Arc<str> = topic.name.as_str().into();
            for index in &topic.partitions {
                let partition = TopicPartition::new(name.clone(), *index);
                let position = *positions.entry(partition.clone()).or_insert(moves.len());
                match moves.get_mut(position) {
                    Some((_, path)) => *path = dir.path.to_string(),
                    None => moves.push((partition, dir.path.to_string())),
                }
            }
        }
    }
    moves
}

fn alter_response(
    codes: impl Iterator<Item = (TopicPartition, ErrorCode)>,
) -> AlterReplicaLogDirsResponse {
    let mut results: Vec<AlterReplicaLogDirTopicResult> = Vec::new();
    let mut positions: HashMap<Arc<str>, usize> = HashMap::new();
    for (partition, code) in codes {
        let position = *positions.entry(partition.topic.clone()).or_insert_with(|| {
            let result = AlterReplicaLogDirTopicResult::default();
            results.push(result.with_topic_name(topic_name(&partition.topic)));
            results.len() - 1
        });
        let result = AlterReplicaLogDirPartitionResult::default()
            .with_partition_index(partition.partition)
            .with_error_code(code.code());
        results[position].partitions.push(result);
    }
    AlterReplicaLogDirsResponse::default().with_results(results)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_replica_log_dirs_request::{
        AlterReplicaLogDir, AlterReplicaLogDirTopic,
    };

    use super::*;
    use barnabas_api_common::text::to_str_bytes;

    #[test]
    fn a_replica_that_is_named_twice_moves_to_the_last_directory() {
        let dir = |path: &str, topic: &str, partitions: &[i32]| {
            let topic = AlterReplicaLogDirTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(partitions.to_vec());
            AlterReplicaLogDir::default()
                .with_path(to_str_bytes(path))
                .with_topics(vec![topic])
        };
        let dirs = vec![
            dir("/a", "t", &[0, 1]),
            dir("/b", "u", &[0]),
            dir("/b", "t", &[1, 1]),
        ];
        let request = AlterReplicaLogDirsRequest::default().with_dirs(dirs);
        let moves = requested_moves(&request);
        let shown = moves.iter().map(|(moved, dir)| format!("{moved} {dir}"));
        let shown: Vec<_> = shown.collect();
        assert_eq!(shown, ["t-0 /a", "t-1 /b", "u-0 /b"]);
        let moved = moves.into_iter().map(|(moved, _)| moved);
        let codes = moved.map(|moved| (moved, ErrorCode::None));
        let results = alter_response(codes).results;
        let counts: Vec<_> = results.iter().map(|topic| topic.partitions.len()).collect();
        assert_eq!(counts, [2, 1]);
    }
}
