//! The transport of an admin client within the process of a broker. It ignores the target node of a
//! call, so it serves only calls that the active controller executes.

use barnabas_admin::{Sent, Transport, refused};
use barnabas_api_common::LocalClient;
use barnabas_client::{Callable, Target};

pub(super) struct LocalTransport(pub(super) LocalClient);

impl Transport for LocalTransport {
    fn send<'a, R: Callable>(
        &'a mut self,
        _: Target,
        request: &'a R,
        newest: i16,
    ) -> Sent<'a, R::Response> {
        // Every controller that a broker can join has the versions of Kafka 4.1.
        let version = newest.min(R::VERSIONS.max);
        Box::pin(async move { self.0.call(request, version).await.map_err(refused) })
    }
}
