//! The SCRAM credentials of users. Passwords appear in no output.

use std::num::NonZeroU32;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use super::changes::Changes;
use super::failure::{Failure, request_error};
use crate::names::string;
use barnabas_client::{Cluster, Target};
use barnabas_command::exception::Exception;
use barnabas_command::output::print_line;
use barnabas_config::broker;
use barnabas_config::key::ConfigKey;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::scram::{ITERATIONS, Mechanism, new_salt};

/// What is printed in place of a credential.
const HIDDEN: &str = "[hidden]";

/// Whether the name of an option is that of a credential.
pub(super) fn is_credential(key: &str) -> bool {
    Mechanism::from_name(key).is_some()
}

/// Prints the mechanisms and iterations of these users, or of all if there is none.
pub(super) async fn describe(cluster: &mut Cluster, users: &[String]) -> Result<(), Failure> {
    let named = |user: &String| UserName::default().with_name(string(user));
    let users = (!users.is_empty()).then(|| users.iter().map(named).collect());
    let request = DescribeUserScramCredentialsRequest::default().with_users(users);
    let response = cluster.call(Target::Any, &request).await?;
    let outcome = Exception::check(response.error_code, response.error_message.as_deref());
    outcome.map_err(request_error)?;
    for result in response.results {
        if result.error_code == ErrorCode::ResourceNotFound.code() {
            continue;
        }
        let outcome = Exception::check(result.error_code, result.error_message.as_deref());
        outcome.map_err(request_error)?;
        let credentials = result.credential_infos.iter().map(|info| {
            let mut known = [Mechanism::Sha256, Mechanism::Sha512].into_iter();
            let known = known.find(|mechanism| *mechanism as i8 == info.mechanism);
            let name = known.map_or("UNKNOWN", Mechanism::name);
            format!("{name}=iterations={}", info.iterations)
        });
        print_line(format_args!(
            "SCRAM credential configs for user-principal '{}' are {}",
            result.user,
            credentials.collect::<Vec<_>>().join(", ")
        ));
    }
    Ok(())
}

/// Sets and removes credentials of a user. The cluster gets salted passwords only.
pub(super) async fn alter(
    cluster: &mut Cluster,
    user: &str,
    changes: &Changes,
) -> Result<(), Failure> {
    let mut request = AlterUserScramCredentialsRequest::default();
    let removed = changes.removed.iter();
    for mechanism in removed.filter_map(|key| Mechanism::from_name(key)) {
        let deletion = ScramCredentialDeletion::default().with_name(string(user));
        request
            .deletions
            .push(deletion.with_mechanism(mechanism as i8));
    }
    for (key, value) in &changes.set {
        if let Some(mechanism) = Mechanism::from_name(key) {
            request.upsertions.push(upsertion(user, mechanism, value)?);
        }
    }
    for result in cluster.call(Target::Controller, &request).await?.results {
        let outcome = Exception::check(result.error_code, result.error_message.as_deref());
        outcome.map_err(request_error)?;
    }
    Ok(())
}

fn upsertion(
    user: &str,
    mechanism: Mechanism,
    text: &str,
) -> Result<ScramCredentialUpsertion, Failure> {
    let (name, (least, most)) = (mechanism.name(), ITERATIONS.into_inner());
    let (iterations, password) = parse_credential(text).ok_or_else(|| {
        // Kafka's tool prints the name of the constant, and the text.
        let constant = name.replace('-', "_");
        Failure::invalid(format!("Invalid credential property {constant}={HIDDEN}"))
    })?;
    let count = u32::try_from(iterations).ok().filter(|it| *it >= least);
    // The cluster refuses too many iterations, so their result is not computed.
    let Some(count) = count.and_then(|count| NonZeroU32::new(count.min(most))) else {
        return Err(Failure::invalid(format!(
            "Iterations {iterations} is less than the minimum {least} required for {name}"
        )));
    };
    let salt = new_salt();
    Ok(ScramCredentialUpsertion::default()
        .with_name(string(user))
        .with_mechanism(mechanism as i8)
        .with_iterations(iterations)
        .with_salted_password(mechanism.salt_password(password, &salt, count).into())
        .with_salt(salt.into()))
}

/// Parses `password=P` or `iterations=N,password=P`. The count -1 stands for the default.
fn parse_credential(text: &str) -> Option<(i32, &str)> {
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',')?,
        None => ("-1", text),
    };
    let iterations = match iterations.parse().ok()? {
        -1 => ITERATIONS.start().cast_signed(),
        count => count,
    };
    Some((iterations, rest.strip_prefix("password=")?))
}

/// Returns the value of `--add-config` up to its first credential or secret option, since a password
/// may contain any separator.
pub(super) fn without_passwords(list: &str) -> String {
    let is_secret = |(end, _): &(usize, &str)| {
        let name = list[..*end].rsplit(',').next().unwrap_or_default().trim();
        name.contains("SCRAM-") || broker::find_option(name).is_some_and(ConfigKey::is_sensitive)
    };
    match list.match_indices('=').find(is_secret) {
        Some((end, _)) => format!("{}={HIDDEN}", &list[..end]),
        None => list.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_rest_of_a_credential() {
        assert_eq!(parse_credential("password=a,b=c"), Some((4096, "a,b=c")));
        let counted = parse_credential("iterations=8192,password=");
        assert_eq!(counted, Some((8192, "")));
        for invalid in ["", "x", "iterations=1", "iterations=x,password=a"] {
            assert_eq!(parse_credential(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn nothing_after_the_name_of_a_credential_is_printed() {
        let printed = without_passwords("a=1,SCRAM-SHA-256=[password=x],y]");
        assert_eq!(printed, "a=1,SCRAM-SHA-256=[hidden]");
        assert_eq!(without_passwords("a=1"), "a=1");
        let jaas = "listener.name.a.plain.sasl.jaas.config";
        assert_eq!(
            without_passwords(&format!("{jaas}=[M user_a=x;]")),
            format!("{jaas}=[hidden]")
        );
    }
}
