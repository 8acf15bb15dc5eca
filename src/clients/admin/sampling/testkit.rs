//! A cluster of three brokers for tests, which is changed step by step and sampled.

use std::time::{Duration, Instant};

use uuid::Uuid;

use super::sample::{
    BrokerState, Group, GroupKind, Offsets, Partition, Position, Sample, Topic, TopicConfig,
};
use barnabas_os::clock;

pub struct Story {
    pub cluster: Sample,
    now: Instant,
    created: u128,
}

impl Story {
    pub fn new() -> Self {
        let cluster = Sample {
            brokers: (1..=3).map(|id| (id, BrokerState::Reachable)).collect(),
            ..Sample::default()
        };
        Self {
            cluster,
            now: clock::now(),
            created: 0,
        }
    }

    fn empty_partition(&self, index: i32) -> Partition {
        Partition {
            leader: Some(index % 3 + 1),
            replicas: vec![1, 2, 3],
            isr: vec![1, 2, 3],
            offsets: Some(Offsets {
                start: 0,
                end: 0,
                read_at: self.now,
            }),
            size: Some(0.0),
            ..Partition::default()
        }
    }

    /// Creates or replaces a topic with three replicas and a retention of seven days.
    pub fn create(&mut self, name: &str, partitions: usize) -> &mut Self {
        let config = TopicConfig {
            min_insync_replicas: 2,
            retention_seconds: Some(604_800.0),
            ..TopicConfig::default()
        };
        let topic = Topic {
            id: Uuid::from_u128(self.created),
            is_internal: name.starts_with("__"),
            config: Some(config),
            partitions: (0..)
                .take(partitions)
                .map(|it| (it, self.empty_partition(it)))
                .collect(),
        };
        self.created += 1;
        self.cluster.topics.insert(name.to_owned(), topic);
        self
    }

    pub fn config(&mut self, topic: &str) -> &mut TopicConfig {
        let topic = self
            .cluster
            .topics
            .get_mut(topic)
            .expect("the story has it");
        topic.config.as_mut().expect("the story has it")
    }

    pub fn partition(&mut self, topic: &str, index: i32) -> &mut Partition {
        self.cluster
            .partition_mut(topic, index)
            .expect("the story has it")
    }

    /// Appends records of which each takes `bytes` in the log.
    pub fn write(&mut self, topic: &str, index: i32, records: i64, bytes: i64) -> &mut Self {
        let partition = self.partition(topic, index);
        partition.offsets.as_mut().expect("the story has it").end += records;
        *partition.size.as_mut().expect("the story has it") += (records * bytes) as f64;
        self
    }

    /// Makes a group with members commit an offset of one partition, in place of its others. It
    /// never has a lag in the other partitions of the topic.
    pub fn commit(&mut self, name: &str, topic: &str, index: i32, offset: i64) -> &mut Self {
        let positions = self.cluster.topics[topic].partitions.keys().map(|it| {
            let offset = if *it == index { offset } else { i64::MAX };
            Position::new(*it, Some(offset))
        });
        let group = Group {
            kind: GroupKind::Consumer,
            state: "Stable".to_owned(),
            committed: Some(vec![(topic.to_owned(), positions.collect())]),
            may_lack_topics: false,
            read_at: self.now,
        };
        self.cluster.groups.insert(name.to_owned(), group);
        self
    }

    /// Makes a broker unreachable before the controller has noticed that.
    pub fn lose_broker(&mut self, id: i32) -> &mut Self {
        let state = BrokerState::Unreachable("b:9092 did not respond in time".to_owned());
        self.cluster.brokers.insert(id, state);
        self.cluster.lacks_groups = true;
        let topics = self.cluster.topics.values_mut();
        let partitions = topics.flat_map(|it| it.partitions.values_mut());
        for partition in partitions.filter(|it| it.leader == Some(id)) {
            partition.offsets = None;
            partition.size = None;
        }
        self
    }

    pub fn wait(&mut self, seconds: u64) -> &mut Self {
        self.now += Duration::from_secs(seconds);
        self
    }

    pub fn sample(&self) -> Sample {
        let mut sample = self.cluster.clone();
        let partitions = sample
            .topics
            .values_mut()
            .flat_map(|it| it.partitions.values_mut());
        for offsets in partitions.filter_map(|it| it.offsets.as_mut()) {
            offsets.read_at = self.now;
        }
        for group in sample.groups.values_mut() {
            group.read_at = self.now;
        }
        sample
    }
}
