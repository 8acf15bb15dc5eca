//! The links between mirrored topics and their sources.
//!
//! They are stored as topic options of `__cluster_metadata`. No request can change those, since no
//! topic has that name, so a tool that replaces the options of a topic cannot open it by mistake.
//! Earlier releases and Apache Kafka ignore them.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::image::MetadataImage;
use crate::image::configs::{Configs, Resource, ResourceType};
use crate::names::CLUSTER_METADATA_TOPIC;
use crate::record::{ConfigRecord, Record};
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_protocol::mirror::{Fork, Link, LinkState, Source};

/// The name of a link is this and the id of its topic. That of a fork continues with a dot and the
/// index of its partition.
const PREFIX: &str = "barnabas.mirror.";

pub fn link_record(topic: TopicId, link: &Link) -> Record {
    let value = format!(
        "{} {} {} {} {} {} {} {}",
        link.state.name(),
        link.generation,
        link.began_ms,
        link.first_epoch.0,
        link.first_partitions,
        link.stop_epoch.0,
        link.source.topic_id,
        link.source.cluster_id
    );
    record(link_name(topic), Some(value)).into()
}

/// Stores the first offset that a partition gives up when it becomes the copy of its former copy.
/// Its epoch is the first one of the link. The `earlier` forks follow as `EPOCH:OFFSET`, since the
/// segments that they have given up stay in remote storage.
pub fn fork_record(topic: TopicId, fork: Fork, earlier: &[Fork]) -> Record {
    let name = format!("{}.{}", link_name(topic), fork.partition);
    // The new fork gives up all that an earlier one with a higher offset has.
    let earlier = earlier.iter().filter(|it| it.offset < fork.offset);
    let earlier = String::from_iter(earlier.map(|it| format!(" {}:{}", it.epoch.0, it.offset)));
    record(name, Some(format!("{}{earlier}", fork.offset))).into()
}

/// The link that a record stores, with the id of its topic.
pub fn link_in(record: &ConfigRecord) -> Option<(TopicId, Link)> {
    let topic = record.name.strip_prefix(PREFIX)?.parse().ok()?;
    Some((TopicId(topic), parse_link(record.value.as_deref()?)?))
}

impl MetadataImage {
    pub fn mirror_link(&self, topic: TopicId) -> Option<Link> {
        let (_, value) = options_from(&self.configs, link_name(topic)).next()?;
        parse_link(value)
    }

    /// All links, in no particular order.
    pub fn mirror_links(&self) -> impl Iterator<Item = (TopicId, Link)> {
        let options = options_from(&self.configs, PREFIX.to_owned());
        options.filter_map(|(id, value)| Some((TopicId(id.parse().ok()?), parse_link(value)?)))
    }

    /// The forks of each partition of a topic with this link, the latest first; see [`fork_record`].
    pub fn mirror_forks(&self, topic: TopicId, link: &Link) -> BTreeMap<i32, Vec<Fork>> {
        let options = options_from(&self.configs, format!("{}.", link_name(topic)));
        let forks = options.filter_map(|(index, value)| {
            let partition = index.parse().ok()?;
            Some((partition, parse_forks(partition, link, value)?))
        });
        forks.collect()
    }
}

/// The records that remove the link and the forks of a topic.
pub(crate) fn removals(configs: &Configs, topic: TopicId) -> Vec<ConfigRecord> {
    let link = link_name(topic);
    let options = options_from(configs, link.clone());
    let names = options.map(|(rest, _)| format!("{link}{rest}"));
    names.map(|name| record(name, None)).collect()
}

fn link_name(topic: TopicId) -> String {
    format!("{PREFIX}{topic}")
}

/// The options whose names begin with `prefix`, with the rest of each name.
fn options_from(configs: &Configs, prefix: String) -> impl Iterator<Item = (&str, &str)> {
    let options = configs.options_of(&Resource::topic(CLUSTER_METADATA_TOPIC));
    let bounds = (Bound::Included(prefix.as_str()), Bound::Unbounded);
    let following = options.map(|it| it.range::<str, _>(bounds));
    following
        .into_iter()
        .flatten()
        .map_while(move |(name, value)| Some((name.strip_prefix(&prefix)?, value.as_str())))
}

fn parse_link(value: &str) -> Option<Link> {
    let mut fields = value.splitn(8, ' ');
    let state = fields.next()?;
    let mut states = [LinkState::Copying, LinkState::Stopped, LinkState::Promoted].into_iter();
    Some(Link {
        state: states.find(|it| it.name() == state)?,
        generation: fields.next()?.parse().ok()?,
        began_ms: fields.next()?.parse().ok()?,
        first_epoch: LeaderEpoch(fields.next()?.parse().ok()?),
        first_partitions: fields.next()?.parse().ok()?,
        stop_epoch: LeaderEpoch(fields.next()?.parse().ok()?),
        source: Source {
            topic_id: TopicId(fields.next()?.parse().ok()?),
            cluster_id: fields.next()?.to_owned(),
        },
    })
}

fn parse_forks(partition: i32, link: &Link, value: &str) -> Option<Vec<Fork>> {
    let forks = value.split(' ').map(|word| {
        let (epoch, offset) = match word.split_once(':') {
            Some((epoch, offset)) => (LeaderEpoch(epoch.parse().ok()?), offset),
            None => (link.first_epoch, word),
        };
        Some(Fork {
            partition,
            epoch,
            offset: offset.parse().ok()?,
        })
    });
    forks.collect()
}

fn record(name: String, value: Option<String>) -> ConfigRecord {
    ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: CLUSTER_METADATA_TOPIC.to_owned(),
        name,
        value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{RemoveTopicRecord, TopicRecord};
    use barnabas_base::Uuid;

    #[test]
    fn the_stored_form_of_a_link_stays_readable() {
        let stored = "promoted 2 3 4 5 6 AQEBAQEBAQEBAQEBAQEBAQ the source";
        let link = Link {
            source: Source {
                cluster_id: "the source".to_owned(),
                topic_id: TopicId(Uuid([1; 16])),
            },
            state: LinkState::Promoted,
            generation: 2,
            began_ms: 3,
            first_epoch: LeaderEpoch(4),
            first_partitions: 5,
            stop_epoch: LeaderEpoch(6),
        };
        let name = "barnabas.mirror.AgICAgICAgICAgICAgICAg".to_owned();
        let stored = record(name, Some(stored.to_owned()));
        let topic = TopicId(Uuid([2; 16]));
        assert_eq!(link_record(topic, &link), stored.clone().into());
        assert_eq!(link_in(&stored), Some((topic, link)));
    }

    #[test]
    fn a_link_and_its_forks_last_as_long_as_their_topic() {
        let link = Link {
            source: Source {
                cluster_id: "an id with spaces".to_owned(),
                topic_id: TopicId::ZERO,
            },
            state: LinkState::Stopped,
            generation: 2,
            began_ms: 3,
            first_epoch: LeaderEpoch(4),
            first_partitions: 5,
            stop_epoch: LeaderEpoch(6),
        };
        let [deleted, kept] = [1, 2].map(|it| TopicId(Uuid([it; 16])));
        let mut image = MetadataImage::default();
        for (name, topic_id) in [("deleted", deleted), ("kept", kept)] {
            let name = name.into();
            image
                .replay(&TopicRecord { name, topic_id }.into())
                .unwrap();
            image
                .replay(&fork_record(topic_id, fork(4, 77), &[]))
                .unwrap();
            image.replay(&link_record(topic_id, &link)).unwrap();
        }
        assert_eq!(image.mirror_link(deleted).as_ref(), Some(&link));

        let removal = RemoveTopicRecord { topic_id: deleted };
        image.replay(&removal.into()).unwrap();
        assert_eq!(image.mirror_link(deleted), None);
        assert_eq!(image.mirror_forks(deleted, &link), [].into());
        assert_eq!(
            image.mirror_forks(kept, &link),
            [(10, vec![fork(4, 77)])].into()
        );
        assert_eq!(Vec::from_iter(image.mirror_links()), [(kept, link)]);
    }

    fn fork(epoch: i32, offset: i64) -> Fork {
        Fork {
            partition: 10,
            epoch: LeaderEpoch(epoch),
            offset,
        }
    }

    #[test]
    fn a_fork_is_stored_with_the_earlier_ones_below_it() {
        let topic = TopicId(Uuid([2; 16]));
        let name = "barnabas.mirror.AgICAgICAgICAgICAgICAg.10".to_owned();
        let stored = record(name, Some("77 3:50".to_owned()));
        let earlier = [fork(6, 90), fork(3, 50)];
        assert_eq!(fork_record(topic, fork(9, 77), &earlier), stored.into());
        let link = Link {
            first_epoch: LeaderEpoch(9),
            ..Link::default()
        };
        let parsed = parse_forks(10, &link, "77 3:50");
        assert_eq!(parsed, Some(vec![fork(9, 77), fork(3, 50)]));
    }
}
