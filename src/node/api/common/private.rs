//! Who may use a private API, which is one that Apache Kafka lacks: only another node of the
//! cluster.
//!
//! Their messages change the quorum, or name the user for whom they act. The sender needs ClusterAction.
//! That proves nothing in a cluster without ACLs, so it must also use a listener that is meant for nodes.

use super::context::NodeContext;
use super::text::invalid_request;
use barnabas_protocol::error::Refusal;
use barnabas_security::acl::Operation;
use barnabas_security::session::ListenerKind;

/// Refuses a request of a private API unless another node has sent it. `further` lists the
/// operations on the cluster that the API needs besides ClusterAction.
pub fn admit(ctx: &NodeContext, further: &[Operation]) -> Result<(), Refusal> {
    let kind = ctx.session.kind;
    if kind != ListenerKind::Controller || !ctx.admits_voter_early() {
        ctx.authorize_on_cluster(Operation::ClusterAction)?;
    }
    for operation in further {
        ctx.authorize_on_cluster(*operation)?;
    }
    match kind {
        ListenerKind::Controller => Ok(()),
        ListenerKind::Broker => check_listener_of_broker(ctx),
    }
}

/// Refuses a request that has not arrived on an inter-broker listener, and any request while this
/// node is the only one of its cluster.
fn check_listener_of_broker(ctx: &NodeContext) -> Result<(), Refusal> {
    let image = ctx.image();
    let listener = &*ctx.session.listener;
    let own = &ctx.node.options.startup_config().endpoints.inter_broker;
    // During a rolling change of inter.broker.listener.name, the brokers use two listeners.
    let is_used = |listener| {
        image
            .alive_brokers()
            .any(|it| it.calls_brokers_at(listener))
    };
    if listener != own.as_str() && !is_used(listener) {
        return Err(invalid_request(format!(
            "its listener between brokers is {own}"
        )));
    }
    if image.brokers.sorted().len() == 1 && ctx.node.quorum.is_only_voter() {
        return Err(invalid_request("this broker knows no other node"));
    }
    Ok(())
}
