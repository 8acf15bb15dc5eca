//! What a cluster has of the declared resources.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::resources::Resources;
use barnabas_config::OptionValues;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_metadata::record::UserScramCredentialRecord;
use barnabas_security::acl::Acl;
use barnabas_security::scram::Mechanism;

/// The part of a cluster that a plan depends on. It may also contain undeclared resources.
#[derive(Default)]
pub struct ClusterState {
    pub topics: HashMap<String, ExistingTopic>,
    /// The options that are set for each group.
    pub groups: HashMap<String, OptionValues>,
    /// The SCRAM credentials by user and mechanism code. The record is `None` if the state was read
    /// through the admin API, since only a node can read it.
    pub credentials: HashMap<(String, i8), Option<UserScramCredentialRecord>>,
    pub acls: BTreeSet<Acl>,
    pub quotas: BTreeMap<QuotaEntity, BTreeMap<String, f64>>,
}

pub struct ExistingTopic {
    pub partitions: usize,
    /// The number of replicas of the first partition, which new partitions get too.
    pub replicas: usize,
    /// The options that are set for the topic itself.
    pub options: OptionValues,
}

impl ClusterState {
    /// Reads the state from the metadata of a node.
    pub fn of_image(image: &MetadataImage, resources: &Resources) -> Self {
        let mut state = Self::default();
        for declared in &resources.topics {
            let Some(topic) = image.topics.topic_by_name(&declared.name) else {
                continue;
            };
            let options = image.configs.options_of(&Resource::topic(&declared.name));
            let first = topic.partitions.values().next();
            let existing = ExistingTopic {
                partitions: topic.partitions.len(),
                replicas: first.map_or(0, |partition| partition.replicas.len()),
                options: options
                    .map(|it| OptionValues::clone(it))
                    .unwrap_or_default(),
            };
            state.topics.insert(declared.name.clone(), existing);
        }
        for group in &resources.groups {
            let resource = Resource::new(ResourceType::Group, &group.name);
            if let Some(options) = image.configs.options_of(&resource) {
                let options = OptionValues::clone(options);
                state.groups.insert(group.name.clone(), options);
            }
        }
        for user in &resources.users {
            for mechanism in Mechanism::ALL {
                if let Some(record) = image.scram.get(mechanism as i8, &user.name) {
                    let key = (user.name.clone(), mechanism as i8);
                    state.credentials.insert(key, Some(record.clone()));
                }
            }
        }
        if !resources.users.is_empty() {
            let principals: HashSet<_> = resources.users.iter().map(|it| it.principal()).collect();
            let acls = image.acls.iter().map(|(_, acl)| acl);
            state.acls = acls
                .filter(|it| principals.contains(&it.principal))
                .cloned()
                .collect();
        }
        if !resources.quotas.is_empty() {
            let quotas = image.quotas.sorted().into_iter();
            let quotas = quotas.map(|(entity, values)| (entity.clone(), BTreeMap::clone(values)));
            state.quotas = quotas.collect();
        }
        state
    }
}
