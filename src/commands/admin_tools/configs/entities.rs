//! The resources that the options of the tool name: one, or a user together with a client.

use super::failure::Failure;
use barnabas_admin::configs::ResourceType;
use barnabas_os::net;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::session::{BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntityType {
    Topics,
    Clients,
    Users,
    Brokers,
    Ips,
    ClientMetrics,
    Groups,
    BrokerLoggers,
}

/// All types with their names, in the order in which Kafka's tool lists them.
const TYPES: [(EntityType, &str); 8] = [
    (EntityType::Topics, "topics"),
    (EntityType::Clients, "clients"),
    (EntityType::Users, "users"),
    (EntityType::Brokers, "brokers"),
    (EntityType::Ips, "ips"),
    (EntityType::ClientMetrics, "client-metrics"),
    (EntityType::Groups, "groups"),
    (EntityType::BrokerLoggers, "broker-loggers"),
];

/// The options that name a resource of one type.
const NAME_OPTIONS: [(&str, EntityType); 8] = [
    ("topic", EntityType::Topics),
    ("client", EntityType::Clients),
    ("user", EntityType::Users),
    ("broker", EntityType::Brokers),
    ("broker-logger", EntityType::BrokerLoggers),
    ("ip", EntityType::Ips),
    ("client-metrics", EntityType::ClientMetrics),
    ("group", EntityType::Groups),
];

/// The options that stand for the defaults of one type.
const DEFAULT_OPTIONS: [(&str, EntityType); 4] = [
    ("client-defaults", EntityType::Clients),
    ("user-defaults", EntityType::Users),
    ("broker-defaults", EntityType::Brokers),
    ("ip-defaults", EntityType::Ips),
];

impl EntityType {
    pub(super) fn name(self) -> &'static str {
        let found = TYPES.iter().find(|(kind, _)| *kind == self);
        found.map_or("", |(_, name)| name)
    }

    /// The name without its last letter, as Kafka's tool prints it.
    pub(super) fn singular(self) -> &'static str {
        let name = self.name();
        &name[..name.len() - 1]
    }

    /// The resource type in config requests, or `None` for a type that has quotas instead.
    pub(super) fn resource_type(self) -> Option<ResourceType> {
        match self {
            Self::Topics => Some(ResourceType::Topic),
            Self::Brokers => Some(ResourceType::Broker),
            Self::BrokerLoggers => Some(ResourceType::BrokerLogger),
            Self::ClientMetrics => Some(ResourceType::ClientMetrics),
            Self::Groups => Some(ResourceType::Group),
            Self::Clients | Self::Users | Self::Ips => None,
        }
    }

    /// Whether the type has a default entity, whose values apply to all entities of the type.
    fn has_defaults(self) -> bool {
        matches!(
            self,
            Self::Users | Self::Clients | Self::Brokers | Self::Ips
        )
    }
}

/// The types and names in the options. An empty name stands for defaults.
#[derive(Debug)]
pub(super) struct Entities {
    pub(super) types: Vec<EntityType>,
    pub(super) names: Vec<String>,
}

impl Entities {
    /// Reads the types and names, and checks that the action supports them.
    pub(super) async fn parse(options: &Options) -> Result<Self, Failure> {
        let entities = Self {
            types: parse_types(options)?,
            names: parse_names(options),
        };
        let uses_names = options.has("entity-name")
            || options.has("entity-type")
            || options.has("entity-default");
        let mut specific = NAME_OPTIONS.iter().chain(&DEFAULT_OPTIONS);
        if uses_names && specific.any(|(option, _)| options.has(option)) {
            return Err(Failure::invalid(
                "--entity-{type,name,default} should not be used in conjunction with specific entity \
                 flags",
            ));
        }
        entities.check_names(options).await?;
        entities.check_action(options)?;
        Ok(entities)
    }

    /// The first type, which decides how the entities are described and changed.
    pub(super) fn main_type(&self) -> EntityType {
        self.types[0]
    }

    /// The first name. Fails unless each type has a name.
    pub(super) fn require_names(&self) -> Result<&str, Failure> {
        match self.names.first() {
            Some(name) if self.names.len() == self.types.len() => Ok(name),
            _ => Err(Failure::invalid(
                "An entity name must be specified for every entity type",
            )),
        }
    }

    /// Whether a specific entity is named, rather than only the defaults.
    fn has_name(&self) -> bool {
        self.names.iter().any(|name| !name.is_empty())
    }

    fn type_names(&self) -> String {
        let names: Vec<&str> = self.types.iter().map(|kind| kind.name()).collect();
        names.join(",")
    }

    /// Checks that broker names are integers, and that IP names are addresses or resolvable hosts.
    async fn check_names(&self, options: &Options) -> Result<(), Failure> {
        let first = self.main_type().name();
        let named = |one: &str| options.value(one).map(str::to_owned);
        let is_broker =
            |kind: &EntityType| matches!(kind, EntityType::Brokers | EntityType::BrokerLoggers);
        if self.has_name() && self.types.iter().any(is_broker) {
            let ids = ["entity-name", "broker", "broker-logger"].map(named);
            if let Some(id) = ids.iter().flatten().find(|id| id.parse::<i32>().is_err()) {
                return Err(Failure::invalid(format!(
                    "The entity name for {first} must be a valid integer broker id, but it is: {id}"
                )));
            }
        }
        if self.has_name() && self.types.contains(&EntityType::Ips) {
            for address in ["entity-name", "ip"].map(named).iter().flatten() {
                if net::resolve(address, 0).await.is_err() {
                    return Err(Failure::invalid(format!(
                        "The entity name for {first} must be a valid IP or resolvable host, but it \
                         is: {address}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Checks that the entities are named as `--describe` or `--alter` requires for their types.
    fn check_action(&self, options: &Options) -> Result<(), Failure> {
        let types = self.type_names();
        let have_defaults = self.types.iter().any(|kind| kind.has_defaults());
        if options.has("describe") {
            if options.has("entity-default") && !have_defaults {
                return Err(Failure::invalid(format!(
                    "--entity-default must not be specified with --describe of {types}"
                )));
            }
            if self.types.contains(&EntityType::BrokerLoggers) && !self.has_name() {
                return Err(Failure::invalid(format!(
                    "An entity name must be specified with --describe of {types}"
                )));
            }
        } else if have_defaults && self.names.is_empty() {
            return Err(Failure::invalid(
                "An entity-name or default entity must be specified with --alter of users, clients, \
                 brokers or ips",
            ));
        } else if !have_defaults && !self.has_name() {
            return Err(Failure::invalid(format!(
                "An entity name must be specified with --alter of {types}"
            )));
        }
        Ok(())
    }
}

fn parse_type(name: &str) -> Result<EntityType, Failure> {
    let known = TYPES.iter().find(|(_, known)| *known == name);
    known.map(|(kind, _)| *kind).ok_or_else(|| {
        let known = TYPES.map(|(_, known)| known).join(", ");
        Failure::invalid(format!(
            "Invalid entity type {name}, the entity type must be one of {known} with a \
                 --bootstrap-server or --bootstrap-controller argument"
        ))
    })
}

/// Collects the entity types from all options. The result is one type, or users with clients.
fn parse_types(options: &Options) -> Result<Vec<EntityType>, Failure> {
    let specific = NAME_OPTIONS.iter().chain(&DEFAULT_OPTIONS);
    let specific = specific.filter(|(option, _)| options.has(option));
    let names: Vec<&str> = options
        .values("entity-type")
        .chain(specific.map(|(_, kind)| kind.name()))
        .collect();
    let repeated = names.iter().enumerate();
    let repeated = repeated.filter(|(at, name)| names[..*at].contains(name));
    let repeated: Vec<&str> = repeated.map(|(_, name)| *name).collect();
    if !repeated.is_empty() {
        return Err(Failure::invalid(format!(
            "Duplicate entity type(s) specified: {}",
            repeated.join(",")
        )));
    }
    let has_server = options.has(BOOTSTRAP_SERVER.name);
    if has_server == options.has(BOOTSTRAP_CONTROLLER.name) {
        return Err(Failure::invalid(if has_server {
            "Only one of --bootstrap-server or --bootstrap-controller can be specified"
        } else {
            "Either --bootstrap-server or --bootstrap-controller must be specified."
        }));
    }
    let types = names
        .into_iter()
        .map(parse_type)
        .collect::<Result<Vec<_>, _>>()?;
    let can_be_combined =
        |kind: &EntityType| matches!(kind, EntityType::Users | EntityType::Clients);
    match types.len() {
        0 => Err(Failure::invalid(
            "At least one entity type must be specified",
        )),
        1 => Ok(types),
        _ if types.iter().all(can_be_combined) => Ok(types),
        _ => Err(Failure::invalid(
            "Only 'users' and 'clients' entity types may be specified together",
        )),
    }
}

/// The names in the order of the types: `--entity-name` and `--entity-default` belong to the
/// `--entity-type` at the same position.
fn parse_names(options: &Options) -> Vec<String> {
    let by_position = options
        .in_order()
        .filter(|(option, _)| matches!(*option, "entity-name" | "entity-default"))
        .map(|(_, name)| name.unwrap_or_default());
    let named = NAME_OPTIONS
        .iter()
        .filter_map(|(option, _)| options.value(option));
    let defaults = DEFAULT_OPTIONS
        .iter()
        .filter(|(option, _)| options.has(option))
        .map(|_| "");
    let names = by_position.chain(named).chain(defaults);
    names.map(str::to_owned).collect()
}
