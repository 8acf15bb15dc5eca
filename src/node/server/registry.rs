//! Creates the schema registry of a broker, registers the declared schemas, and opens its ports.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::declared::SCHEMAS;
use super::fault::Fault;
use super::parts::NodeParts;
use barnabas_admin::declared::resources::Resources;
use barnabas_admin::declared::schemas::{self, RegistryApi};
use barnabas_api_common::auto_creation::create_internal_topic;
use barnabas_api_common::context::NodeServices;
use barnabas_base::logging::{error, info, warn};
use barnabas_client::{ControllerRoute, NodeConnector};
use barnabas_config::listeners::HttpAddress;
use barnabas_config::login_listener::LoginListener;
use barnabas_config::{BrokerConfig, ConfigError};
use barnabas_coordinator::group_coordinator::GroupCoordinator;
use barnabas_http::{HttpServer, RegistryPort};
use barnabas_metadata::names::SCHEMAS_TOPIC;
use barnabas_os::net::BoundSocket;
use barnabas_os::{clock, memory};
use barnabas_replica::manager::ReplicaManager;
use barnabas_schema_registry::{BrokerLinks, Level, Registry, Request};
use barnabas_security::principal::Principal;
use barnabas_security::session::Caller;

const LOGGER: &str = "barnabas::server::registry";

/// How long the start waits for declared schemas. They may need brokers that start later.
const DECLARED_WAIT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub(super) fn create(
    node: &NodeParts,
    (services, route): (&Arc<NodeServices>, &ControllerRoute),
    (replicas, groups): (&Arc<ReplicaManager>, &Arc<GroupCoordinator>),
    brokers: &NodeConnector,
) -> Arc<Registry> {
    let creator = Arc::new((services.clone(), route.channel()));
    let config = node.options.startup_config();
    Registry::new(BrokerLinks {
        node: node.id,
        cluster_id: node.cluster_id.clone(),
        replicas: replicas.clone(),
        groups: groups.clone(),
        brokers: brokers.clone(),
        metadata: node.applied.subscribe(),
        authorizer: node.authorizer.clone(),
        create_topic: Box::new(move || {
            let creator = creator.clone();
            Box::pin(async move {
                let (node, controller) = &*creator;
                let created = create_internal_topic(node, controller, SCHEMAS_TOPIC).await;
                created.map_err(|refusal| refusal.message_or_default().to_owned())
            })
        }),
        memory_bytes: memory::of_node(config.node_memory_bytes),
        default_level: Level::parse(&config.schema_compatibility_level).unwrap_or_default(),
        tasks: node.tasks.on_workers(&node.workers),
    })
}

/// The ports of the registry, which are bound but do not accept connections yet.
pub(super) struct BoundPorts(Vec<BoundPort>);

struct BoundPort {
    /// The option that gave the address, for error messages.
    option: &'static str,
    address: HttpAddress,
    listener: SelectListener,
    socket: BoundSocket,
}

/// Returns the Kafka listener whose certificates and users a port uses.
type SelectListener = fn(&BrokerConfig) -> Result<LoginListener, ConfigError>;

impl BoundPorts {
    pub(super) async fn bind(config: &BrokerConfig) -> Result<Option<Self>, Fault> {
        const MAIN: &str = "schema.registry.address";
        const ANONYMOUS: &str = "schema.registry.anonymous.address";
        let Some(main) = config.registry.as_ref().filter(|_| config.roles.broker) else {
            return Ok(None);
        };
        let listener = BrokerConfig::registry_listener;
        let mut ports = vec![BoundPort::bind(config, MAIN, main, listener).await?];
        if let Some(address) = &config.anonymous_registry {
            let listener = BrokerConfig::anonymous_registry_listener;
            match BoundPort::bind(config, ANONYMOUS, address, listener).await {
                Ok(port) => ports.push(port),
                // Release 0.5.0 ignored the option, and so started with any address in it.
                Err(fault) => error!("{fault}"),
            }
        }
        Ok(Some(Self(ports)))
    }

    /// Starts the registry, waits up to `DECLARED_WAIT` for the `declared` schemas, and opens the
    /// ports.
    pub(super) async fn open(
        self,
        node: &NodeParts,
        registry: &Arc<Registry>,
        declared: Option<Arc<Resources>>,
    ) -> Result<Vec<HttpServer>, Fault> {
        registry.start();
        if let Some(resources) = declared {
            let (done, has_ended) = oneshot::channel::<()>();
            let api = LocalRegistry(registry.clone());
            let view = node.view.clone();
            node.tasks
                .spawn_until_stopped("declared-schemas", async move {
                    if !register_declared(&api, &resources).await {
                        view.unapplied_resources.lock().insert(SCHEMAS.to_owned());
                    }
                    drop(done);
                });
            let _ = clock::timeout(DECLARED_WAIT, has_ended).await;
        }
        let ports = self.0.into_iter();
        ports.map(|it| it.open(node, registry)).collect()
    }
}

impl BoundPort {
    async fn bind(
        config: &BrokerConfig,
        option: &'static str,
        address: &HttpAddress,
        listener: SelectListener,
    ) -> Result<Self, Fault> {
        listener(config).map_err(|why| Fault::Option(why.message))?;
        let address = address.clone();
        match HttpServer::bind(&address).await {
            Ok(socket) => Ok(Self {
                option,
                address,
                listener,
                socket,
            }),
            Err(source) => Err(Fault::Registry {
                option,
                address,
                source,
            }),
        }
    }

    fn open(self, node: &NodeParts, registry: &Arc<Registry>) -> Result<HttpServer, Fault> {
        let Self {
            option,
            address,
            listener,
            socket,
        } = self;
        let logins = node.logins("schema registry", listener)?;
        let listener = &logins.listener;
        let scheme = if listener.protocol.uses_tls() {
            "https"
        } else {
            "http"
        };
        let name = listener.name.clone();
        let login = listener.needs_login;
        let port = RegistryPort {
            registry: registry.clone(),
            logins,
            log_limit: Default::default(),
        };
        let opened = socket
            .local_addr()
            .and_then(|bound| Ok((bound, port.serve(socket)?)));
        let (bound, server) = opened.map_err(|source| Fault::Registry {
            option,
            address,
            source,
        })?;
        info!(
            listener = name,
            login, "serving the schema registry at {scheme}://{bound}"
        );
        Ok(server)
    }
}

/// Registers the declared schemas, and retries while the registry is unavailable. A refused schema
/// is only logged, since a client may have registered an incompatible version. Returns whether none
/// was refused.
async fn register_declared(api: &LocalRegistry, resources: &Resources) -> bool {
    loop {
        let outcome = schemas::apply(api, resources, false).await;
        let Some(why) = outcome.unavailable else {
            outcome.refusals.iter().for_each(|it| error!("{it}"));
            info!(
                changes = outcome.changes.len(),
                "compared the declared schemas with the registry"
            );
            return outcome.refusals.is_empty();
        };
        warn!("declared schemas will be registered later: {why}");
        clock::sleep(RETRY_DELAY).await;
    }
}

/// Tries once to register the declared schemas, and returns why any has failed.
pub(super) async fn apply_declared(registry: &Arc<Registry>, resources: &Resources) -> Vec<String> {
    let outcome = schemas::apply(&LocalRegistry(registry.clone()), resources, false).await;
    outcome.into_result().err().unwrap_or_default()
}

/// Calls the registry of this process directly, as the principal of declared resources.
struct LocalRegistry(Arc<Registry>);

impl RegistryApi for LocalRegistry {
    fn call(
        &self,
        method: &'static str,
        target: String,
        body: String,
    ) -> BoxFuture<'_, Result<(u16, String), String>> {
        Box::pin(async move {
            let caller = Caller {
                principal: Principal::DECLARED,
                host: [127, 0, 0, 1].into(),
            };
            let request = Request {
                method: method.to_owned(),
                target,
                body: body.into(),
            };
            let response = self.0.serve(&caller, &request).await;
            Ok((
                response.status,
                String::from_utf8_lossy(&response.body).into_owned(),
            ))
        })
    }
}
