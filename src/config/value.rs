//! Parses, validates and prints the values of options like Kafka's `ConfigDef`.

use std::borrow::Cow;
use std::fmt;

use super::error::ConfigError;
use super::key::{ConfigKey, ConfigType, DefaultValue, Validator};

/// A parsed value. Parsing also checks the range of 16-bit and 32-bit integers.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ConfigValue {
    Boolean(bool),
    Integer(i64),
    Double(f64),
    Text(String),
    List(Vec<String>),
}

impl ConfigValue {
    /// The value as DescribeConfigs shows it.
    pub(crate) fn to_text(&self) -> String {
        match self {
            Self::List(items) => items.join(","),
            Self::Boolean(_) | Self::Integer(_) | Self::Double(_) | Self::Text(_) => {
                self.to_string()
            }
        }
    }
}

/// The value as Kafka's error texts show it. Only lists differ from DescribeConfigs.
impl fmt::Display for ConfigValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Integer(value) => write!(f, "{value}"),
            Self::Double(value) => f.write_str(&print_double(*value)),
            Self::Text(value) => f.write_str(value),
            Self::List(items) => write!(f, "[{}]", items.join(", ")),
        }
    }
}

/// Parses a value of the given type. The errors are those of `ConfigDef.parseType`.
pub(crate) fn parse(kind: ConfigType, name: &str, text: &str) -> Result<ConfigValue, ConfigError> {
    let trimmed = trim_like_java(text);
    let not_a_number = || {
        ConfigError::invalid_value(
            name,
            text,
            format_args!("Not a number of type {}", kind.name()),
        )
    };
    match kind {
        ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => {
            Ok(ConfigValue::Boolean(true))
        }
        ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => {
            Ok(ConfigValue::Boolean(false))
        }
        ConfigType::Boolean => Err(ConfigError::invalid_value(
            name,
            text,
            "Expected value to be either true or false",
        )),
        ConfigType::Short => trimmed
            .parse()
            .map(|n: i16| ConfigValue::Integer(n.into()))
            .map_err(|_| not_a_number()),
        ConfigType::Int => trimmed
            .parse()
            .map(|n: i32| ConfigValue::Integer(n.into()))
            .map_err(|_| not_a_number()),
        ConfigType::Long => trimmed
            .parse()
            .map(ConfigValue::Integer)
            .map_err(|_| not_a_number()),
        ConfigType::Double => parse_double(trimmed)
            .map(ConfigValue::Double)
            .ok_or_else(not_a_number),
        ConfigType::List => Ok(ConfigValue::List(parse_list(trimmed))),
        // A policy class that cannot be loaded must not seem to apply.
        ConfigType::Class if !trimmed.starts_with("org.apache.kafka.") => {
            Err(ConfigError::invalid_value(
                name,
                text,
                format_args!("Class {trimmed} could not be found."),
            ))
        }
        ConfigType::String | ConfigType::Class | ConfigType::Password | ConfigType::Unknown => {
            Ok(ConfigValue::Text(trimmed.to_owned()))
        }
    }
}

/// Splits a list at commas and trims the items. Empty items remain, as in Kafka.
pub(crate) fn parse_list(text: &str) -> Vec<String> {
    let text = trim_like_java(text);
    if text.is_empty() {
        return Vec::new();
    }
    text.split(',')
        .map(|item| trim_like_java(item).to_owned())
        .collect()
}

/// Trims a text like `String.trim` in Java, which removes spaces and control characters.
pub(crate) fn trim_like_java(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

fn parse_double(text: &str) -> Option<f64> {
    let unsigned = text.trim_start_matches(['+', '-']);
    let spelled = unsigned == "NaN" || unsigned == "Infinity";
    let digits = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    let plain = |c: char| c.is_ascii_digit() || matches!(c, '.' | 'e' | 'E' | '+' | '-');
    match spelled {
        true => text.parse().ok(),
        false if digits.chars().all(plain) => digits.parse().ok(),
        false => None,
    }
}

/// Prints a floating-point number like `Double.toString` in Java.
pub(crate) fn print_double(value: f64) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    let size = value.abs();
    if size == 0.0 || (1e-3..1e7).contains(&size) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((digits, power)) if !digits.contains('.') => format!("{digits}.0E{power}"),
        _ => text,
    }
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
            Self::ThrottledReplicas => {
                "[partitionId]:[brokerId],[partitionId]:[brokerId],...".to_owned()
            }
            Self::OffsetReset => "[latest, earliest, by_duration:PnDTnHnMn.nS]".to_owned(),
            Self::ClientMatch => {
                format!(
                    "key=regex of {}",
                    super::client_metrics::MATCH_KEYS.join(", ")
                )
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
    matches!(items, [one] if one == "*") || items.iter().all(pair)
}

fn is_offset_reset(text: &str) -> bool {
    match text.strip_prefix("by_duration:") {
        Some(duration) => parse_duration_ms(duration).is_some_and(|ms| ms >= 0),
        None => text == "latest" || text == "earliest",
    }
}

/// Parses an ISO 8601 duration with days, hours, minutes and seconds (`P1DT2H3M4.5S`) into
/// milliseconds, in the forms that `java.time.Duration` accepts.
pub(crate) fn parse_duration_ms(text: &str) -> Option<i64> {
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

/// A Rust type that can store the value of an option.
pub(crate) trait OptionType: Sized {
    /// The type that DescribeConfigs reports for the option.
    const TYPE: ConfigType;

    /// Converts a value that was parsed as [`Self::TYPE`].
    fn from_value(value: ConfigValue) -> Self;

    /// The value of an option that is not set and whose default is null.
    fn null() -> Self {
        unreachable!("only an Option can be null")
    }
}

/// The names and values of options, in the order of their table; `None` for null.
type ParsedValues = std::vec::IntoIter<(&'static str, Option<ConfigValue>)>;

/// Parses the values of all options in a table.
///
/// This function does not depend on the types of the fields. Parsing each field in generated code
/// would make one function of a hundred thousand instructions.
pub(crate) fn parse_table<'a>(
    table: &[ConfigKey],
    given: &dyn Fn(&str) -> Option<Cow<'a, str>>,
) -> Result<ParsedValues, ConfigError> {
    let parse = |key: &ConfigKey| match (given(key.name), key.default) {
        (Some(text), _) => key.parse(&text).map(Some),
        (None, DefaultValue::Text(text)) => key.parse(text).map(Some),
        (None, DefaultValue::Null) => Ok(None),
        (None, DefaultValue::Required) => Err(ConfigError::invalid_config(format!(
            "Missing required configuration \"{}\" which has no default value.",
            key.name
        ))),
    };
    let named = table.iter().map(|key| Ok((key.name, parse(key)?)));
    named.collect::<Result<Vec<_>, _>>().map(Vec::into_iter)
}

/// Converts the value of an option to the type of its field. Fields are in the order of the table.
pub(crate) fn next_field<T: OptionType>(values: &mut ParsedValues, name: &str) -> T {
    let found = values.find(|(key, _)| *key == name);
    let (_, value) = found.expect("the table has a row for every field");
    value.map_or_else(T::null, T::from_value)
}

impl<T: OptionType> OptionType for Option<T> {
    const TYPE: ConfigType = T::TYPE;

    fn from_value(value: ConfigValue) -> Self {
        Some(T::from_value(value))
    }

    fn null() -> Self {
        None
    }
}

macro_rules! option_types {
    ($($type:ty = $kind:ident, $variant:ident;)+) => { $(
        impl OptionType for $type {
            const TYPE: ConfigType = ConfigType::$kind;

            fn from_value(value: ConfigValue) -> Self {
                let ConfigValue::$variant(value) = value else {
                    unreachable!("values are parsed by their type")
                };
                value.try_into().expect("parsing checks the range")
            }
        }
    )+ };
}

option_types! {
    bool = Boolean, Boolean;
    i16 = Short, Integer;
    i32 = Int, Integer;
    i64 = Long, Integer;
    f64 = Double, Double;
    String = String, Text;
    Vec<String> = List, List;
}

/// The name of a Java class. It can only be compared with known names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Class(pub(crate) String);

impl OptionType for Class {
    const TYPE: ConfigType = ConfigType::Class;

    fn from_value(value: ConfigValue) -> Self {
        Self(String::from_value(value))
    }
}

/// A secret that is hidden in logs and responses.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Password(String);

impl Password {
    /// The secret text.
    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl OptionType for Password {
    const TYPE: ConfigType = ConfigType::Password;

    fn from_value(value: ConfigValue) -> Self {
        Self(String::from_value(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ErrorKind;

    fn refusal(kind: ConfigType, valid: Validator, text: &str) -> String {
        let error = parse(kind, "k", text)
            .and_then(|value| valid.check("k", &value))
            .unwrap_err();
        assert_eq!(error.kind, ErrorKind::InvalidConfig);
        error.message
    }

    #[test]
    fn numbers_are_trimmed_and_bounded_by_their_type() {
        assert_eq!(
            parse(ConfigType::Int, "k", " 1048576 "),
            Ok(ConfigValue::Integer(1_048_576))
        );
        assert_eq!(
            parse(ConfigType::Int, "k", "+5"),
            Ok(ConfigValue::Integer(5))
        );
        let text = refusal(ConfigType::Int, Validator::Any, "99999999999");
        assert_eq!(
            text,
            "Invalid value 99999999999 for configuration k: Not a number of type INT"
        );
        let text = refusal(ConfigType::Short, Validator::Any, "");
        assert_eq!(
            text,
            "Invalid value  for configuration k: Not a number of type SHORT"
        );
    }

    #[test]
    fn booleans_ignore_case_and_nothing_else() {
        assert_eq!(
            parse(ConfigType::Boolean, "k", "TRUE"),
            Ok(ConfigValue::Boolean(true))
        );
        let text = refusal(ConfigType::Boolean, Validator::Any, "yes");
        assert_eq!(
            text,
            "Invalid value yes for configuration k: Expected value to be either true or false"
        );
    }

    #[test]
    fn lists_keep_empty_items_but_an_empty_text_has_none() {
        assert_eq!(parse_list(" a , b,"), ["a", "b", ""]);
        assert!(parse_list("  ").is_empty());
    }

    #[test]
    fn doubles_are_printed_as_in_java() {
        for (value, text) in [
            (f64::MAX, "1.7976931348623157E308"),
            (0.5, "0.5"),
            (1.0, "1.0"),
            (0.0, "0.0"),
            (2_147_483_647.0, "2.147483647E9"),
            (1e10, "1.0E10"),
            (0.0001, "1.0E-4"),
            (9_999_999.0, "9999999.0"),
        ] {
            assert_eq!(print_double(value), text);
        }
    }

    #[test]
    fn doubles_are_parsed_as_in_java() {
        assert_eq!(parse_double("1.5d"), Some(1.5));
        assert_eq!(parse_double("-Infinity"), Some(f64::NEG_INFINITY));
        assert_eq!(parse_double("inf"), None);
        assert_eq!(parse_double("x"), None);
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
