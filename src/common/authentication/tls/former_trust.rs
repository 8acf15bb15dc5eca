//! The trust stores that a node had before its authority changed. For a few minutes, they still admit
//! other nodes, which get their files at other times. They admit no client.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::certificate::Certificate;
use super::host;
use super::name::format_name;
use super::trust::{Chain, Purpose, Trust};

/// Returns the hosts that the nodes of the cluster advertise.
pub type NodeHosts = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

/// A trust store that was replaced, with what identifies the certificate of a node.
#[derive(Debug)]
pub(super) struct FormerTrust {
    pub(super) trust: Arc<Trust>,
    /// The certificates that this node presented at the time.
    pub(super) own: Vec<CertificateDer<'static>>,
    pub(super) node_hosts: Vec<String>,
}

impl FormerTrust {
    /// Whether the peer of a listener is a node that still has a certificate of this authority.
    pub(super) fn admits(&self, chain: Chain<'_>, now: UnixTime) -> bool {
        let Ok(peer) = self.trust.verify(chain, Purpose::Client, now) else {
            return false;
        };
        self.own.contains(chain.peer) || self.has_own_name(&peer) || self.serves_a_node(chain, now)
    }

    /// Whether a peer has the principal of this node. An empty name proves nothing, since
    /// certificates that are identified by their alternative names all have that.
    fn has_own_name(&self, peer: &Certificate<'_>) -> bool {
        let is_named = format_name(peer.subject, ",").is_ok_and(|name| !name.is_empty());
        let mut own = self.own.iter().filter_map(|it| Certificate::parse(it).ok());
        is_named && own.any(|it| it.subject == peer.subject)
    }

    /// Whether this node would have accepted the certificate from a server at the address of a node.
    fn serves_a_node(&self, chain: Chain<'_>, now: UnixTime) -> bool {
        let purpose = Purpose::Server {
            is_compared_with_host: true,
        };
        let Ok(server) = self.trust.verify(chain, purpose, now) else {
            return false;
        };
        let hosts = self.node_hosts.iter();
        let mut names = hosts.filter_map(|it| ServerName::try_from(it.as_str()).ok());
        names.any(|name| host::check(&server, &name).is_ok())
    }
}
