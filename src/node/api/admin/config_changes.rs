//! IncrementalAlterConfigs: versions 0-1. AlterConfigs: versions 0-2.
//!
//! - IncrementalAlterConfigs changes single options of a resource (KIP-339). AlterConfigs replaces
//!   all of them, and does not support loggers.
//! - The broker that receives a request checks it and the options of brokers first, and changes its
//!   own loggers (ConfigAdminManager.preprocess). It forwards everything else to the controller.

use std::collections::HashMap;
use std::sync::Arc;

use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};

use super::configs::authorize_options;
use super::listener_checks::{check_listeners, refuse_at_controller};
use super::loggers;
use crate::table::AdminApis;
use barnabas_api_common::context::{NodeContext, RequestContext};
use barnabas_api_common::controller::{ControllerContext, RequestOrigin};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{config_refusal, invalid_request, specific_error_message};
use barnabas_config::alter::{self, BrokerTarget, ConfigChange, ConfigOp, ResourceKind};
use barnabas_config::describe::ConfigLayers;
use barnabas_config::{BrokerConfig, ConfigError, OptionValues};
use barnabas_controller::configs::{DUPLICATE_CONFIG, DUPLICATE_RESOURCE};
use barnabas_controller::requests::{AlterConfigs, IncrementalAlterConfigs, NamedValues};
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_os::tasks;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{self, Operation};
use barnabas_security::config_providers;
use barnabas_security::session::ListenerKind;

type Outcome = Result<(), Refusal>;

/// What the controller must still do for a resource that this broker has checked.
struct Checked<T> {
    resource: Resource,
    changes: T,
    /// The change of broker options, if this node must check one.
    broker_change: Option<BrokerChange>,
}

/// The type code and the name of a resource in a request.
type ResourceKey<'a> = (i8, &'a str);

/// The change of one option in an IncrementalAlterConfigs request.
struct OptionChange<'a> {
    name: &'a str,
    operation: i8,
    value: Option<&'a str>,
}

/// The resources of a request after this node has checked them.
struct CheckedRequest<'a, T> {
    keys: Vec<ResourceKey<'a>>,
    /// The outcome for each resource; `None` if the controller decides.
    outcomes: Vec<Option<Outcome>>,
    /// The resources about which the controller decides, with their changes.
    remaining: Vec<(Resource, T)>,
}

/// Declares the handlers of one of the two APIs, whose messages have the same fields but different
/// types. It defines `$forward` for a broker, `$execute` for a controller, and `$create`, which
/// builds the response from the types in `$module`. `$check` checks the resources of a request, and
/// `$event` is the request to the controller's state machine.
macro_rules! handlers {
    ($request:ident, $response:ident, $module:ident, $create:ident, $check:ident, $forward:ident, $execute:ident, $event:ident) => {
        pub(crate) async fn $forward(
            ctx: RequestContext,
            request: Arc<$request>,
        ) -> Result<Reply<$response>, Refusal> {
            let checked = $check(&ctx, &request).await;
            let resources = request.resources.iter().zip(&checked.outcomes);
            let remaining = resources.filter(|(_, outcome)| outcome.is_none());
            let forwarded = $request::default()
                .with_resources(remaining.map(|(it, _)| it.clone()).collect())
                .with_validate_only(request.validate_only);
            let responses = if forwarded.resources.is_empty() {
                Vec::new()
            } else {
                ctx.forward(&forwarded, ctx.version).await?.responses
            };
            let decided = responses.into_iter().filter_map(|it| {
                let kind = ResourceType::from_code(it.resource_type)?;
                let message = it.error_message.map(|text| text.to_string().into());
                let outcome = ErrorCode::check(it.error_code);
                let outcome = outcome.map_err(|code| Refusal { code, message });
                Some((Resource::new(kind, it.resource_name.as_str()), outcome))
            });
            let outcomes = merge_outcomes(&checked.keys, checked.outcomes, decided.collect());
            Ok($create(&request, outcomes).into())
        }

        pub(crate) async fn $execute(
            ctx: ControllerContext,
            request: Arc<$request>,
        ) -> Result<Reply<$response>, Refusal> {
            if matches!(ctx.origin, RequestOrigin::Connection) {
                for resource in &request.resources {
                    let values = resource.configs.iter();
                    let set =
                        values.filter(|it| it.value.as_ref().is_some_and(|it| !it.is_empty()));
                    refuse_at_controller(resource.resource_type, set.map(|it| it.name.as_str()))?;
                }
            }
            let checked = $check(&ctx, &request).await;
            let event = $event {
                resources: checked.remaining,
                is_forwarded: !matches!(ctx.origin, RequestOrigin::Connection),
                validate_only: request.validate_only,
            };
            let decided = if event.resources.is_empty() {
                Vec::new()
            } else {
                ctx.send_to_controller(event).await?
            };
            let outcomes = merge_outcomes(&checked.keys, checked.outcomes, decided);
            Ok($create(&request, outcomes).into())
        }

        impl Refuse<AdminApis> for $request {
            type Response = $response;

            fn refuse(&self, _version: i16, refusal: &Refusal) -> $response {
                $create(self, vec![Err(refusal.clone()); self.resources.len()])
            }
        }

        fn $create(request: &$request, outcomes: Vec<Outcome>) -> $response {
            let resources = request.resources.iter().zip(outcomes);
            let responses = resources.map(|(resource, outcome)| {
                let refusal = outcome.err();
                $module::AlterConfigsResourceResponse::default()
                    .with_error_code(refusal.as_ref().map_or(0, |refusal| refusal.code.code()))
                    .with_error_message(refusal.as_ref().and_then(specific_error_message))
                    .with_resource_type(resource.resource_type)
                    .with_resource_name(resource.resource_name.clone())
            });
            $response::default().with_responses(responses.collect())
        }
    };
}

handlers!(
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
    incremental_alter_configs_response,
    incremental_alter_response,
    check_incremental_alter,
    forward_incremental_alter,
    incremental_alter,
    IncrementalAlterConfigs
);
handlers!(
    AlterConfigsRequest,
    AlterConfigsResponse,
    alter_configs_response,
    alter_response,
    check_alter,
    forward_alter,
    alter,
    AlterConfigs
);

/// A change of the options of this broker or of all brokers.
struct BrokerChange {
    target: BrokerTarget,
    /// All options of the target after the change.
    values: OptionValues,
    /// The resulting configuration, without the options that refer to a config provider.
    config: BrokerConfig,
}

async fn check_incremental_alter<'a>(
    ctx: &NodeContext,
    request: &'a IncrementalAlterConfigsRequest,
) -> CheckedRequest<'a, Vec<ConfigChange>> {
    let validate_only = request.validate_only;
    let resources = request.resources.iter().map(|resource| {
        let key = (resource.resource_type, resource.resource_name.as_str());
        let changes = resource.configs.iter().map(|config| OptionChange {
            name: config.name.as_str(),
            operation: config.config_operation,
            value: config.value.as_deref(),
        });
        (key, changes.collect())
    });
    let check = |key: ResourceKey<'_>, changes: Vec<OptionChange<'_>>| {
        check_changed_resource(ctx, key, &changes, validate_only)
    };
    check_resources(ctx, resources.collect(), check).await
}

async fn check_alter<'a>(
    ctx: &NodeContext,
    request: &'a AlterConfigsRequest,
) -> CheckedRequest<'a, NamedValues<String>> {
    let resources = request.resources.iter().map(|resource| {
        let key = (resource.resource_type, resource.resource_name.as_str());
        let options = resource.configs.iter().map(|config| {
            let value = config.value.as_ref().map(ToString::to_string);
            (config.name.to_string(), value)
        });
        (key, options.collect())
    });
    let check = |key: ResourceKey<'_>, options: NamedValues<String>| {
        check_replaced_resource(ctx, key, options).map(Some)
    };
    check_resources(ctx, resources.collect(), check).await
}

/// Checks each resource with `check_resource`, which returns what the controller must still do, or
/// `None` if nothing is left. A resource that is listed twice is refused.
async fn check_resources<'a, T, U>(
    ctx: &NodeContext,
    resources: Vec<(ResourceKey<'a>, T)>,
    check_resource: impl Fn(ResourceKey<'a>, T) -> Result<Option<Checked<U>>, Refusal>,
) -> CheckedRequest<'a, U> {
    let keys: Vec<ResourceKey<'_>> = resources.iter().map(|(key, _)| *key).collect();
    let mut outcomes = Vec::with_capacity(keys.len());
    let mut remaining = Vec::new();
    let mut times: HashMap<ResourceKey<'_>, usize> = HashMap::new();
    for key in &keys {
        *times.entry(*key).or_default() += 1;
    }
    for (key, changes) in resources {
        let checked = match times[&key] {
            1 => check_resource(key, changes),
            _ => Err(invalid_request(DUPLICATE_RESOURCE)),
        };
        outcomes.push(match checked {
            Ok(None) => Some(Ok(())),
            Ok(Some(checked)) => match check_with_files(ctx, checked.broker_change).await {
                Ok(()) => {
                    remaining.push((checked.resource, checked.changes));
                    None
                }
                Err(refusal) => Some(Err(refusal)),
            },
            Err(refusal) => Some(Err(refusal)),
        });
    }
    CheckedRequest {
        keys,
        outcomes,
        remaining,
    }
}

/// Completes the checks of a change with those that read files: config providers and listeners.
async fn check_with_files(ctx: &NodeContext, change: Option<BrokerChange>) -> Outcome {
    let Some(BrokerChange {
        target,
        values,
        mut config,
    }) = change
    else {
        return Ok(());
    };
    let options = ctx.node.options.current();
    let mut layers = options.layers.clone();
    *changed_layer(&mut layers, target) = values;
    let mut has_provided_values = false;
    if layers.uses_providers() {
        let written = layers.clone();
        let resolved = tasks::spawn_blocking(move || {
            let failures = config_providers::resolve_dynamic_options(&mut layers);
            (layers, failures)
        });
        let resolved = resolved.await;
        let (mut layers, failures) =
            resolved.map_err(|_| Refusal::from(ErrorCode::UnknownServerError))?;
        if let Some((_, error)) = failures.into_iter().next() {
            return Err(config_refusal(error.into_invalid_request()));
        }
        has_provided_values = layers != written;
        let values = changed_layer(&mut layers, target);
        let release = ctx.image().features.release();
        config =
            match alter::check_broker(target, values, &options.layers, &options.config, release) {
                Err(_) if has_provided_values => return Err(refusal_of_provided_values()),
                checked => checked.map_err(config_refusal)?,
            };
    }
    if target == BrokerTarget::Cluster {
        return Ok(());
    }
    match check_listeners(ctx, Arc::new(config)).await {
        Err(_) if has_provided_values => Err(refusal_of_provided_values()),
        checked => checked,
    }
}

/// Replaces an error that could quote what a config provider has read.
fn refusal_of_provided_values() -> Refusal {
    config_refusal(ConfigError::invalid_request(
        "The options are not valid with the values from their config providers: check the \
         passwords, keys and stores. The cause is not shown, because it could contain these values.",
    ))
}

/// The dynamic options of this broker or of all brokers, depending on `target`.
fn changed_layer(layers: &mut ConfigLayers, target: BrokerTarget) -> &mut OptionValues {
    match target {
        BrokerTarget::Node => &mut layers.node.0,
        BrokerTarget::Cluster => &mut layers.cluster.0,
    }
}

/// Checks the changes of one resource. Returns the changes that the controller must apply; `None`
/// for loggers, which this broker has changed itself.
fn check_changed_resource(
    ctx: &NodeContext,
    (kind, name): ResourceKey<'_>,
    changes: &[OptionChange<'_>],
    validate_only: bool,
) -> Result<Option<Checked<Vec<ConfigChange>>>, Refusal> {
    check_option_names(changes)?;
    let resource = Resource::new(parse_resource_type(kind)?, name);
    let mut broker_change = None;
    match resource.kind {
        ResourceType::BrokerLogger => {
            authorize_logger_changes(ctx)?;
            let changes = changes.iter().map(OptionChange::to_logger_change);
            loggers::alter(ctx, name, changes, validate_only)?;
            return Ok(None);
        }
        ResourceType::Broker if has_files_for(ctx, name) => {
            broker_change = check_broker_options(ctx, name, |own| {
                let changes = to_config_changes(ResourceKind::Broker, changes)?;
                alter::apply_changes(ResourceKind::Broker, own, &changes)
            })?;
        }
        ResourceType::Broker
        | ResourceType::Topic
        | ResourceType::ClientMetrics
        | ResourceType::Group => {}
    }
    authorize_changes(ctx, &resource)?;
    let kind = match resource.kind {
        ResourceType::Broker | ResourceType::BrokerLogger => ResourceKind::Broker,
        ResourceType::Topic => ResourceKind::Topic,
        ResourceType::ClientMetrics => ResourceKind::ClientMetrics,
        ResourceType::Group => ResourceKind::Group,
    };
    let changes = to_config_changes(kind, changes).map_err(config_refusal)?;
    Ok(Some(Checked {
        resource,
        changes,
        broker_change,
    }))
}

/// Checks one resource of AlterConfigs, whose `options` replace all present ones.
fn check_replaced_resource(
    ctx: &NodeContext,
    (kind, name): ResourceKey<'_>,
    options: NamedValues<String>,
) -> Result<Checked<NamedValues<String>>, Refusal> {
    let mut names: Vec<&str> = options.iter().map(|(name, _)| name.as_str()).collect();
    names.sort_by(Ord::cmp);
    if names.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(invalid_request(DUPLICATE_CONFIG));
    }
    let all = alter::replacement_values(&options).map_err(config_refusal)?;
    let resource = Resource::new(parse_resource_type(kind)?, name);
    let mut broker_change = None;
    match resource.kind {
        ResourceType::BrokerLogger => return Err(unknown_resource_type(kind)),
        ResourceType::Broker if has_files_for(ctx, name) => {
            broker_change = check_broker_options(ctx, name, |_| Ok(all))?;
        }
        ResourceType::Broker
        | ResourceType::Topic
        | ResourceType::ClientMetrics
        | ResourceType::Group => {}
    }
    authorize_changes(ctx, &resource)?;
    Ok(Checked {
        resource,
        changes: options,
        broker_change,
    })
}

/// Whether this node checks the options of the node `name` against its own files. A broker always
/// does. A node that is only a controller does so for its own id, since no broker has its files.
fn has_files_for(ctx: &NodeContext, name: &str) -> bool {
    let is_only_controller = !ctx.node.options.startup_config().roles.broker;
    ctx.session.kind == ListenerKind::Broker
        || (is_only_controller && name.parse() == Ok(ctx.node.node_id.0))
}

/// Kafka's controller checks this permission, after the broker has checked the changes.
fn authorize_changes(ctx: &NodeContext, resource: &Resource) -> Outcome {
    let allowed = authorize_options(ctx, Operation::AlterConfigs, resource);
    allowed.map_err(|code| Refusal::new(code, code.message()))
}

/// Loggers belong to the node that received the request, and each kind of node needs another
/// permission.
fn authorize_logger_changes(ctx: &NodeContext) -> Outcome {
    let operation = match ctx.session.kind {
        ListenerKind::Broker => Operation::AlterConfigs,
        ListenerKind::Controller => Operation::ClusterAction,
    };
    Ok(ctx.authorize(operation, acl::Resource::Cluster)?)
}

impl<'a> OptionChange<'a> {
    fn to_logger_change(&self) -> loggers::LevelChange<'a> {
        loggers::LevelChange {
            logger: self.name,
            operation: self.operation,
            level: self.value,
        }
    }

    fn to_config_change(&self, op: ConfigOp) -> ConfigChange {
        ConfigChange {
            name: self.name.to_owned(),
            op,
            value: self.value.map(str::to_owned),
        }
    }
}

/// Refuses options that are named twice and changes without a value, for every type of resource.
fn check_option_names(changes: &[OptionChange<'_>]) -> Outcome {
    // This check only distinguishes deletion from the other operations; unknown ones fail later.
    let changes = changes.iter().map(|change| match change.operation {
        DELETE_OPERATION => change.to_config_change(ConfigOp::Delete),
        _ => change.to_config_change(ConfigOp::Set),
    });
    alter::check_request(&changes.collect::<Vec<_>>()).map_err(config_refusal)
}

/// The code of the operation that deletes an option (AlterConfigOp.OpType).
const DELETE_OPERATION: i8 = 1;

fn to_config_changes(
    kind: ResourceKind,
    changes: &[OptionChange<'_>],
) -> Result<Vec<ConfigChange>, ConfigError> {
    let changes = changes.iter();
    let changes = changes.map(|change| {
        let op = ConfigOp::from_id(kind, change.operation)?;
        Ok(change.to_config_change(op))
    });
    changes.collect()
}

/// Checks changed dynamic options of this broker, or of all brokers if `name` is empty, as far as
/// that needs no file.
fn check_broker_options(
    ctx: &NodeContext,
    name: &str,
    change: impl FnOnce(&OptionValues) -> Result<OptionValues, ConfigError>,
) -> Result<Option<BrokerChange>, Refusal> {
    let options = ctx.node.options.current();
    let (target, own) = if name.is_empty() {
        (BrokerTarget::Cluster, &options.layers.cluster)
    } else {
        ctx.check_own_id(name, "Node", |own| format!("broker id, expected {own},"))?;
        (BrokerTarget::Node, &options.layers.node)
    };
    let values = change(&own.0).map_err(config_refusal)?;
    let plain = alter::without_placeholders(&values);
    let release = ctx.image().features.release();
    let config = alter::check_broker(target, &plain, &options.layers, &options.config, release);
    let config = config.map_err(config_refusal)?;
    if config.cordoned_log_dirs != options.config.cordoned_log_dirs {
        let checked = config.check_cordoned_dirs();
        checked.map_err(|error| config_refusal(error.into_invalid_request()))?;
    }
    Ok(Some(BrokerChange {
        target,
        values,
        config,
    }))
}

fn parse_resource_type(kind: i8) -> Result<ResourceType, Refusal> {
    ResourceType::from_code(kind).ok_or_else(|| unknown_resource_type(kind))
}

fn unknown_resource_type(kind: i8) -> Refusal {
    invalid_request(format!("Unknown resource type {kind}"))
}

/// Merges the outcomes of this broker with those of the controller, in the order of the request.
fn merge_outcomes(
    keys: &[ResourceKey<'_>],
    outcomes: Vec<Option<Outcome>>,
    controller_outcomes: Vec<(Resource, Outcome)>,
) -> Vec<Outcome> {
    let mut outcome_by_resource: HashMap<Resource, Outcome> =
        controller_outcomes.into_iter().collect();
    let outcomes = keys.iter().zip(outcomes).map(|((kind, name), outcome)| {
        outcome.unwrap_or_else(|| {
            let controller_outcome = ResourceType::from_code(*kind)
                .and_then(|kind| outcome_by_resource.remove(&Resource::new(kind, *name)));
            controller_outcome.unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
        })
    });
    outcomes.collect()
}
