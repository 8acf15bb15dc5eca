//! Connects the injected faults of `barnabas dev` with the table of APIs.

use std::sync::Arc;

use super::table::all_apis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::definition::{Handler, Interceptor};
use barnabas_api_common::serve::{ReceivedRequest, ReplyFuture};
use barnabas_api_faults::selection::ApiCatalog;
use barnabas_api_faults::{BrokerControls, RequestControls, client_api, intercept};
use barnabas_net::registry::Connections;

/// Creates the rules and the journal for the nodes of one process.
pub fn new_request_controls() -> Arc<RequestControls> {
    let apis = all_apis().iter();
    let apis = apis.map(|api| (api.name(), client_api(api.key).map(|it| it.parts)));
    Arc::new(RequestControls::new(ApiCatalog::new(apis)))
}

/// Creates the interceptor that applies the rules on one broker, and writes the journal.
pub fn new_interceptor(
    requests: Arc<RequestControls>,
    connections: Arc<Connections>,
) -> Box<dyn Interceptor> {
    Box::new(FaultInjector(Arc::new(BrokerControls {
        requests,
        connections,
    })))
}

struct FaultInjector(Arc<BrokerControls>);

impl Interceptor for FaultInjector {
    fn intercept(
        &self,
        context: RequestContext,
        call: ReceivedRequest,
        handler: Handler<RequestContext>,
    ) -> ReplyFuture {
        match client_api(call.facts.api_key) {
            Some(api) => intercept(&self.0, api, context, call, handler),
            None => handler(context, call),
        }
    }
}
