//! Parses and prints the values of options like Kafka's `ConfigDef`.

use std::fmt;

use super::error::{ConfigError, Mistake};

/// The types of Kafka's `ConfigDef`, with their numbers in DescribeConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigType {
    Unknown = 0,
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

impl ConfigType {
    /// The number of this type in DescribeConfigs.
    pub fn id(self) -> i8 {
        self as i8
    }

    /// The name of this type in Kafka's error texts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// A parsed value. Parsing also checks the range of 16-bit and 32-bit integers.
#[derive(Debug, Clone, PartialEq)]
pub enum ConfigValue {
    Boolean(bool),
    Integer(i64),
    Double(f64),
    Text(String),
    List(Vec<String>),
}

impl ConfigValue {
    /// The value as DescribeConfigs shows it.
    pub fn to_text(&self) -> String {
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
        .with_mistake(Mistake::NotANumber)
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
            )
            .with_mistake(Mistake::UnknownClass(trimmed.to_owned())))
        }
        ConfigType::String | ConfigType::Class | ConfigType::Password | ConfigType::Unknown => {
            Ok(ConfigValue::Text(trimmed.to_owned()))
        }
    }
}

/// Splits a list at commas and trims the items. Empty items remain, as in Kafka.
pub fn parse_list(text: &str) -> Vec<String> {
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

/// Parses a decimal number like Java: a suffix such as `d` or `f` is allowed, and `NaN` and
/// `Infinity` must be spelled exactly.
fn parse_double(text: &str) -> Option<f64> {
    let unsigned = text.trim_start_matches(['+', '-']);
    let spelled = unsigned == "NaN" || unsigned == "Infinity";
    let digits = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    let plain = |c: char| c.is_ascii_digit() || matches!(c, '.' | 'e' | 'E' | '+' | '-');
    if spelled {
        text.parse().ok()
    } else if digits.chars().all(plain) {
        digits.parse().ok()
    } else {
        None
    }
}

/// Prints a floating-point number like `Double.toString` in Java.
pub fn print_double(value: f64) -> String {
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

/// A Rust type that can store the value of an option.
pub trait OptionType: Sized {
    /// The type that DescribeConfigs reports for the option.
    const TYPE: ConfigType;

    /// Converts a value that was parsed as [`Self::TYPE`].
    fn from_value(value: ConfigValue) -> Self;

    /// The value of an option that is not set and whose default is null.
    fn null() -> Self {
        unreachable!("only an Option can be null")
    }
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

/// Implements `OptionType` from rows of a Rust type, its `ConfigType` and its `ConfigValue`
/// variant.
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
pub struct Class(pub String);

impl OptionType for Class {
    const TYPE: ConfigType = ConfigType::Class;

    fn from_value(value: ConfigValue) -> Self {
        Self(String::from_value(value))
    }
}

/// A secret that is hidden in logs and responses.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// The secret text.
    pub fn reveal(&self) -> &str {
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
    use crate::ErrorKind;

    fn refusal(kind: ConfigType, text: &str) -> String {
        let error = parse(kind, "k", text).unwrap_err();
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
        let text = refusal(ConfigType::Int, "99999999999");
        assert_eq!(
            text,
            "Invalid value 99999999999 for configuration k: Not a number of type INT"
        );
        let text = refusal(ConfigType::Short, "");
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
        let text = refusal(ConfigType::Boolean, "yes");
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
}
