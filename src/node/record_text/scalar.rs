//! Numbers and UUIDs in the bytes of Kafka's serializers.

use std::str::FromStr;

use uuid::Uuid;

use barnabas_schemas::limits::shortened;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    String,
    Short,
    Integer,
    Long,
    Float,
    Double,
    Boolean,
    /// As text, which Kafka's serializer writes.
    Uuid,
    /// In 16 bytes.
    BinaryUuid,
}

/// The name of each type, in the order of the variants, by which `Scalar::name` indexes it.
const NAMES: [(&str, Scalar); 9] = [
    ("String", Scalar::String),
    ("Short", Scalar::Short),
    ("Integer", Scalar::Integer),
    ("Long", Scalar::Long),
    ("Float", Scalar::Float),
    ("Double", Scalar::Double),
    ("Boolean", Scalar::Boolean),
    ("UUID", Scalar::Uuid),
    ("BinaryUUID", Scalar::BinaryUuid),
];

impl Scalar {
    /// Takes a name such as `long`, or Kafka's class for it with or without its package.
    pub fn by_name(name: &str) -> Option<Self> {
        let class = name.rsplit('.').next()?;
        let name = class
            .trim_end_matches("Serializer")
            .trim_end_matches("Deserializer");
        NAMES
            .iter()
            .find(|it| it.0.eq_ignore_ascii_case(name))
            .map(|it| it.1)
    }

    pub fn name(self) -> &'static str {
        NAMES[self as usize].0
    }

    pub fn names() -> String {
        NAMES.map(|it| it.0).join(", ")
    }

    pub fn decode(self, bytes: &[u8]) -> Result<String, String> {
        Ok(match self {
            Self::String | Self::Uuid => String::from_utf8_lossy(bytes).into_owned(),
            Self::Short => i16::from_be_bytes(exact(bytes)?).to_string(),
            Self::Integer => i32::from_be_bytes(exact(bytes)?).to_string(),
            Self::Long => i64::from_be_bytes(exact(bytes)?).to_string(),
            Self::Float => format!("{:?}", f32::from_be_bytes(exact(bytes)?)),
            Self::Double => format!("{:?}", f64::from_be_bytes(exact(bytes)?)),
            Self::Boolean => (exact::<1>(bytes)? != [0]).to_string(),
            Self::BinaryUuid => Uuid::from_bytes(exact(bytes)?).to_string(),
        })
    }

    /// Encodes a key or a value. An error is the end of a sentence, such as "must be of the type
    /// Long", which the caller begins.
    pub fn encode(self, text: &str) -> Result<Vec<u8>, String> {
        fn parsed<T: FromStr, B: Into<Vec<u8>>>(
            text: &str,
            bytes: impl Fn(T) -> B,
        ) -> Option<Vec<u8>> {
            text.trim().parse().ok().map(|it| bytes(it).into())
        }
        // A number that is too large parses as infinity. It is refused, while a typed `inf` is
        // accepted.
        let has_digits = text.contains(|it: char| it.is_ascii_digit());
        let bytes = match self {
            Self::String => Some(text.into()),
            Self::Short => parsed(text, i16::to_be_bytes),
            Self::Integer => parsed(text, i32::to_be_bytes),
            Self::Long => parsed(text, i64::to_be_bytes),
            Self::Float if has_digits && text.trim().parse().is_ok_and(f32::is_infinite) => None,
            Self::Double if has_digits && text.trim().parse().is_ok_and(f64::is_infinite) => None,
            Self::Float => parsed(text, f32::to_be_bytes),
            Self::Double => parsed(text, f64::to_be_bytes),
            Self::Boolean => parsed(text, |it: bool| [u8::from(it)]),
            Self::Uuid => parsed(text, |it: Uuid| it.to_string()),
            Self::BinaryUuid => parsed(text, Uuid::into_bytes),
        };
        bytes.ok_or_else(|| {
            format!(
                "must be of the type {}, not {:?}",
                self.name(),
                shortened(text)
            )
        })
    }
}

fn exact<const N: usize>(bytes: &[u8]) -> Result<[u8; N], String> {
    bytes
        .try_into()
        .map_err(|_| format!("Size of data received is not {N}: {}", bytes.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_reads_what_it_writes() {
        let id = "123e4567-e89b-12d3-a456-426614174000";
        let texts = [
            "é",
            "-2",
            "-2",
            "9007199254740993",
            "0.1",
            "0.1",
            "true",
            id,
            id,
        ];
        for (((name, scalar), text), size) in NAMES
            .into_iter()
            .zip(texts)
            .zip([2, 2, 4, 8, 4, 8, 1, 36, 16])
        {
            let bytes = scalar.encode(text).unwrap();
            assert_eq!(
                (scalar.name(), bytes.len(), &*scalar.decode(&bytes).unwrap()),
                (name, size, text)
            );
        }
        assert!(Scalar::Integer.encode("2147483648").is_err());
    }
}
