//! The structs that several messages of streams groups contain (KIP-1071). The records of these groups
//! have the same layouts.

use std::sync::Arc;

use crate::codec::message;

message! {
    /// The topics that a Streams application reads and writes.
    pub struct Topology {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    /// A part of a topology that runs as one task for each partition of its input.
    pub struct Subtopology {
        subtopology_id: Arc<str>,
        source_topics: Vec<Arc<str>>,
        source_topic_regex: Vec<Arc<str>>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_sink_topics: Vec<Arc<str>>,
        repartition_source_topics: Vec<TopicInfo>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// Topics that need the same number of partitions, as indexes into the lists of a subtopology.
    pub struct CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }

    /// A repartition or changelog topic. Zero leaves a number to the broker.
    pub struct TopicInfo {
        name: Arc<str>,
        partitions: i32,
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    /// An option or a tag.
    pub struct KeyValue {
        key: Arc<str>,
        value: Arc<str>,
    }

    /// The address at which an instance of an application serves interactive queries.
    pub struct Endpoint {
        host: Arc<str>,
        port: u16,
    }

    /// Tasks of one subtopology.
    pub struct TaskIds {
        subtopology_id: Arc<str>,
        partitions: Vec<i32>,
    }

    /// The sum of the changelog offsets of a task.
    pub struct TaskOffset {
        subtopology_id: Arc<str>,
        partition: i32,
        offset: i64,
    }
}

/// Encodes `Option` of these structs as Kafka does outside of tagged fields: after a byte that is
/// negative for null.
macro_rules! nullable_structs {
    ($($name:ty),+) => { $(
        impl $crate::codec::Field for Option<$name> {
            fn read(
                reader: &mut $crate::codec::Reader<'_>,
            ) -> Result<Self, $crate::codec::Malformed> {
                use $crate::codec::Field;
                let is_present = <i8 as Field>::read(reader)? >= 0;
                is_present.then(|| Field::read(reader)).transpose()
            }

            fn write(&self, writer: &mut $crate::codec::Writer<'_>) {
                use $crate::codec::Field;
                Field::write(if self.is_some() { &1_i8 } else { &-1_i8 }, writer);
                if let Some(value) = self {
                    Field::write(value, writer);
                }
            }
        }
    )+ };
}

pub(super) use nullable_structs;

nullable_structs!(Topology, Endpoint);

impl Subtopology {
    /// The source topics, and the repartition topics that this subtopology reads.
    pub fn input_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        let repartitioned = self.repartition_source_topics.iter().map(|it| &it.name);
        self.source_topics.iter().chain(repartitioned)
    }

    /// The topics that the broker creates.
    pub fn internal_topics(&self) -> impl Iterator<Item = &TopicInfo> {
        let repartitioned = self.repartition_source_topics.iter();
        repartitioned.chain(&self.state_changelog_topics)
    }
}
