//! Creates the authorizer that the options ask for, and warns of access control that does not work.
//!
//! A *former class* is an authorizer class other than `StandardAuthorizer` for which the built-in
//! authorizer runs too.

use super::fault::Fault;
use super::preflight::StartPlan;
use super::settings;
use barnabas_authentication::tls::TlsListeners;
use barnabas_base::logging::{info, warn};
use barnabas_config::authorizer::{STANDARD_AUTHORIZER, is_built_in};
use barnabas_config::{BrokerConfig, SecurityProtocol};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::disk::Disk;
use barnabas_quorum::MetadataCopy;
use barnabas_security::authorizer::{Authorizer, EarlyVoters};
use barnabas_security::principal::Principal;

const LOGGER: &str = "barnabas::server::authorization";

/// Returns `None` if every client may do everything.
pub(super) fn new_authorizer(config: &BrokerConfig) -> Result<Option<Authorizer>, Fault> {
    let class = config.authorizer_class_name.trim();
    let users = config.super_users();
    let allows_everyone = config.allow_everyone_if_no_acl_found();
    let users = users.iter().map(|user| user.parse::<Principal>());
    if is_built_in(class) {
        // Earlier releases started with a former class whatever the super users were.
        let users = users.filter(|user| match user {
            Err(error) if class != STANDARD_AUTHORIZER => {
                warn!("an entry of super.users is ignored: {error}");
                false
            }
            Ok(_) | Err(_) => true,
        });
        let users = users.collect::<Result<_, _>>();
        let users = users.map_err(|error| Fault::Option(format!("super.users: {error}")))?;
        info!(
            super_users = config.super_users().join(";"),
            allows_everyone, "ACLs are enforced"
        );
        return Ok(Some(Authorizer::new(users, allows_everyone)));
    }
    config
        .check_authorizer_class()
        .and_then(|()| config.refuse_lost_authorizer())
        .map_err(|why| Fault::Option(why.message))?;
    Ok(None)
}

/// Decides whose quorum requests a controller accepts, besides those of super users, before it has
/// loaded its ACLs. In Kafka, voters must be super users. Clusters of earlier releases run without
/// that if `allow.everyone.if.no.acl.found` is set, and must still be able to elect a leader. With
/// SASL, that exception applies only under a former class.
pub(super) fn early_voters(
    config: &BrokerConfig,
    plan: &StartPlan,
    tls: &TlsListeners,
    authorizer: &Authorizer,
) -> Result<EarlyVoters, Fault> {
    let endpoints = &config.endpoints;
    let mut protocols = endpoints
        .controller_names
        .iter()
        .filter_map(|it| endpoints.protocol(it));
    let is_strict = !config.allow_everyone_if_no_acl_found()
        || (protocols.any(SecurityProtocol::uses_sasl)
            && config.authorizer_class_name.trim() == STANDARD_AUTHORIZER);
    if is_strict || !config.roles.controller || plan.membership.is_only_voter() {
        return Ok(EarlyVoters::Nobody);
    }
    let listener = settings::controller_listener(config);
    let of_certificates = tls
        .get(listener)
        .filter(|_| config.identifies_clients(listener));
    let own = of_certificates.map(|it| it.own_principals());
    // The ACLs on disk may lack the latest changes. If this node's own certificate names a super
    // user, the voters are taken to be super users, and those ACLs are not consulted.
    if own.iter().flatten().any(|it| authorizer.is_super_user(it)) {
        return Ok(EarlyVoters::Nobody);
    }
    let copy = MetadataCopy::read(Disk, &plan.metadata_dir)?;
    let has_metadata = copy.image.features.enabled_levels().next().is_some();
    if (has_metadata && !copy.is_catching_up) || !config.identifies_clients(listener) {
        return Ok(EarlyVoters::AllowedBy {
            acls: copy.image.acls,
            end_offset: copy.end.end_offset,
        });
    }
    Ok(own.map_or(EarlyVoters::Nobody, EarlyVoters::Principals))
}

/// Refuses a class that is not built in if the cluster has ACLs, which the operator wants enforced.
pub(super) fn check_stored_acls(config: &BrokerConfig, image: &MetadataImage) -> Result<(), Fault> {
    let class = config.authorizer_class_name.trim();
    let acls = image.acls.len();
    if class.is_empty() || is_built_in(class) || acls == 0 {
        return Ok(());
    }
    Err(Fault::Option(format!(
        "authorizer.class.name={class} is a Java class that this node cannot run, so the {acls} \
         ACLs of this cluster would not be enforced: use {STANDARD_AUTHORIZER}, or leave the option out"
    )))
}

/// Like [`check_stored_acls`] for a controller, whose listeners open before it has read its log.
pub(super) fn check_acls_on_disk(config: &BrokerConfig, plan: &StartPlan) -> Result<(), Fault> {
    let class = config.authorizer_class_name.trim();
    if !config.roles.controller || class.is_empty() || is_built_in(class) {
        return Ok(());
    }
    check_stored_acls(config, &MetadataCopy::read(Disk, &plan.metadata_dir)?.image)
}

/// Warns of an authorizer class or of ACLs that have no effect.
pub(super) fn warn_of_open_access(config: &BrokerConfig, image: &MetadataImage) {
    let class = config.authorizer_class_name.trim();
    let acls = image.acls.len();
    if is_built_in(class) {
        return;
    }
    if !class.is_empty() {
        warn!(
            "authorizer.class.name is not applied: every client may do everything; only \
             {STANDARD_AUTHORIZER} is supported"
        );
    }
    if acls > 0 {
        warn!(
            "access control entries are not enforced: every client may do everything that the \
             {acls} entries of this cluster forbid"
        );
    }
}

/// Warns a voter whose peers are certain to be refused. It loads its ACLs from them, and until then
/// it serves only super users.
pub(super) fn warn_of_refused_voters(config: &BrokerConfig, authorizer: &Authorizer) {
    let listener = config.endpoints.controller_names.first();
    let protocol = listener.and_then(|name| config.endpoints.protocol(name));
    if matches!(authorizer.early_voters, EarlyVoters::Principals(_)) {
        warn!(
            "this controller has no ACLs yet, and refuses controllers whose certificates have \
             another name: put the principals of all nodes into super.users"
        );
    }
    let missing = match protocol {
        _ if !matches!(authorizer.early_voters, EarlyVoters::Nobody) => return,
        Some(SecurityProtocol::Plaintext) if !authorizer.is_super_user(&Principal::ANONYMOUS) => {
            "User:ANONYMOUS, which is their principal on a PLAINTEXT listener"
        }
        _ if config.super_users().is_empty() => "their principals",
        _ => return,
    };
    warn!(
        "this controller cannot join its quorum, because the other controllers are not super \
         users: super.users lacks {missing}"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a node with these options has an authorizer, or why it does not start.
    fn start(class: &str, others: &[(&str, &str)]) -> Result<bool, String> {
        let class = [("authorizer.class.name", class)];
        let given = class.iter().chain(others);
        let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let (config, _) = BrokerConfig::from_properties(&given.collect::<Vec<_>>()).unwrap();
        let authorizer = new_authorizer(&config).map_err(|fault| fault.to_string())?;
        Ok(authorizer.is_some())
    }

    #[test]
    fn another_class_is_ignored_only_on_an_open_node() {
        assert_eq!(start("", &[]), Ok(false));
        for open in [
            ("allow.everyone.if.no.acl.found", "true"),
            ("super.users", "User:a; User:ANONYMOUS"),
        ] {
            assert_eq!(start(STANDARD_AUTHORIZER, &[open]), Ok(true));
            assert_eq!(start("com.example.Opa", &[open]), Ok(false));
            for listener in ["SASL_PLAINTEXT", "SSL"] {
                let listeners = format!("PLAINTEXT://:1,{listener}://:2");
                let options = [
                    open,
                    ("listeners", &listeners),
                    ("ssl.client.auth", "required"),
                ];
                assert!(start("com.example.Opa", &options).is_err(), "{listener}");
            }
        }
        let message = start("com.example.Opa", &[("super.users", "User:a")]).unwrap_err();
        let advice = format!("cannot run: use {STANDARD_AUTHORIZER}");
        assert!(message.contains(&advice), "{message}");
    }

    #[test]
    fn an_authorizer_under_another_name_opens_no_node() {
        let exported = format!("authorizer.class.name={STANDARD_AUTHORIZER}");
        for mistake in [
            ("authorizer.class", STANDARD_AUTHORIZER),
            ("listener.name.a.authorizer.class.name", STANDARD_AUTHORIZER),
            ("export", &exported),
        ] {
            assert!(start("", &[mistake]).is_err(), "{mistake:?}");
            assert_eq!(start(STANDARD_AUTHORIZER, &[mistake]), Ok(true));
        }
        let logger = format!("{STANDARD_AUTHORIZER}=DEBUG");
        assert_eq!(start("", &[("log4j.loggers", &logger)]), Ok(false));
    }

    #[test]
    fn a_super_user_needs_a_type() {
        let refused = start(STANDARD_AUTHORIZER, &[("super.users", "User:a;admin")]);
        let expected =
            "super.users: expected a string in format principalType:principalName but got admin";
        assert_eq!(refused, Err(expected.to_owned()));
        let former = "kafka.security.authorizer.AclAuthorizer";
        assert_eq!(start(former, &[("super.users", "admin")]), Ok(true));
    }
}
