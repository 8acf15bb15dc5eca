//! Decides whether streams groups are served, and raises `streams.version` on a node that is alone.
//!
//! A newly formatted cluster has level 0 of this feature, so that Kafka 4.1 can open its data. A
//! node that is the whole cluster serves streams groups anyway, and raises the level once a group
//! has a member. In a cluster of several nodes, the operator has to raise it.

use std::sync::LazyLock;
use std::time::Duration;

use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::protocol::StrBytes;

use barnabas_api_common::context::RequestContext;
use barnabas_base::logging::warn;
use barnabas_config::Membership;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::features::STREAMS_VERSION;
use barnabas_os::clock;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::api::groups::streams_level";

/// The longest time in milliseconds that a heartbeat waits for the new level.
const TIMEOUT_MS: u16 = 3000;

/// Refuses a request while streams groups are disabled.
pub fn check_enabled(ctx: &RequestContext) -> Result<(), ErrorCode> {
    if is_configured(ctx) && (has_level(ctx.image()) || is_alone(ctx)) {
        Ok(())
    } else {
        Err(ErrorCode::UnsupportedVersion)
    }
}

/// Logs what enables streams groups, at most once a minute.
pub(super) fn log_refused_member(ctx: &RequestContext) {
    static LOG: LazyLock<NodeDenialLog> = LazyLock::new(NodeDenialLog::default);
    if !LOG.is_due() {
        return;
    }
    if is_configured(ctx) {
        warn!(
            "a member of a streams group is refused while {STREAMS_VERSION} is 0; to change that, \
             run `barnabas features --bootstrap-server HOST:PORT upgrade --feature {STREAMS_VERSION}=1`"
        )
    } else {
        warn!(
            "a member of a streams group is refused, because group.coordinator.rebalance.protocols \
             does not list streams"
        )
    }
}

/// Raises the level if a heartbeat was served without it. The next heartbeat repeats a failed attempt.
pub(super) async fn raise_if_missing(ctx: &RequestContext) {
    if !has_level(ctx.image()) {
        let timeout = Duration::from_millis(TIMEOUT_MS.into());
        let _ = clock::timeout(timeout, Box::pin(raise(ctx, timeout))).await;
    }
}

/// Asks the controller for `streams.version` 1, and waits until this broker has applied it.
async fn raise(ctx: &RequestContext, timeout: Duration) -> Option<()> {
    // The threads of an application join together. The lock lets only one of them raise and log.
    let _turn = ctx.broker.streams_upgrade.lock().await;
    let mut metadata = ctx.node.metadata.clone();
    if has_level(&metadata.borrow().image) {
        return None;
    }
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str(STREAMS_VERSION))
        .with_max_version_level(1);
    let request = UpdateFeaturesRequest::default()
        .with_timeout_ms(TIMEOUT_MS.into())
        .with_feature_updates(vec![update]);
    let response = ctx.broker.controller.call(&request, timeout).await.ok()?;
    if response.error_code != 0 {
        static LOG: LazyLock<NodeDenialLog> = LazyLock::new(NodeDenialLog::default);
        if LOG.is_due() {
            let reason = response.error_message.as_deref();
            warn!(
                reason,
                "a streams group is served although {STREAMS_VERSION} cannot be raised; delete such \
                 groups before a return to Kafka 4.1"
            );
        }
        return None;
    }
    warn!(
        "raised {STREAMS_VERSION} to 1 for a streams group; before a return to Kafka 4.1 or an \
         earlier release of Barnabas, stop the applications, delete all streams groups, and run \
         `barnabas features --bootstrap-server HOST:PORT downgrade --feature {STREAMS_VERSION}=0`"
    );
    let applied = metadata.wait_for(|it| has_level(&it.image));
    applied.await.ok().map(drop)
}

fn is_configured(ctx: &RequestContext) -> bool {
    let config = ctx.node.options.startup_config();
    config.serves_group_protocol("streams")
}

fn has_level(image: &MetadataImage) -> bool {
    image.features.feature_level(STREAMS_VERSION) > 0
}

/// Whether this node has started alone, and no other node has registered.
fn is_alone(ctx: &RequestContext) -> bool {
    let image = ctx.image();
    let id = ctx.node.node_id;
    ctx.node.membership == Membership::Alone
        && image.brokers.sorted().iter().all(|it| it.id == id)
        && image.controllers.sorted().iter().all(|it| it.id == id)
}
