//! Changes the levels of features with raw requests, and repeats tests at other levels.

use std::process::Command;

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsResponse, UpdateFeaturesRequest};

use crate::Broker;
use crate::failure::set_up;
use crate::wait::wait_until;
use crate::wire::{Connection, api_versions, str_bytes};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// With the value `dev`, `Broker::start` and `Broker::start_with` raise the levels of their node.
const LEVELS_VARIABLE: &str = "PROTOCOL_TESTS_LEVELS";

/// The features that `barnabas dev` has at higher levels than a new cluster.
const DEV_LEVELS: [(&str, i16); 3] = [
    ("metadata.version", 33),
    ("share.version", 2),
    ("streams.version", 1),
];

/// Runs the tests of this program whose names contain one of these words, at the levels of
/// `barnabas dev`.
#[track_caller]
pub fn repeat_at_dev_levels(words: &[&str]) {
    let program = std::env::current_exe().expect("the path of the tests");
    for word in words {
        let output = Command::new(&program)
            .args([word, "--nocapture", "--test-threads", "1"])
            .env(LEVELS_VARIABLE, "dev")
            .output()
            .expect("the tests start");
        let printed = String::from_utf8_lossy(&output.stdout);
        // The runner looks for panics of nodes and for the kind of a failure in this output.
        println!("{printed}{}", String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "{word} with {LEVELS_VARIABLE}=dev");
        assert!(!printed.contains("running 0 tests"), "no test is {word}");
    }
}

/// Gives a new node the levels that `PROTOCOL_TESTS_LEVELS` selects.
#[track_caller]
pub(crate) fn raise_to_selected_levels(broker: &Broker) {
    if std::env::var_os(LEVELS_VARIABLE).is_some_and(|it| it == "dev") {
        let mut client = Connection::open(broker);
        for (feature, level) in DEV_LEVELS {
            set_feature(&mut client, feature, level);
        }
    }
}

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
