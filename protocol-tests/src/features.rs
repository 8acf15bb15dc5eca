//! Changes the levels of features with raw requests.

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsResponse, UpdateFeaturesRequest};

use crate::failure::set_up;
use crate::wait::wait_until;
use crate::wire::{Connection, api_versions, str_bytes};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// Raises or lowers the level of a feature, and waits until all running brokers have it.
#[track_caller]
pub fn set_feature(client: &mut Connection, feature: &str, level: i16) {
    let is_lower = level < level_in(&client.call(4, &api_versions()), feature);
    let update = FeatureUpdateKey::default()
        .with_feature(str_bytes(feature))
        .with_max_version_level(level)
        .with_upgrade_type(if is_lower { SAFE_DOWNGRADE } else { UPGRADE });
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    set_up(|| {
        wait_until("all controllers have registered", || {
            let response = client.call(2, &request);
            let message = response.error_message.as_deref().unwrap_or_default();
            let is_early = message.contains("has not registered");
            assert!(response.error_code == 0 || is_early, "{response:?}");
            !is_early
        })
    });
    client.wait_for_effect(&format!("{feature}={level}"), |client, _| {
        Ok(level_in(&client.try_call(4, &api_versions())?, feature) == level)
    });
}

fn level_in(response: &ApiVersionsResponse, feature: &str) -> i16 {
    let found = response
        .finalized_features
        .iter()
        .find(|it| &*it.name == feature);
    found.map_or(0, |it| it.max_version_level)
}
