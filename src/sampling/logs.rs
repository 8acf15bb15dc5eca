//! The three requests to each broker for the ends, the sizes and the starts of the logs that it
//! leads.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId, DescribeLogDirsRequest, DescribeLogDirsResponse, ListOffsetsRequest,
    ListOffsetsResponse, TopicName,
};

use super::gaps::Subject;
use super::link::Query;
use super::sample::{Disk, Offsets, Sample};
use barnabas_client::names::topic_name;
use barnabas_client::{ClientError, Connection, EARLIEST, LATEST};
use barnabas_os::clock;

/// The partitions that one broker leads.
#[derive(Default)]
pub(super) struct LogsQuery(Vec<(TopicName, Vec<i32>)>);

/// The responses of one broker.
pub(super) struct Logs {
    ends: ListOffsetsResponse,
    read_at: Instant,
    dirs: DescribeLogDirsResponse,
    starts: ListOffsetsResponse,
}

impl LogsQuery {
    /// The query for each leader.
    pub(super) fn by_leader(sample: &Sample) -> HashMap<i32, Self> {
        let mut queries: HashMap<i32, Self> = HashMap::new();
        for (name, topic) in &sample.topics {
            let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
            for (index, partition) in &topic.partitions {
                if let Some(leader) = partition.leader {
                    led.entry(leader).or_default().push(*index);
                }
            }
            for (leader, indexes) in led {
                let query = queries.entry(leader).or_default();
                query.0.push((topic_name(name), indexes));
            }
        }
        queries
    }

    fn offsets_request(&self, timestamp: i64) -> ListOffsetsRequest {
        let partition = |index: &i32| {
            ListOffsetsPartition::default()
                .with_partition_index(*index)
                .with_timestamp(timestamp)
        };
        let topics = self.0.iter().map(|(name, indexes)| {
            ListOffsetsTopic::default()
                .with_name(name.clone())
                .with_partitions(indexes.iter().map(partition).collect())
        });
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(topics.collect())
    }
}

impl Query for LogsQuery {
    type Answer = Logs;

    async fn ask(&self, connection: &mut Connection) -> Result<Logs, ClientError> {
        let ends = connection.call(&self.offsets_request(LATEST)).await?;
        let read_at = clock::now();
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let dirs = connection.call(&request).await?;
        // The starts come last, so that they reveal each deletion that has reduced the sizes.
        let starts = connection.call(&self.offsets_request(EARLIEST)).await?;
        Ok(Logs {
            ends,
            read_at,
            dirs,
            starts,
        })
    }
}

impl Logs {
    pub(super) fn add_to(&self, sample: &mut Sample, broker: i32) {
        self.add_offsets(sample);
        self.add_sizes(sample, broker);
    }

    fn add_offsets(&self, sample: &mut Sample) {
        let starts: HashMap<_, _> = results(&self.starts).collect();
        for (key @ (topic, index), end) in results(&self.ends) {
            let Some(start) = starts.get(&key) else {
                continue;
            };
            match (*start, end, sample.partition_mut(topic, index)) {
                (Ok(start), Ok(end), Some(partition)) => {
                    let read_at = self.read_at;
                    partition.offsets = Some(Offsets {
                        start,
                        end,
                        read_at,
                    });
                }
                (Err(code), ..) | (_, Err(code), _) => {
                    sample.gaps.add_error(Subject::Offsets, code, topic);
                }
                (.., None) => {}
            }
        }
    }

    fn add_sizes(&self, sample: &mut Sample, broker: i32) {
        if self.dirs.error_code != 0 {
            let name = format!("broker {broker}");
            sample
                .gaps
                .add_error(Subject::Sizes, self.dirs.error_code, &name);
        }
        for dir in &self.dirs.results {
            let path = dir.log_dir.to_string();
            if dir.error_code != 0 {
                let name = format!("{path} of broker {broker}");
                sample.gaps.add_error(Subject::Sizes, dir.error_code, &name);
            } else if dir.total_bytes > 0 && (0..=dir.total_bytes).contains(&dir.usable_bytes) {
                let total_bytes = dir.total_bytes as f64;
                sample.disks.push(Disk {
                    broker,
                    path,
                    total_bytes,
                    occupancy: 1.0 - dir.usable_bytes as f64 / total_bytes,
                });
            }
            for topic in &dir.topics {
                // A future log is the copy that a move to another directory is filling.
                for log in topic.partitions.iter().filter(|it| !it.is_future_key) {
                    let partition = sample.partition_mut(&topic.name, log.partition_index);
                    if let Some(partition) = partition.filter(|it| it.leader == Some(broker)) {
                        partition.size = Some(log.partition_size.max(0) as f64);
                    }
                }
            }
        }
    }
}

/// The offset or the error code of each partition.
fn results(
    response: &ListOffsetsResponse,
) -> impl Iterator<Item = ((&str, i32), Result<i64, i16>)> {
    response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let result = match partition.error_code {
                0 => Ok(partition.offset.max(0)),
                code => Err(code),
            };
            ((topic.name.as_str(), partition.partition_index), result)
        })
    })
}
