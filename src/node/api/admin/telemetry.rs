//! The requests with which clients push their own metrics (KIP-714). They need no permission.
//!
//! - GetTelemetrySubscriptions: version 0
//! - PushTelemetry: version 0

use std::sync::Arc;

use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};

use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Reply;
use barnabas_api_common::state::client_metrics::Origin;
use barnabas_api_common::text::to_str_bytes;
use barnabas_base::Uuid;
use barnabas_os::random;
use barnabas_protocol::error::Refusal;
use barnabas_protocol::records::compress::Codec;

/// The codecs of pushes, in Kafka's order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// Returns which metrics a client must push, and how often. A new client gets its instance id.
pub(crate) async fn get_subscriptions(
    ctx: RequestContext,
    request: Arc<GetTelemetrySubscriptionsRequest>,
) -> Result<Reply<GetTelemetrySubscriptionsResponse>, Refusal> {
    let client_metrics = &ctx.broker.client_metrics;
    let subscribe = |id| {
        client_metrics
            .subscribe(&origin(&ctx, id))
            .map(|it| (id, it))
    };
    let (instance_id, subscription) = match request.client_instance_id.into() {
        Uuid::ZERO => match client_metrics.subscription_without_id(&origin(&ctx, Uuid::ZERO)) {
            Some(subscription) => (Uuid::ZERO, subscription),
            None => subscribe(random::random_uuid())?,
        },
        known => subscribe(known)?,
    };
    let metrics = subscription.metrics.iter().map(|it| to_str_bytes(it));
    let response = GetTelemetrySubscriptionsResponse::default()
        .with_client_instance_id(instance_id.into())
        .with_subscription_id(subscription.id)
        .with_accepted_compression_types(CODECS.map(|codec| codec as i8).into())
        .with_push_interval_ms(subscription.interval_ms)
        .with_telemetry_max_bytes(ctx.node.options.startup_config().telemetry_max_bytes)
        // Kafka always asks for deltas, but Prometheus needs totals. Totals that the client
        // computes stay correct after a refused push, a new connection or a change of brokers.
        .with_delta_temporality(!ctx.node.serves_metrics())
        .with_requested_metrics(metrics.collect());
    Ok(response.into())
}

/// Stores the metrics of a client for the next scrapes.
pub(crate) async fn push(
    ctx: RequestContext,
    request: Arc<PushTelemetryRequest>,
) -> Result<Reply<PushTelemetryResponse>, Refusal> {
    let origin = origin(&ctx, request.client_instance_id.into());
    ctx.broker.client_metrics.push(&origin, &request).await?;
    Ok(PushTelemetryResponse::default().into())
}

fn origin(ctx: &RequestContext, instance_id: Uuid) -> Origin<'_> {
    Origin {
        session: &ctx.session,
        client_id: ctx.client_id.as_deref().unwrap_or_default(),
        instance_id,
        tasks: &ctx.node.shutdown,
    }
}
