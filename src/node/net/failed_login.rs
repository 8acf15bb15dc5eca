//! The report of a client that has failed to authenticate, which is the same on every port: one count
//! for its listener, one line `Failed authentication`, and one entry among the console's refusals.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use super::activity::{Activity, NAME_BYTES_MAX, Refused, RefusedClient};
use barnabas_authentication::sasl::step::Rejection;
use barnabas_base::logging::warn;
use barnabas_base::text::shorten;
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::net::authenticate";

/// The part of the authentication in which a client has failed.
#[derive(Clone, Copy)]
pub enum Stage {
    /// The handshake, or the client's certificate.
    Tls,
    /// A password or a token, with the mechanism if there is one yet.
    Sasl(Option<&'static str>),
}

/// One failed authentication.
pub struct FailedLogin<'a> {
    /// The listener whose certificates and users apply.
    pub listener: &'a str,
    /// What the port serves, unless it is that of the listener itself.
    pub service: Option<&'static str>,
    pub peer: SocketAddr,
    /// `None` for another node, which the console does not list.
    pub client: Option<RefusedClient>,
    pub stage: Stage,
    pub rejection: &'a Rejection,
}

impl FailedLogin<'_> {
    /// Counts, records and logs the failure.
    pub fn report(self, count: Option<&AtomicU64>, activity: Option<&Activity>, limit: &LogLimit) {
        let listener = self.listener;
        let service = self.service;
        let peer = self.peer;
        let user = self.rejection.user.as_deref();
        let cause = &*self.rejection.cause;
        let (mechanism, error) = match self.stage {
            Stage::Tls => (None, None),
            Stage::Sasl(mechanism) => (mechanism, Some(ErrorCode::SaslAuthenticationFailed)),
        };
        if let Some(count) = count {
            count.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(activity) = activity.filter(|it| it.is_recording())
            && let Some(mut client) = self.client
        {
            // The cause may show whether a user exists, so it is not for all anonymous clients to see.
            client.principal = None;
            if let Some(user) = user.filter(|_| self.rejection.is_user_known) {
                client.user = shorten(user, NAME_BYTES_MAX);
            }
            let refused = match service {
                Some(service) => Refused::because(&format!("a login at the {service}: {cause}")),
                None => Refused::because(cause),
            };
            activity.record(&client, Refused { error, ..refused });
        }
        if let Some(line) = limit.admit() {
            let omitted = line.omitted;
            warn!(%listener, %peer, service, mechanism, user, cause, omitted, "Failed authentication");
        }
    }
}
