//! The APIs and the features that a node supports, and the levels of the features of a cluster.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsRequest, UpdateFeaturesRequest};

use super::client::{Admin, Mode};
use super::outcome::{Outcome, check, in_order, outcome};
use super::transport::Transport;
use barnabas_client::names::string;
use barnabas_client::{ClientError, Target, UpToKafka41, api_versions_request};
use barnabas_protocol::tags;

/// What a node reports in ApiVersions.
#[derive(Clone, Debug, Default)]
pub struct Versions {
    /// The versions of each API by its key.
    pub apis: BTreeMap<i16, RangeInclusive<i16>>,
    /// The levels of each feature that the node supports.
    pub supported: BTreeMap<String, RangeInclusive<i16>>,
    /// The level of each feature in the cluster.
    pub finalized: BTreeMap<String, i16>,
    pub finalized_epoch: Option<i64>,
    /// Only [`Admin::identify`] finds this out.
    pub is_barnabas: bool,
}

/// The types of updates, with their codes in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    Upgrade = 1,
    SafeDowngrade = 2,
    UnsafeDowngrade = 3,
}

impl<T: Transport> Admin<T> {
    pub async fn versions(&mut self, node: Target) -> Result<Versions, ClientError> {
        self.request_versions(node, api_versions_request()).await
    }

    /// Like `versions`, but also finds out whether the node is Barnabas, with a tagged field that
    /// only Barnabas returns.
    pub async fn identify(&mut self, node: Target) -> Result<Versions, ClientError> {
        let request =
            api_versions_request().with_unknown_tagged_field(tags::HAS_QUORUM, Default::default());
        self.request_versions(node, request).await
    }

    async fn request_versions(
        &mut self,
        node: Target,
        request: ApiVersionsRequest,
    ) -> Result<Versions, ClientError> {
        let response = self.ask(node, &UpToKafka41(request)).await?;
        check(response.error_code, None)?;
        let apis = response.api_keys.iter();
        let apis = apis.map(|it| (it.api_key, it.min_version..=it.max_version));
        let supported = response.supported_features.iter();
        let supported = supported.map(|it| (it.name.to_string(), it.min_version..=it.max_version));
        let finalized = response.finalized_features.iter();
        let finalized = finalized.map(|it| (it.name.to_string(), it.max_version_level));
        let tagged = &response.unknown_tagged_fields;
        Ok(Versions {
            apis: apis.collect(),
            supported: supported.collect(),
            finalized: finalized.collect(),
            finalized_epoch: Some(response.finalized_features_epoch).filter(|it| *it >= 0),
            is_barnabas: tagged.contains_key(&tags::HAS_QUORUM),
        })
    }

    /// Returns the outcome for each feature, in the order of their names.
    pub async fn update_features(
        &mut self,
        levels: &BTreeMap<&str, i16>,
        update: Update,
        mode: Mode,
    ) -> Result<Vec<Outcome>, ClientError> {
        let updates = levels.iter().map(|(name, level)| {
            FeatureUpdateKey::default()
                .with_feature(string(name))
                .with_max_version_level(*level)
                .with_upgrade_type(update as i8)
        });
        let request = UpdateFeaturesRequest::default()
            .with_timeout_ms(self.timeout_ms())
            .with_feature_updates(updates.collect())
            .with_validate_only(mode == Mode::Validate);
        let called = self.call(Target::Controller, &request, |it| it.error_code);
        let response = called.await?;
        check(response.error_code, response.error_message.as_deref())?;
        // From version 2 on, a response has one result for all features.
        if response.results.is_empty() {
            return Ok(vec![Ok(()); levels.len()]);
        }
        let results = response.results.iter().map(|it| {
            let result = outcome(it.error_code, it.error_message.as_deref());
            (it.feature.as_str(), result)
        });
        Ok(in_order(levels.keys().copied(), results))
    }
}
