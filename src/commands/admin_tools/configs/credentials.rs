//! The SCRAM credentials of users. Passwords appear in no output.

use std::num::NonZeroU32;

use serde_json::{Value, json};

use super::changes::Changes;
use super::failure::{Failure, request_error};
use crate::admin::all_succeeded;
use barnabas_admin::Admin;
use barnabas_admin::users::{CredentialChange, SaltedPassword};
use barnabas_config::broker;
use barnabas_config::key::ConfigKey;
use barnabas_security::scram::{ITERATIONS, Mechanism};
use barnabas_tool_support::output::print_single_line;

/// What is printed in place of a credential.
const HIDDEN: &str = "[hidden]";

/// Whether the name of an option is that of a credential.
pub(super) fn is_credential(key: &str) -> bool {
    Mechanism::from_name(key).is_some()
}

/// Prints the mechanisms and iterations of these users, or of all if there is none.
pub(super) async fn describe(admin: &mut Admin, users: &[String]) -> Result<(), Failure> {
    for user in admin.describe_users(users).await? {
        let credentials = user.credentials.iter().map(|info| {
            let name = info.mechanism.map_or("UNKNOWN", Mechanism::name);
            format!("{name}=iterations={}", info.iterations)
        });
        print_single_line(format_args!(
            "SCRAM credential configs for user-principal '{}' are {}",
            user.name,
            credentials.collect::<Vec<_>>().join(", ")
        ));
    }
    Ok(())
}

/// Returns what `describe` prints as a JSON list, with an object for each credential.
pub(super) async fn to_json(admin: &mut Admin, users: &[String]) -> Result<Value, Failure> {
    let users = admin.describe_users(users).await?;
    let credentials = users.iter().flat_map(|user| {
        user.credentials.iter().map(|it| {
            let mechanism = it.mechanism.map(Mechanism::name);
            json!({ "user": user.name, "mechanism": mechanism, "iterations": it.iterations })
        })
    });
    Ok(credentials.collect())
}

/// Sets and removes credentials of a user. The cluster gets salted passwords only.
pub(super) async fn alter(admin: &mut Admin, user: &str, changes: &Changes) -> Result<(), Failure> {
    let change = |mechanism, password| CredentialChange {
        user: user.to_owned(),
        mechanism,
        password,
    };
    let removed = changes.removed.iter();
    let removed = removed.filter_map(|key| Mechanism::from_name(key));
    let mut all = Vec::from_iter(removed.map(|mechanism| change(mechanism, None)));
    for (key, value) in &changes.set {
        if let Some(mechanism) = Mechanism::from_name(key) {
            all.push(change(mechanism, Some(salt(mechanism, value)?)));
        }
    }
    all_succeeded(admin.alter_credentials(&all).await).map_err(request_error)
}

/// Parses a credential from the command line, and derives its salted password.
fn salt(mechanism: Mechanism, text: &str) -> Result<SaltedPassword, Failure> {
    let name = mechanism.name();
    let least = *ITERATIONS.start();
    let (iterations, password) = parse_credential(text).ok_or_else(|| {
        // Kafka's tool prints the mechanism's enum constant and the text. The text is hidden here,
        // because it may contain the password.
        let constant = name.replace('-', "_");
        Failure::invalid(format!("Invalid credential property {constant}={HIDDEN}"))
    })?;
    let count = u32::try_from(iterations).ok().filter(|it| *it >= least);
    let Some(count) = count.and_then(NonZeroU32::new) else {
        return Err(Failure::invalid(format!(
            "Iterations {iterations} is less than the minimum {least} required for {name}"
        )));
    };
    Ok(SaltedPassword::new(mechanism, password, count))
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

/// Cuts the value of `--add-config` off at its first credential or secret option, for printing. All
/// the rest is hidden, because a password may contain any separator.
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
