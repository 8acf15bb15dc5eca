//! ApiVersions: versions 0-5.
//!
//! - A request of an unsupported version gets a response of version 0, with UNSUPPORTED_VERSION and
//!   the supported versions, so that the client can retry (KIP-511).
//! - v3 the name of the client's software, features (KIP-511, KIP-584) · v4 supported features
//!   whose lowest level is 0, which older clients cannot read (KAFKA-17492) · v5 the cluster and the node
//!   that the client expects (KIP-1242)

use std::sync::Arc;

use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::table::ClusterApis;
use barnabas_api_common::context::NodeContext;
use barnabas_api_common::definition::Api;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::state::client_metrics::cut_property;
use barnabas_api_common::text::to_str_bytes;
use barnabas_base::NodeId;
use barnabas_base::logging::info;
use barnabas_metadata::image::features::KRAFT_VERSION;
use barnabas_metadata::support::SUPPORTED_FEATURES;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::process_check::ProcessCheck;
use barnabas_protocol::tags;
use barnabas_quorum::LeaderContact;
use barnabas_security::session::{ClientSoftware, ListenerKind};

const LOGGER: &str = "barnabas::api::versions";

/// The first version with the name of the client's software, and with features.
const FIRST_VERSION_WITH_SOFTWARE_NAME: i16 = 3;
/// The first version that may list supported features whose lowest level is 0.
const FIRST_VERSION_WITH_LEVEL_ZERO: i16 = 4;

impl Refuse<ClusterApis> for ApiVersionsRequest {
    type Response = ApiVersionsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> ApiVersionsResponse {
        ApiVersionsResponse::default().with_error_code(refusal.code.code())
    }
}

/// Returns the APIs and features that this broker supports.
pub(crate) async fn api_versions(
    ctx: NodeContext,
    request: Arc<ApiVersionsRequest>,
) -> Result<Reply<ApiVersionsResponse>, Refusal> {
    Ok(response(&ctx, &request)?.into())
}

fn response(
    ctx: &NodeContext,
    request: &ApiVersionsRequest,
) -> Result<ApiVersionsResponse, Refusal> {
    if ctx.version >= FIRST_VERSION_WITH_SOFTWARE_NAME && !has_valid_software_name(request) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    check_receiver(ctx, request)?;
    let serves_metrics = ctx.node.serves_metrics();
    let keeps_software = serves_metrics || ctx.node.activity.is_recording();
    if keeps_software && ctx.version >= FIRST_VERSION_WITH_SOFTWARE_NAME {
        ctx.session.software.get_or_init(|| {
            Arc::new(ClientSoftware {
                name: cut_property(&request.client_software_name).into(),
                version: cut_property(&request.client_software_version).into(),
            })
        });
    }
    // Without metrics, the telemetry APIs are not listed, so clients push nothing. Kafka does the
    // same if it has no receiver for them.
    let served = ctx
        .node
        .apis
        .iter()
        .filter(|api| serves_metrics || !api.is_telemetry());
    let served = served.filter(|api| api.is_listed_on(ctx.session.kind));
    let mut response = ApiVersionsResponse::default()
        .with_api_keys(served.map(to_api_version).collect())
        .with_supported_features(supported_features(ctx.version))
        .with_finalized_features(finalized_features(ctx))
        .with_finalized_features_epoch(ctx.metadata.end_offset - 1);
    // Two tagged fields exist only in Barnabas. With `PROCESS_CHECK`, a node that watches for the
    // exit of this process checks that its connection really leads here. With `HAS_QUORUM`, a
    // health check asks whether this node has contact with an active controller.
    let own_fields = &request.unknown_tagged_fields;
    if let Some(field) = own_fields.get(&tags::PROCESS_CHECK) {
        ctx.session.watches_exit.get_or_init(|| ());
        let own = ProcessCheck {
            incarnation_id: ctx.node.incarnation_id,
            client: ctx.session.peer,
            server: ctx.session.local,
        };
        let route = own.compare(field).encode();
        response
            .unknown_tagged_fields
            .insert(tags::PROCESS_CHECK, route);
    }
    if own_fields.contains_key(&tags::HAS_QUORUM) {
        let has_quorum = ctx.node.quorum.leader_contact() == LeaderContact::Current;
        let field = vec![u8::from(has_quorum)].into();
        response
            .unknown_tagged_fields
            .insert(tags::HAS_QUORUM, field);
    }
    Ok(response)
}

/// Refuses a client whose metadata has led it to another cluster or node than it expects. As in
/// Kafka, only a broker compares them, and only after a login.
fn check_receiver(ctx: &NodeContext, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    let (cluster, node) = match (request.cluster_id.as_deref(), NodeId(request.node_id)) {
        (None, NodeId(-1)) => return Ok(()),
        (None, _) | (_, NodeId(-1)) => return Err(ErrorCode::InvalidRequest),
        (Some(cluster), node) => (cluster, node),
    };
    let is_expected = *cluster == ctx.node.cluster_id && node == ctx.node.node_id;
    if is_expected || ctx.session.kind == ListenerKind::Controller || ctx.awaits_login() {
        return Ok(());
    }
    info!(
        listener = %ctx.session.listener,
        peer = %ctx.session.peer,
        expected_cluster = cut_property(cluster),
        expected_node = node.0,
        "a client expects another cluster or node at this address, and has to bootstrap again"
    );
    Err(ErrorCode::RebootstrapRequired)
}

/// The response, in version 0, to an ApiVersions request of an unsupported version.
pub fn unsupported_version_response(api_versions: &Api) -> ApiVersionsResponse {
    ApiVersionsResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion.code())
        .with_api_keys(vec![to_api_version(api_versions)])
}

fn to_api_version(api: &Api) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key)
        .with_min_version(api.advertised_min)
        .with_max_version(api.max)
}

fn has_valid_software_name(request: &ApiVersionsRequest) -> bool {
    is_valid_software_name(&request.client_software_name)
        && is_valid_software_name(&request.client_software_version)
}

/// Whether a string matches `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`, as Kafka requires for the
/// name and version of client software (ApiVersionsRequest.isValid).
fn is_valid_software_name(word: &str) -> bool {
    let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = word.as_bytes();
    let inner = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    edge(bytes.first()) && edge(bytes.last()) && bytes.iter().all(inner)
}

fn supported_features(version: i16) -> Vec<SupportedFeatureKey> {
    let known = SUPPORTED_FEATURES.iter();
    let readable =
        known.filter(|(_, levels)| version >= FIRST_VERSION_WITH_LEVEL_ZERO || levels.min > 0);
    let features = readable.map(|(name, levels)| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_static_str(name))
            .with_min_version(levels.min)
            .with_max_version(levels.max)
    });
    features.collect()
}

fn finalized_features(ctx: &NodeContext) -> Vec<FinalizedFeatureKey> {
    // As in Kafka, a feature at level 0 is not listed (KRaftMetadataCache.features).
    let kraft_version = Some(ctx.node.quorum.kraft_version()).filter(|level| *level > 0);
    let levels = ctx.image().features.enabled_levels();
    let levels = levels.chain(kraft_version.map(|level| (KRAFT_VERSION, level)));
    let levels = levels.map(|(name, level)| {
        FinalizedFeatureKey::default()
            .with_name(to_str_bytes(name))
            .with_max_version_level(level)
            .with_min_version_level(level)
    });
    levels.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_are_validated_as_in_kafka() {
        for good in ["a", "apache-kafka-java", "4.1.2", "x.-y"] {
            assert!(is_valid_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".1", "a b", "ä", "a_b"] {
            assert!(!is_valid_software_name(bad), "{bad}");
        }
    }
}
