//! A key or a value as people see it. There is one such form, and encoding it gives the same value
//! or an error, never another value.

/// The JSON of a key or a value, and the facts about it that the text does not show.
#[derive(Debug, Default)]
pub struct Shown {
    /// One line of JSON.
    pub text: String,
    /// The full name of a Protobuf message.
    pub message: Option<String>,
    /// The names of the branches of Avro unions that `text` has in the form `{"NAME": value}`.
    pub branches: Vec<String>,
}
