//! A read-only view of the fields of a decoded message, from which a tool prints any message
//! without knowing its type. `codec::message!` implements it for every struct.

use std::sync::Arc;

use bytes::Bytes;

use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, ProducerId, TopicId, Uuid};

/// A message or one of its fields.
pub trait Inspect {
    /// The content that this version of the message encodes.
    fn content(&self, version: i16) -> Content<'_>;
}

/// The content of a message or field, one level deep.
pub enum Content<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Id(Uuid),
    Text(&'a str),
    Bytes(&'a [u8]),
    List(Box<dyn Iterator<Item = &'a dyn Inspect> + 'a>),
    /// A struct with the names of its declaration. Tagged fields with their default are absent.
    Struct {
        name: &'static str,
        fields: Vec<(&'static str, &'a dyn Inspect)>,
    },
}

/// A field in the declaration of a struct, with its value.
pub struct DeclaredField<'a> {
    /// Whether the field belongs to the content in the version that is inspected.
    pub is_present: bool,
    pub name: &'static str,
    pub value: &'a dyn Inspect,
}

impl<'a> Content<'a> {
    /// A struct with those of its fields that are marked as present.
    pub fn of_struct(name: &'static str, fields: &[DeclaredField<'a>]) -> Self {
        let present = fields.iter().filter(|field| field.is_present);
        let fields = present.map(|field| (field.name, field.value)).collect();
        Self::Struct { name, fields }
    }
}

/// Implements `Inspect` for types that have the same content in every version.
macro_rules! inspect {
    ($($($ty:ty),+ => |$value:ident| $content:expr;)*) => {$($(
        impl Inspect for $ty {
            fn content(&self, _: i16) -> Content<'_> {
                let $value = self;
                $content
            }
        }
    )+)*};
}

inspect! {
    bool => |flag| Content::Bool(*flag);
    i8, i16, u16, i32 => |number| Content::Integer((*number).into());
    i64 => |number| Content::Integer(*number);
    NodeId, LeaderEpoch, PartitionEpoch => |number| Content::Integer(number.0.into());
    ProducerId => |id| Content::Integer(id.0);
    f64 => |number| Content::Float(*number);
    Uuid => |id| Content::Id(*id);
    TopicId, DirectoryId => |id| Content::Id(id.0);
    String, Arc<str> => |text| Content::Text(text);
    Bytes => |bytes| Content::Bytes(bytes);
}

impl<T: Inspect> Inspect for Option<T> {
    fn content(&self, version: i16) -> Content<'_> {
        self.as_ref()
            .map_or(Content::Null, |value| value.content(version))
    }
}

impl<T: Inspect> Inspect for Vec<T> {
    fn content(&self, _: i16) -> Content<'_> {
        Content::List(Box::new(self.iter().map(|item| item as &dyn Inspect)))
    }
}
