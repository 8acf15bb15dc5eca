//! Lets an attaching test package check that the advertised address leads to this cluster.
//!
//! If a container publishes the brokers' ports under other numbers, another broker may listen at the
//! advertised address. The test would write there, and pass although no fault had reached it. Only
//! the package can try the address, so it gets a request to send and the cluster id to look for.

use bytes::BufMut;

use super::cluster::Cluster;
use super::options::CLIENT_LISTENER;
use barnabas_api_faults::PROBE_CLIENT;
use barnabas_config::listeners::SecurityProtocol;

const METADATA_KEY: i16 = 3;
/// The oldest version of Metadata that Kafka 4 and earlier releases all serve. Its response has the
/// cluster id.
const METADATA_VERSION: i16 = 4;

/// The lines of a lease that describe the check. There are none if clients need TLS or a login.
pub(super) fn probe_lines(cluster: &Cluster) -> String {
    let protocol = cluster.broker_config().endpoints.protocol(CLIENT_LISTENER);
    let addresses = cluster.addresses();
    let (Some(SecurityProtocol::Plaintext), Some(address)) = (protocol, addresses.values().next())
    else {
        return String::new();
    };
    let request = String::from_iter(metadata_request().iter().map(|it| format!("{it:02x}")));
    format!(
        "PROBE_REQUEST={request}\n\
         PROBE_EXPECTED={}\n\
         PROBE_FAILURE=another cluster answers at the advertised address {address}: publish the \
         brokers' ports under their own numbers, or call /advertised\n",
        cluster.id()
    )
}

/// The frame of a Metadata request for no topics.
fn metadata_request() -> Vec<u8> {
    let mut body = Vec::new();
    body.put_i16(METADATA_KEY);
    body.put_i16(METADATA_VERSION);
    let correlation_id = 0;
    body.put_i32(correlation_id);
    body.put_uint(PROBE_CLIENT.len() as u64, 2);
    body.put_slice(PROBE_CLIENT.as_bytes());
    let topics = 0;
    body.put_i32(topics);
    let allows_topic_creation = false;
    body.put_u8(allows_topic_creation.into());

    let mut frame = Vec::new();
    frame.put_uint(body.len() as u64, 4);
    frame.extend(body);
    frame
}
