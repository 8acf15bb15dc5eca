//! The topics of a control broker, and its place in a cluster.

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::{fs, io};

use protocol_tests::load::frames::TopicIdPartition;
use protocol_tests::load::invalid;
use uuid::Uuid;

use super::partition::Partition;

pub(super) struct Topics {
    directory: PathBuf,
    /// The ports of all nodes. Each has a replica of every partition, and they lead in turn.
    pub(super) ports: Vec<u16>,
    /// The index of this node in `ports`.
    pub(super) own: usize,
    /// The id and the number of partitions of each topic.
    pub(super) names: BTreeMap<String, (Uuid, i32)>,
    partitions: HashMap<TopicIdPartition, Partition>,
}

impl Topics {
    /// Opens the partitions that an earlier process left in the directory.
    pub(super) fn open(directory: &Path, ports: &[u16], own: usize) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let mut topics = Self {
            directory: directory.to_owned(),
            ports: ports.to_vec(),
            own,
            names: BTreeMap::new(),
            partitions: HashMap::new(),
        };
        for entry in fs::read_dir(directory)? {
            let name = entry?.file_name();
            let parts = name.to_str().and_then(|name| name.rsplit_once('-'));
            if let Some((id, partition)) = parts
                && let (Ok(topic), Ok(partition)) = (id.parse(), partition.parse())
            {
                topics.open_partition(TopicIdPartition { topic, partition })?;
            }
        }
        Ok(topics)
    }

    /// The id follows from the name, so that all nodes agree on it.
    pub(super) fn create(&mut self, name: &str, partitions: i32) -> io::Result<Uuid> {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        let topic = Uuid::from_u64_pair(1, hasher.finish());
        for partition in 0..partitions {
            self.open_partition(TopicIdPartition { topic, partition })?;
        }
        self.names.insert(name.to_owned(), (topic, partitions));
        Ok(topic)
    }

    pub(super) fn delete(&mut self, name: &str) -> io::Result<()> {
        let (topic, partitions) = self.names.remove(name).unwrap_or_default();
        for partition in 0..partitions {
            let target = TopicIdPartition { topic, partition };
            self.partitions.remove(&target);
            fs::remove_file(self.path_of(target))?;
        }
        Ok(())
    }

    pub(super) fn partition(&self, target: TopicIdPartition) -> io::Result<&Partition> {
        self.partitions
            .get(&target)
            .ok_or_else(|| invalid("an unknown partition"))
    }

    pub(super) fn partition_mut(&mut self, target: TopicIdPartition) -> io::Result<&mut Partition> {
        self.partitions
            .get_mut(&target)
            .ok_or_else(|| invalid("an unknown partition"))
    }

    pub(super) fn leader_of(&self, partition: i32) -> usize {
        partition.unsigned_abs() as usize % self.ports.len()
    }

    pub(super) fn led_by(&self, node: usize) -> Vec<TopicIdPartition> {
        let all = self.partitions.keys().copied();
        all.filter(|it| self.leader_of(it.partition) == node)
            .collect()
    }

    fn open_partition(&mut self, target: TopicIdPartition) -> io::Result<()> {
        let mut partition = Partition::open(&self.path_of(target))?;
        let followers = (0..self.ports.len()).filter(|it| *it != self.own);
        partition.follower_offsets = followers.map(|it| (it, 0)).collect();
        self.partitions.insert(target, partition);
        Ok(())
    }

    fn path_of(&self, target: TopicIdPartition) -> PathBuf {
        let TopicIdPartition { topic, partition } = target;
        self.directory.join(format!("{topic}-{partition}"))
    }
}
