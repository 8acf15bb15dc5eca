//! The values of `--add-scram`, such as `SCRAM-SHA-256=[name=alice,password=secret]`
//! (org.apache.kafka.metadata.storage.ScramParser).

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use barnabas_metadata::record::{Record, UserScramCredentialRecord};
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_security::scram::{ITERATIONS, Mechanism, new_salt};

/// Java's decoder, which needs no padding and ignores the unused bits of the last character.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The password of a user, as the command line has it.
enum Secret<'a> {
    Password(&'a str),
    Salted(Vec<u8>),
}

/// The records with the credentials in these values, for a cluster at `version`.
pub(super) fn credential_records(
    values: &[&str],
    version: MetadataVersion,
) -> Result<Vec<Record>, String> {
    if !values.is_empty() && version < MetadataVersion::SCRAM {
        let first = MetadataVersion::SCRAM.name().unwrap_or_default();
        return Err(format!(
            "SCRAM is only supported in {METADATA_VERSION} {first} or later."
        ));
    }
    let records = values.iter().map(|value| parse_credential(value.trim()));
    records.map(|parsed| parsed.map(Record::from)).collect()
}

fn parse_credential(text: &str) -> Result<UserScramCredentialRecord, String> {
    let (mechanism, list) = text
        .split_once('=')
        .ok_or_else(|| format!("Failed to find equals sign in SCRAM argument '{text}'"))?;
    let mechanism = Mechanism::from_name(mechanism)
        .ok_or_else(|| format!("The add-scram mechanism {mechanism} is not supported."))?;
    let mut fields = parse_fields(list)?;
    let name = fields.remove("name");
    let name = name.ok_or("You must supply 'name' to add-scram")?;
    let salt = fields.remove("salt").map(|text| decode("salt", text));
    let salt = salt.transpose()?;
    let iterations = fields.remove("iterations").map(|text| {
        let count = text.parse::<i32>();
        count.map_err(|_| format!("Failed to parse iterations count: {text}"))
    });
    let iterations = iterations.transpose()?;
    let secret = match (fields.remove("password"), fields.remove("saltedpassword")) {
        (Some(password), _) => Secret::Password(password),
        (None, Some(text)) if salt.is_some() => Secret::Salted(decode("saltedPassword", text)?),
        (None, Some(_)) => Err("You must supply 'salt' with 'saltedpassword' to add-scram")?,
        (None, None) => Err("You must supply one of 'password' or 'saltedpassword' to add-scram")?,
    };
    if !fields.is_empty() {
        let names = fields.into_keys().collect::<Vec<_>>().join(", ");
        return Err(format!("Unknown SCRAM configurations: {names}"));
    }
    let iterations = check_iterations(iterations, mechanism)?;
    let salt = salt.unwrap_or_else(new_salt);
    let keys = mechanism.keys(&match secret {
        Secret::Password(password) => mechanism.salt_password(password, &salt, iterations),
        Secret::Salted(salted) => salted,
    });
    Ok(UserScramCredentialRecord {
        name: name.to_owned(),
        mechanism: mechanism as i8,
        salt: salt.into(),
        stored_key: keys.stored.into(),
        server_key: keys.server.into(),
        iterations: iterations.get().cast_signed(),
    })
}

/// Parses `[key=value,key="value"]`. A value cannot contain a comma, even in quotes.
fn parse_fields(list: &str) -> Result<BTreeMap<&str, &str>, String> {
    let list = list
        .strip_prefix('[')
        .ok_or("Expected configuration string to start with [")?
        .strip_suffix(']')
        .ok_or("Expected configuration string to end with ]")?;
    // After a comma in a password, its rest looks like a field, so errors must not quote it.
    let mut follows_password = false;
    let fields = list.trim_end_matches(',').split(',').map(|field| {
        let shown = if follows_password { "[hidden]" } else { field };
        follows_password |= field.starts_with("password=");
        let (key, value) = field
            .split_once('=')
            .ok_or_else(|| format!("No equals sign found in SCRAM component: {shown}"))?;
        let unquoted = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        Ok((key, unquoted.unwrap_or(value)))
    });
    fields.collect()
}

fn decode(what: &str, text: &str) -> Result<Vec<u8>, String> {
    let bytes = BASE64.decode(text);
    bytes.map_err(|_| format!("Failed to decode given {what}: {text}"))
}

fn check_iterations(given: Option<i32>, mechanism: Mechanism) -> Result<NonZeroU32, String> {
    let (least, most) = ITERATIONS.into_inner();
    let count = given.map_or(least, |count| count.max(0).cast_unsigned());
    let bound = match NonZeroU32::new(count) {
        Some(valid) if ITERATIONS.contains(&count) => return Ok(valid),
        _ if count < least => format!(">= {least}"),
        _ => format!("<= {most}"),
    };
    let mechanism = mechanism.name().replace('-', "_");
    Err(format!(
        "The 'iterations' value must be {bound} for add-scram using {mechanism}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::random::TestRng;

    #[test]
    fn a_credential_without_a_salt_gets_a_random_one() {
        let parse = || parse_credential("SCRAM-SHA-256=[name=a,password=b]").unwrap();
        let first = parse();
        let second = parse();
        assert_ne!(first.salt, second.salt);
        assert_ne!(first.stored_key, second.stored_key);
        assert_eq!(first.iterations, 4096);
    }

    #[test]
    fn the_rest_of_a_password_with_a_comma_is_not_shown() {
        let error = parse_credential("SCRAM-SHA-256=[name=a,password=b,rest]").unwrap_err();
        assert!(error.ends_with("component: [hidden]"), "{error}");
    }

    #[test]
    fn changed_values_are_refused_or_give_a_usable_credential() {
        let intact = r#"SCRAM-SHA-512=[name=é,iterations=8192,salt="N3E=",saltedpassword=YCE]"#;
        let signs = ['[', ']', '"', ',', '=', '-', '0', '9', 'é'];
        let mut random = TestRng(19);
        let mut accepted = 0;
        for _ in 0..2000 {
            let mut text: Vec<char> = intact.chars().collect();
            for _ in 0..=random.next_below(2) {
                let at = random.next_below(text.len());
                text[at] = signs[random.next_below(signs.len())];
            }
            if let Ok(record) = parse_credential(&String::from_iter(text)) {
                assert!(ITERATIONS.contains(&record.iterations.cast_unsigned()));
                assert_eq!((record.stored_key.len(), record.server_key.len()), (64, 64));
                accepted += 1;
            }
        }
        assert!((1..1000).contains(&accepted), "{accepted}");
    }
}
