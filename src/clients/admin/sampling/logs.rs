//! The three requests to each broker for the end offsets, the sizes and the start offsets of the
//! logs that it leads.

use std::collections::HashMap;
use std::time::Instant;

use super::gaps::Subject;
use super::link::{Client, Query};
use super::sample::{Disk, Offsets, Sample};
use crate::log_dirs::LogDir;
use crate::{Outcome, Partition, Results, separate};
use barnabas_client::{ClientError, EARLIEST, LATEST, Target};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

/// The partitions that one broker leads.
#[derive(Default)]
pub(super) struct LogsQuery {
    partitions: Vec<Partition>,
    /// Whether the user is known to lack the permission for sizes.
    pub(super) omits_sizes: bool,
    /// The partitions whose sizes are read, whichever broker leads them; `None` for all.
    pub(super) sized: Option<Vec<Partition>>,
}

/// The responses of one broker.
pub(super) struct Logs {
    ends: Results<i64>,
    read_at: Instant,
    dirs: Outcome<Vec<LogDir>>,
    starts: Results<i64>,
}

impl LogsQuery {
    /// The query for each leader.
    pub(super) fn by_leader(sample: &Sample) -> HashMap<i32, Self> {
        let mut queries: HashMap<i32, Self> = HashMap::new();
        for (name, topic) in &sample.topics {
            for (index, partition) in &topic.partitions {
                if let Some(leader) = partition.leader {
                    let query = queries.entry(leader).or_default();
                    query.partitions.push((name.clone(), *index));
                }
            }
        }
        queries
    }
}

pub(super) fn partitions_of(sample: &Sample) -> Vec<Partition> {
    let mut all = Vec::new();
    for (name, topic) in &sample.topics {
        all.extend(topic.partitions.keys().map(|index| (name.clone(), *index)));
    }
    all
}

impl Query for LogsQuery {
    type Answer = Logs;

    async fn ask(&self, client: &mut Client) -> Result<Logs, ClientError> {
        let ends = client
            .list_offsets_at(Target::Any, &self.partitions, LATEST)
            .await?;
        let read_at = clock::now();
        let dirs = if self.omits_sizes {
            Err(ErrorCode::ClusterAuthorizationFailed.into())
        } else {
            separate(
                client
                    .describe_log_dirs(Target::Any, self.sized.as_deref())
                    .await,
            )?
        };
        // The start offsets are read last, so that they show each deletion that has reduced the
        // sizes.
        let starts = client
            .list_offsets_at(Target::Any, &self.partitions, EARLIEST)
            .await?;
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
        match &self.dirs {
            Ok(dirs) => {
                dirs.iter().for_each(|dir| add_sizes(sample, broker, dir));
                if dirs.iter().all(|dir| dir.error.is_none()) {
                    sample.listed_brokers.insert(broker);
                }
            }
            Err(refusal) => {
                let name = format!("broker {broker}");
                sample.gaps.add_error(Subject::Sizes, refusal.code, &name);
                sample.is_restricted |= refusal.code == ErrorCode::ClusterAuthorizationFailed;
            }
        }
    }

    fn add_offsets(&self, sample: &mut Sample) {
        for (key @ (topic, index), end) in &self.ends {
            let Some(start) = self.starts.get(key) else {
                continue;
            };
            match (start, end, sample.partition_mut(topic, *index)) {
                (Ok(start), Ok(end), Some(partition)) => {
                    partition.offsets = Some(Offsets {
                        start: (*start).max(0),
                        end: (*end).max(0),
                        read_at: self.read_at,
                    });
                }
                (Err(refusal), ..) | (_, Err(refusal), _) => {
                    sample.gaps.add_error(Subject::Offsets, refusal.code, topic);
                }
                (.., None) => {}
            }
        }
    }
}

fn add_sizes(sample: &mut Sample, broker: i32, dir: &LogDir) {
    if let Some(code) = dir.error {
        let name = format!("{} of broker {broker}", dir.path);
        sample.gaps.add_error(Subject::Sizes, code, &name);
    } else if let (Some(total @ 1..), Some(usable)) = (dir.total_bytes, dir.usable_bytes)
        && usable <= total
    {
        sample.disks.push(Disk {
            broker,
            path: dir.path.clone(),
            total_bytes: total as f64,
            occupancy: 1.0 - usable as f64 / total as f64,
            log_bytes: dir.logs.iter().map(|it| it.bytes as f64).sum(),
        });
    }
    for log in &dir.logs {
        let (topic, index) = &log.partition;
        if !sample.topics.contains_key(topic) {
            let holders = sample.hidden_topics.entry(topic.clone()).or_default();
            holders.insert(broker);
        } else if let Some(partition) = sample.partition_mut(topic, *index)
            && partition.leader == Some(broker)
            && !log.is_future
        {
            partition.size = Some(log.bytes.max(0) as f64);
        }
    }
}
