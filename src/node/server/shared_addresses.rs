//! Warns of brokers that advertise the same address. Clients then reach only one of them, and see
//! nothing but NOT_LEADER_OR_FOLLOWER and timeouts.

use std::collections::BTreeSet;

use barnabas_base::NodeId;
use barnabas_base::logging::warn;
use barnabas_metadata::image::MetadataImage;

const LOGGER: &str = "barnabas::server::shared_addresses";

/// Logs each address that this broker shares with another one in service, if the registration of
/// either has changed. A fenced broker may have left its address to a successor.
pub(super) fn warn_of_shared_addresses(
    image: &MetadataImage,
    own_id: NodeId,
    changed: &BTreeSet<NodeId>,
) {
    let Some(own) = image.brokers.registration(own_id) else {
        return;
    };
    for other in image.brokers.sorted() {
        let is_new = changed.contains(&own_id) || changed.contains(&other.id);
        if other.id == own_id || !is_new || !own.is_active() || !other.is_active() {
            continue;
        }
        for endpoint in &own.endpoints {
            let host = &endpoint.host;
            let port = endpoint.port;
            let mut theirs = other.endpoints.iter();
            if theirs.any(|it| it.port == port && it.host.eq_ignore_ascii_case(host)) {
                warn!(
                    listener = %endpoint.name,
                    "broker {} also advertises {host}:{port}, so clients reach only one of the two: \
                     give each broker an address of its own in advertised.listeners",
                    other.id.0
                );
            }
        }
    }
}
