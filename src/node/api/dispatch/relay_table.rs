//! The APIs that carry a request of another API: their versions, listeners and handlers.

use kafka_protocol::messages::EnvelopeRequest;

use crate::{console, envelope};
use barnabas_api_common::apis;
use barnabas_api_common::refusals;
use barnabas_protocol::private_apis::ConsoleMessageRequest;

/// The subject of these APIs; see [`barnabas_api_common::serve::Refuse`].
pub(crate) enum RelayApis {}

apis! {
    RelayApis:
    // request              key versions roles; handlers
    EnvelopeRequest          58 [0..=0]  Controller; envelope::open;
    ConsoleMessageRequest 16964 [0..=0]  Broker; console::console_message;
}

refusals! {
    RelayApis:
    EnvelopeRequest;
}
