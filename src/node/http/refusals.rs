//! Reports the failed logins and refused requests of an HTTP port. The port authenticates with the
//! settings of a Kafka listener, so they go to that listener's metrics, the log and the console.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use super::view::NodeView;
use barnabas_authentication::sasl::step::Rejection;
use barnabas_base::text::shorten;
use barnabas_net::activity::{Activity, NAME_BYTES_MAX, Refused, RefusedClient};
use barnabas_net::failed_login::{FailedLogin, Stage};
use barnabas_os::log_limit::LogLimit;
use barnabas_security::session::Caller;

/// Reports what one HTTP port refuses.
pub struct PortRefusals {
    service: &'static str,
    listener: String,
    /// Weak, because a port must not keep the files of a stopped node open.
    node: Weak<NodeView>,
    log_limit: LogLimit,
}

impl PortRefusals {
    /// `service` is what the port serves, for the log.
    pub fn new(service: &'static str, listener: &str, node: &Arc<NodeView>) -> Arc<Self> {
        Arc::new(Self {
            service,
            listener: listener.to_owned(),
            node: Arc::downgrade(node),
            log_limit: LogLimit::default(),
        })
    }

    pub(super) fn report_failed_login(&self, peer: SocketAddr, stage: Stage, why: &Rejection) {
        // A listener that is opened again at run time has new counters.
        let stats = self.node.upgrade().and_then(|node| {
            let all = node.listeners.lock();
            all.iter().find(|it| *it.name == *self.listener).cloned()
        });
        let failed = FailedLogin {
            listener: &self.listener,
            service: Some(self.service),
            peer,
            client: Some(RefusedClient::unidentified(peer.ip())),
            stage,
            rejection: why,
        };
        let count = stats.as_ref().map(|it| &it.failed_logins);
        failed.report(count, self.activity().as_deref(), &self.log_limit);
    }

    /// Records for the console a refused request of a user who has logged in.
    pub(super) fn record(&self, caller: &Caller, refused: impl FnOnce() -> Refused) {
        if let Some(activity) = self.activity().filter(|it| it.is_recording()) {
            let client = RefusedClient {
                host: caller.host,
                user: shorten(caller.principal.name(), NAME_BYTES_MAX),
                client_id: None,
                principal: Some(caller.principal.clone()),
            };
            activity.record(&client, refused());
        }
    }

    /// The console's list of refusals, which only a running broker has.
    fn activity(&self) -> Option<Arc<Activity>> {
        Some(self.node.upgrade()?.broker.get()?.node.activity.clone())
    }
}
