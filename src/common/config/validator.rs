//! The values that an option accepts, with the error texts of Kafka's validators.

use std::fmt;

use super::error::ConfigError;
use super::value::ConfigValue;

/// The client properties that a subscription can match.
pub(crate) const MATCH_KEYS: &[&str] = &[
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The values that an option accepts, in addition to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Validator {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    /// A range of floating-point numbers.
    BetweenReal(f64, f64),
    /// A range, or one other value.
    BetweenOr(i64, i64, i64),
    /// One of these strings; in a list, every item must be one of them.
    OneOf(&'static [&'static str]),
    OneOfAnyCase(&'static [&'static str]),
    NonEmptyText,
    NonNullText,
    NonEmptyList,
    /// A list without empty items.
    Names,
    /// A list with at least one item, and without empty items.
    NonEmptyNames,
    /// A list of `partition:broker` pairs, or `*`.
    ThrottledReplicas,
    /// `latest`, `earliest`, or `by_duration:` with an ISO 8601 duration.
    OffsetReset,
    /// A list of `property=pattern` pairs that match clients.
    ClientMatch,
    Positive,
}

impl Validator {
    /// Returns an error for an invalid value, with the text of Kafka's validator.
    pub(crate) fn check(&self, name: &str, value: &ConfigValue) -> Result<(), ConfigError> {
        let refuse = |why: fmt::Arguments<'_>| Err(ConfigError::invalid_value(name, value, why));
        match (self, value) {
            (Self::AtLeast(least), ConfigValue::Integer(n)) if n < least => {
                refuse(format_args!("Value must be at least {least}"))
            }
            (Self::Between(least, _), ConfigValue::Integer(n)) if n < least => {
                refuse(format_args!("Value must be at least {least}"))
            }
            (Self::Between(_, most), ConfigValue::Integer(n)) if n > most => {
                refuse(format_args!("Value must be no more than {most}"))
            }
            (Self::BetweenReal(least, _), ConfigValue::Double(n)) if n < least => {
                refuse(format_args!("Value must be at least {least}"))
            }
            (Self::BetweenReal(_, most), ConfigValue::Double(n)) if n > most => {
                refuse(format_args!("Value must be no more than {most}"))
            }
            (Self::BetweenOr(least, most, also), ConfigValue::Integer(n))
                if !(least..=most).contains(&n) && n != also =>
            {
                refuse(format_args!(
                    "Value must be between {least} and {most} or equal to {also}"
                ))
            }
            (Self::OneOf(words), ConfigValue::Text(text)) => check_one_of(words, name, text),
            (Self::OneOf(words), ConfigValue::List(items)) => items
                .iter()
                .try_for_each(|item| check_one_of(words, name, item)),
            (Self::OneOfAnyCase(words), ConfigValue::Text(text))
                if !words.iter().any(|word| word.eq_ignore_ascii_case(text)) =>
            {
                refuse(format_args!(
                    "String must be one of (case insensitive): {}",
                    words.join(", ")
                ))
            }
            (Self::NonEmptyText, ConfigValue::Text(text)) if text.is_empty() => {
                refuse(format_args!("String must be non-empty"))
            }
            (Self::NonEmptyNames, ConfigValue::List(items)) if items.is_empty() => {
                Err(ConfigError::invalid_config(format!(
                    "Configuration '{name}' must not be empty. Valid values include: any non-empty \
                     value"
                )))
            }
            (Self::Names | Self::NonEmptyNames, ConfigValue::List(items))
                if items.iter().any(String::is_empty) =>
            {
                let message = format!("Configuration '{name}' values must not be empty.");
                Err(ConfigError::invalid_config(message))
            }
            (Self::ThrottledReplicas, ConfigValue::List(items))
                if !are_throttled_replicas(items) =>
            {
                refuse(format_args!(
                    "{name} must be the literal '*' or a list of replicas in the following format: \
                     [partitionId]:[brokerId],[partitionId]:[brokerId],..."
                ))
            }
            (Self::OffsetReset, ConfigValue::Text(text)) if !is_offset_reset(text) => {
                refuse(format_args!(
                    "Invalid value `{text}` for configuration {name}. The value must be either \
                 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
                ))
            }
            _ => Ok(()),
        }
    }

    /// The valid values as in Kafka's documentation; a dash if every value is valid.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Any => "-".to_owned(),
            Self::AtLeast(least) => format!("[{least},...]"),
            Self::Between(least, most) => format!("[{least},...,{most}]"),
            Self::BetweenReal(least, most) => format!("[{least},...,{most}]"),
            Self::BetweenOr(least, most, also) => format!("[{least},...,{most}] or {also}"),
            Self::OneOf(words) => format!("[{}]", words.join(", ")),
            Self::OneOfAnyCase(words) => format!("(case insensitive) [{}]", words.join(", ")),
            Self::NonEmptyText => "non-empty string".to_owned(),
            Self::NonNullText => "non-null string".to_owned(),
            Self::NonEmptyList => "non-empty list".to_owned(),
            Self::Names => "list without duplicates".to_owned(),
            Self::NonEmptyNames => "non-empty list without duplicates".to_owned(),
            Self::ThrottledReplicas => {
                "[partitionId]:[brokerId],[partitionId]:[brokerId],...".to_owned()
            }
            Self::OffsetReset => "[latest, earliest, by_duration:PnDTnHnMn.nS]".to_owned(),
            Self::ClientMatch => {
                format!("key=regex of {}", MATCH_KEYS.join(", "))
            }
            Self::Positive => "> 0".to_owned(),
        }
    }
}

fn check_one_of(words: &[&str], name: &str, text: &str) -> Result<(), ConfigError> {
    if words.contains(&text) {
        return Ok(());
    }
    let why = format_args!("String must be one of: {}", words.join(", ")).to_string();
    Err(ConfigError::invalid_value(name, text, why))
}

fn are_throttled_replicas(items: &[String]) -> bool {
    let number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let pair = |item: &String| {
        item.split_once(':')
            .is_some_and(|(partition, broker)| number(partition) && number(broker))
    };
    // Kafka accepts empty entries, such as the one after a trailing comma.
    let entries: Vec<_> = items.iter().filter(|item| !item.is_empty()).collect();
    matches!(entries[..], [one] if one == "*") || entries.into_iter().all(pair)
}

fn is_offset_reset(text: &str) -> bool {
    match text.strip_prefix("by_duration:") {
        Some(duration) => parse_duration_ms(duration).is_some_and(|ms| ms >= 0),
        None => text == "latest" || text == "earliest",
    }
}

/// Parses an ISO 8601 duration with days, hours, minutes and seconds (`P1DT2H3M4.5S`) into
/// milliseconds, in the forms that `java.time.Duration` accepts.
pub fn parse_duration_ms(text: &str) -> Option<i64> {
    let (sign, text) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P')?;
    let (date, time) = match text.split_once('T') {
        Some((_, "")) => return None,
        Some((date, time)) => (date, time),
        None => (text, ""),
    };
    if date.is_empty() && time.is_empty() {
        return None;
    }
    let days = parse_duration_part(date, &[('D', 86_400_000)])?;
    let rest = parse_duration_part(time, &[('H', 3_600_000), ('M', 60_000), ('S', 1000)])?;
    days.checked_add(rest)?.checked_mul(sign)
}

/// Adds up numbers with units; each unit may occur once, in order.
fn parse_duration_part(mut text: &str, mut units: &[(char, i64)]) -> Option<i64> {
    let mut total: i64 = 0;
    while !text.is_empty() {
        let end = text.find(|c: char| c.is_ascii_alphabetic())?;
        let (number, tail) = text.split_at(end);
        let unit = tail.chars().next()?;
        let place = units.iter().position(|(name, _)| *name == unit)?;
        let scale = units.get(place)?.1;
        let part = match number.split_once('.') {
            Some((whole, fraction)) if unit == 'S' => parse_seconds_ms(whole, fraction)?,
            Some(_) => return None,
            None => number.parse::<i64>().ok()?.checked_mul(scale)?,
        };
        total = total.checked_add(part)?;
        text = tail.get(1..)?;
        units = units.get(place + 1..)?;
    }
    Some(total)
}

fn parse_seconds_ms(whole: &str, fraction: &str) -> Option<i64> {
    if fraction.len() > 9 || !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let thousandths: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    let seconds: i64 = whole.parse().ok()?;
    let thousandths = if whole.starts_with('-') {
        -thousandths
    } else {
        thousandths
    };
    seconds.checked_mul(1000)?.checked_add(thousandths)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;
    use crate::value::{ConfigType, parse};

    fn refusal(kind: ConfigType, valid: Validator, text: &str) -> String {
        let error = parse(kind, "k", text)
            .and_then(|value| valid.check("k", &value))
            .unwrap_err();
        assert_eq!(error.kind, ErrorKind::InvalidConfig);
        error.message
    }

    #[test]
    fn errors_name_the_violated_limit() {
        let real = ConfigType::Double;
        let share = Validator::BetweenReal(0.0, 1.0);
        assert_eq!(
            refusal(real, share, "1.5"),
            "Invalid value 1.5 for configuration k: Value must be no more than 1"
        );
        assert_eq!(
            refusal(real, share, "-1"),
            "Invalid value -1.0 for configuration k: Value must be at least 0"
        );
        assert_eq!(
            refusal(ConfigType::Int, Validator::BetweenOr(1, 9, -1), "0"),
            "Invalid value 0 for configuration k: Value must be between 1 and 9 or equal to -1"
        );
        assert_eq!(
            refusal(ConfigType::Int, Validator::AtLeast(1_048_576), "1000"),
            "Invalid value 1000 for configuration k: Value must be at least 1048576"
        );
    }

    #[test]
    fn a_list_is_refused_for_its_first_bad_item() {
        assert_eq!(
            refusal(
                ConfigType::List,
                Validator::OneOf(&["compact", "delete"]),
                "compact,bogus"
            ),
            "Invalid value bogus for configuration k: String must be one of: compact, delete"
        );
    }

    #[test]
    fn throttled_replicas_are_pairs_or_one_star() {
        let check = |text| {
            Validator::ThrottledReplicas.check("k", &parse(ConfigType::List, "k", text).unwrap())
        };
        assert_eq!(check("*"), Ok(()));
        assert_eq!(check("1:2, 3:4"), Ok(()));
        assert_eq!(check("1:2,,3:4,"), Ok(()));
        assert_eq!(check(""), Ok(()));
        assert!(
            check("*,1:2")
                .unwrap_err()
                .message
                .starts_with("Invalid value [*, 1:2] for")
        );
        assert!(check("abc").is_err());
    }

    #[test]
    fn an_offset_reset_accepts_a_duration() {
        for good in [
            "latest",
            "earliest",
            "by_duration:P1D",
            "by_duration:PT1H30M",
            "by_duration:PT0.5S",
        ] {
            assert!(is_offset_reset(good), "{good}");
        }
        for bad in [
            "",
            "EARLIEST",
            "by_duration:x",
            "by_duration:-P1D",
            "by_duration:P",
            "by_duration:P1DT",
        ] {
            assert!(!is_offset_reset(bad), "{bad}");
        }
        assert_eq!(parse_duration_ms("P1DT2H3M4.5S"), Some(93_784_500));
    }
}
