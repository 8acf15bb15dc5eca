//! The options of `barnabas acls`, and the resources and entries that they name (AclCommand).

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use super::entries::{Entries, Entry, Pattern};
use crate::json_output;
use barnabas_security::acl::{
    CLUSTER_NAME, OperationCode, PatternType, Permission, Resource, ResourceType, WILDCARD,
};
use barnabas_security::principal::Principal;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::session::{BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG};

pub(super) const SYNTAX: Syntax = Syntax {
    purpose: "This tool helps to manage acls on kafka.",
    options: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        BOOTSTRAP_CONTROLLER,
        json_output::OPTION,
        OptionSpec::flag("add", "Add ACLs."),
        OptionSpec::flag("remove", "Remove ACLs."),
        OptionSpec::flag("list", "List the ACLs of the given resources, or all."),
        OptionSpec::flag("force", "Remove ACLs without asking."),
        OptionSpec::with_value("topic", "String", "A topic; '*' stands for all.").repeatable(),
        OptionSpec::with_value("group", "String", "A group; '*' stands for all.").repeatable(),
        OptionSpec::flag("cluster", "The cluster as a resource."),
        OptionSpec::with_value("transactional-id", "String", "A transactional id, or '*'.")
            .repeatable(),
        OptionSpec::with_value("delegation-token", "String", "The id of a token, or '*'.")
            .repeatable(),
        OptionSpec::with_value("user-principal", "String", "The owner of tokens.").repeatable(),
        OptionSpec::with_value(
            "resource-pattern-type",
            "ANY|MATCH|LITERAL|PREFIXED",
            "How resource names are matched; LITERAL by default. With --list and --remove, ANY \
             selects both types with exactly the name, and MATCH all ACLs that apply to the name.",
        ),
        OptionSpec::with_value(
            "operation",
            "String",
            "Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, \
             AlterConfigs, IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit or All, \
             which is the default.",
        )
        .repeatable(),
        OptionSpec::with_value("allow-principal", "String", "Such as User:ann or User:'*'.")
            .repeatable(),
        OptionSpec::with_value("deny-principal", "String", "A Deny overrides every Allow.")
            .repeatable(),
        OptionSpec::with_value("allow-host", "String", "An IP address; '*' by default.")
            .repeatable(),
        OptionSpec::with_value("deny-host", "String", "An IP address; '*' by default.")
            .repeatable(),
        OptionSpec::with_optional_value("principal", "String", "List only this principal's ACLs.")
            .repeatable(),
        OptionSpec::flag(
            "producer",
            "Write, Describe and Create on topics; Write and Describe on transactional ids.",
        ),
        OptionSpec::flag(
            "idempotent",
            "With --producer, IdempotentWrite on the cluster.",
        ),
        OptionSpec::flag("consumer", "Read and Describe on topics; Read on groups."),
    ],
};

/// The options that name resources, each with a resource of its type.
const RESOURCE_OPTIONS: [(&str, Resource<'static>); 6] = [
    ("topic", Resource::Topic("")),
    ("group", Resource::Group("")),
    ("cluster", Resource::Cluster),
    ("transactional-id", Resource::TransactionalId("")),
    ("delegation-token", Resource::DelegationToken("")),
    ("user-principal", Resource::User("")),
];

/// The operations that `--producer` and `--consumer` stand for.
#[rustfmt::skip]
const ROLES: [(&str, ResourceType, &[OperationCode]); 5] = [
    ("producer", ResourceType::TOPIC, &[OperationCode::WRITE, OperationCode::DESCRIBE, OperationCode::CREATE]),
    ("producer", ResourceType::TRANSACTIONAL_ID, &[OperationCode::WRITE, OperationCode::DESCRIBE]),
    ("idempotent", ResourceType::CLUSTER, &[OperationCode::IDEMPOTENT_WRITE]),
    ("consumer", ResourceType::TOPIC, &[OperationCode::READ, OperationCode::DESCRIBE]),
    ("consumer", ResourceType::GROUP, &[OperationCode::READ]),
];

/// Why the tool ends without success.
pub(super) enum Failure {
    /// The reason was printed with the help text.
    Printed(ExitCode),
    Other(Exception),
}

impl From<ExitCode> for Failure {
    fn from(exit_code: ExitCode) -> Self {
        Self::Printed(exit_code)
    }
}

impl From<Exception> for Failure {
    fn from(error: Exception) -> Self {
        Self::Other(error)
    }
}

/// Rejects options that do not go together.
pub(super) fn check(options: &Options) -> Result<(), ExitCode> {
    let has = |name| options.has(name);
    let reject_if = |is_wrong: bool, message: &str| {
        if is_wrong {
            Err(options.reject(message))
        } else {
            Ok(())
        }
    };
    reject_if(
        has(BOOTSTRAP_SERVER.name) && has(BOOTSTRAP_CONTROLLER.name),
        "Only one of --bootstrap-server or --bootstrap-controller must be specified",
    )?;
    reject_if(
        !has(BOOTSTRAP_SERVER.name) && !has(BOOTSTRAP_CONTROLLER.name),
        "One of --bootstrap-server or --bootstrap-controller must be specified",
    )?;
    let actions = ["add", "remove", "list"].into_iter().filter(|it| has(it));
    reject_if(
        actions.count() != 1,
        "Command must include exactly one action: --list, --add, --remove. ",
    )?;
    options.forbid("list", &["producer", "consumer"])?;
    options.forbid("list", &["allow-host", "allow-principal"])?;
    options.forbid("list", &["deny-host", "deny-principal"])?;
    for role in ["producer", "consumer"] {
        options.forbid(role, &["operation", "deny-principal", "deny-host"])?;
    }
    reject_if(
        has("principal") && !has("list"),
        "The --principal option is only available if --list is set",
    )?;
    reject_if(
        has("producer") && !has("topic"),
        "With --producer you must specify a --topic",
    )?;
    reject_if(
        has("idempotent") && !has("producer"),
        "The --idempotent option is only available if --producer is set",
    )?;
    let has_others = !has("producer") && (has("cluster") || has("transactional-id"));
    reject_if(
        has("consumer") && (!has("topic") || !has("group") || has_others),
        "With --consumer you must specify a --topic and a --group and no --cluster or \
         --transactional-id option should be specified.",
    )
}

/// The resources that the options name.
pub(super) fn patterns(options: &Options) -> Result<BTreeSet<Pattern>, Exception> {
    let pattern_type = pattern_type(options)?;
    let mut patterns = BTreeSet::new();
    for (option, resource) in RESOURCE_OPTIONS {
        let (resource_type, _) = resource.type_and_name();
        patterns.extend(options.values(option).map(|name| Pattern {
            resource_type,
            name: match resource_type {
                ResourceType::TRANSACTIONAL_ID => name.to_owned(),
                _ => name.trim().to_owned(),
            },
            pattern_type,
        }));
    }
    if options.has("cluster") && pattern_type == PatternType::LITERAL {
        patterns.insert(cluster());
    }
    Ok(patterns)
}

fn cluster() -> Pattern {
    Pattern {
        resource_type: ResourceType::CLUSTER,
        name: CLUSTER_NAME.to_owned(),
        pattern_type: PatternType::LITERAL,
    }
}

fn pattern_type(options: &Options) -> Result<PatternType, Exception> {
    let text = options.value("resource-pattern-type").unwrap_or("LITERAL");
    let mut named = PatternType::NAMED.iter();
    let found = named.find(|(_, name)| name.eq_ignore_ascii_case(text));
    found.map(|(code, _)| *code).ok_or_else(|| {
        Exception::new(
            "joptsimple.OptionArgumentConversionException",
            format!("Cannot parse argument '{text}' of option resource-pattern-type"),
        )
    })
}

/// The principals of an option that can be repeated.
pub(super) fn principals(options: &Options, name: &str) -> Result<BTreeSet<String>, Exception> {
    let parse = |text: &str| match text.trim().parse::<Principal>() {
        Ok(principal) => Ok(principal.to_string()),
        Err(error) => Err(Exception::illegal_argument(error.to_string())),
    };
    options.values(name).map(parse).collect()
}

/// Like `entries`, but rejects what is valid only in a filter: the pattern types `ANY` and `MATCH`,
/// and a missing principal.
pub(super) fn entries_to_add(options: &Options) -> Result<BTreeMap<Pattern, Entries>, Failure> {
    let pattern_type = pattern_type(options)?;
    if [PatternType::ANY, PatternType::MATCH].contains(&pattern_type) {
        let message = format!(
            "A '--resource-pattern-type' value of '{pattern_type}' is not valid when adding acls."
        );
        return Err(options.reject(&message).into());
    }
    let entries = entries(options)?;
    if entries.values().any(Entries::is_empty) {
        let message =
            "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.";
        return Err(options.reject(message).into());
    }
    Ok(entries)
}

/// The entries for each resource. They are empty if the options name no principal.
pub(super) fn entries(options: &Options) -> Result<BTreeMap<Pattern, Entries>, Failure> {
    let mut patterns = patterns(options)?;
    if patterns.is_empty() {
        let message = "You must provide at least one resource: --topic <topic> or --cluster or \
                       --group <group> or --delegation-token <Delegation Token ID>";
        return Err(options.reject(message).into());
    }
    if options.has("idempotent") {
        patterns.insert(cluster());
    }
    let mut all = BTreeMap::new();
    for pattern in patterns {
        let operations = operations(options, pattern.resource_type);
        if !operations.is_empty() {
            let entries = entries_with(options, &operations)?;
            check_operations(options, pattern.resource_type, &entries)?;
            all.insert(pattern, entries);
        }
    }
    Ok(all)
}

/// The operations that the options name for a type of resource. The list is empty if `--producer`
/// or `--consumer` is given and needs nothing on this type.
fn operations(options: &Options, resource_type: ResourceType) -> Vec<OperationCode> {
    if options.has("producer") || options.has("consumer") {
        let roles = ROLES.into_iter();
        let roles = roles.filter(|(role, of, _)| options.has(role) && *of == resource_type);
        return roles.flat_map(|(.., them)| them).copied().collect();
    }
    let parse = |text: &str| {
        let is_named = |name: &str| name.replace('_', "").eq_ignore_ascii_case(text.trim());
        let found = OperationCode::NAMED.iter().find(|(_, name)| is_named(name));
        // Code 0 is Kafka's `UNKNOWN`, which `check_operations` rejects.
        found.map_or(OperationCode(0), |(code, _)| *code)
    };
    if options.has("operation") {
        options.values("operation").map(parse).collect()
    } else {
        vec![OperationCode::ALL]
    }
}

/// Creates an entry for each combination of principal, host and operation.
fn entries_with(options: &Options, operations: &[OperationCode]) -> Result<Entries, Exception> {
    let mut entries = Entries::new();
    for (permission, of_principals, of_hosts) in [
        (Permission::ALLOW, "allow-principal", "allow-host"),
        (Permission::DENY, "deny-principal", "deny-host"),
    ] {
        let mut hosts: Vec<&str> = options.values(of_hosts).map(str::trim).collect();
        if hosts.is_empty() {
            hosts.push(WILDCARD);
        }
        for principal in principals(options, of_principals)? {
            if operations.contains(&OperationCode::ANY) {
                return Err(Exception::illegal_argument("operation must not be ANY"));
            }
            for host in &hosts {
                entries.extend(operations.iter().map(|operation| Entry {
                    principal: principal.clone(),
                    host: (*host).to_owned(),
                    operation: *operation,
                    permission,
                }));
            }
        }
    }
    Ok(entries)
}

/// Rejects the command line if an entry has an operation that the resource type does not support.
fn check_operations(
    options: &Options,
    resource_type: ResourceType,
    entries: &Entries,
) -> Result<(), ExitCode> {
    let resources = RESOURCE_OPTIONS.iter().map(|(_, resource)| *resource);
    let of_type = resources.filter(|it| it.type_and_name().0 == resource_type);
    let supported = of_type.flat_map(Resource::operations).map(|it| it.code());
    let supported: Vec<_> = supported.chain([OperationCode::ALL]).collect();
    if entries.iter().all(|it| supported.contains(&it.operation)) {
        return Ok(());
    }
    let names: Vec<String> = supported.iter().map(ToString::to_string).collect();
    Err(options.reject(&format!(
        "ResourceType {resource_type} only supports operations [{}]",
        names.join(", ")
    )))
}
