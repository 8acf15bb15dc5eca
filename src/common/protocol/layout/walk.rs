//! Steps through the body of a request by its layout, checks each length, and allocates nothing.
//!
//! A *layout* lists the field types of one version of a request (see `requests.txt`). In it, a
//! *name* is a string or id that identifies an entry of the request, such as a topic or group.

use super::table::{Field, Layout, Struct};
use crate::text::STRING_BYTES_MAX;
use barnabas_base::varint;

/// The limits of Kafka 4.4 for one array and for one tagged section.
pub(crate) const ARRAY_ELEMENTS_MAX: usize = 1_000_000;
pub(crate) const TAGGED_FIELDS_MAX: u32 = 10_000;

/// Why a request is not decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRequest {
    #[error("its API or version has no layout")]
    Unknown,
    #[error("it ends inside a field, or a length is wrong")]
    Length,
    #[error("a string has more than {STRING_BYTES_MAX} bytes")]
    LongString,
    #[error("an array has more than {ARRAY_ELEMENTS_MAX} elements")]
    LongArray,
    #[error("a section has more than {TAGGED_FIELDS_MAX} tagged fields")]
    TooManyTags,
    #[error("it would need more memory than request.memory.max.bytes")]
    TooCostly,
    #[error("it repeats an entry too often for request.memory.max.bytes")]
    Repeats,
}

pub(super) type Checked<T = ()> = Result<T, BadRequest>;

/// A value that a visitor derives from the names it has seen in the current struct and the structs
/// around it. Each array element starts with a copy of the enclosing scope.
pub(super) type Scope = u64;

/// Gets the parts of a request in their order.
pub(super) trait Visitor {
    /// Visits a string. Its position is counted from the end of the body: `start` is the number of
    /// bytes left before its length field, and `end` the number left after its content.
    fn text(&mut self, _text: &[u8], _start: usize, _end: usize) {}

    fn name(&mut self, _name: &[u8], _scope: &mut Scope) {}

    /// Precedes the elements of an array.
    fn elements(&mut self, _count: usize, _scope: Scope) -> Checked {
        Ok(())
    }

    fn end_of_element(&mut self, _scope: Scope) -> Checked {
        Ok(())
    }

    fn partitions(&mut self, _indexes: &[[u8; 4]], _scope: Scope) -> Checked {
        Ok(())
    }

    fn bytes(&mut self, _length: usize) {}

    fn numbers(&mut self, _bytes: usize) {}

    fn tagged_field(&mut self, _is_known: bool) {}
}

/// Passes each field of `body` to the visitor. As in Kafka, bytes may follow the last field.
pub(super) fn walk<V: Visitor>(layout: &Layout, body: &[u8], visitor: V) -> Checked<V> {
    let mut walk = Walk {
        rest: body,
        is_flexible: layout.is_flexible,
        visitor,
    };
    walk.fields(&layout.body, &mut 0)?;
    Ok(walk.visitor)
}

struct Walk<'a, V> {
    rest: &'a [u8],
    is_flexible: bool,
    visitor: V,
}

impl<'a, V: Visitor> Walk<'a, V> {
    fn fields(&mut self, layout: &Struct, scope: &mut Scope) -> Checked {
        for field in &layout.fields {
            self.field(field, scope)?;
        }
        match self.is_flexible.then(|| self.varint()).transpose()? {
            None | Some(0) => Ok(()),
            Some(count) => self.tagged_fields(layout, count, scope),
        }
    }

    #[inline(always)]
    fn field(&mut self, field: &Field, scope: &mut Scope) -> Checked {
        match field {
            Field::Fixed(size) => _ = self.take(*size)?,
            Field::Text => _ = self.text()?,
            Field::Name => {
                let name = self.text()?;
                self.visitor.name(name, scope);
            }
            Field::Id => {
                let id = self.take(16)?;
                self.visitor.name(id, scope);
            }
            Field::Bytes => {
                let length = self.length::<4>()?;
                self.take(length)?;
                self.visitor.bytes(length);
            }
            Field::Slice => {
                let length = self.length::<4>()?;
                self.take(length)?;
            }
            Field::Partitions => {
                let count = self.count()?;
                self.visitor.elements(count, *scope)?;
                let indexes = self.take(4 * count)?;
                self.visitor.partitions(indexes.as_chunks().0, *scope)?;
            }
            Field::Numbers(size) => {
                let bytes = size * self.count()?;
                self.take(bytes)?;
                self.visitor.numbers(bytes);
            }
            Field::Array(element) => self.array(element, *scope)?,
            Field::Struct(layout) => self.fields(layout, scope)?,
            // The marker is 1 for a struct and negative for null. Other values are refused, because
            // decoders differ on their meaning.
            Field::Nullable(layout) => match self.take(1)? {
                [1] => self.fields(layout, scope)?,
                [0x80..=0xff] => {}
                _ => return Err(BadRequest::Length),
            },
        }
        Ok(())
    }

    fn array(&mut self, element: &Field, outer: Scope) -> Checked {
        let count = self.count()?;
        self.visitor.elements(count, outer)?;
        for _ in 0..count {
            let mut scope = outer;
            self.field(element, &mut scope)?;
            self.visitor.end_of_element(scope)?;
        }
        Ok(())
    }

    #[inline(never)]
    fn tagged_fields(&mut self, layout: &Struct, count: u32, scope: &mut Scope) -> Checked {
        if count > TAGGED_FIELDS_MAX {
            return Err(BadRequest::TooManyTags);
        }
        for _ in 0..count {
            let tag = self.varint()?;
            let size = self.varint()?;
            let known = layout.tagged.iter().find(|it| it.0 == tag);
            self.visitor.tagged_field(known.is_some());
            match known {
                // The decoder reads a known field by its type and ignores its declared size, so
                // this check must do the same.
                Some((_, field)) => self.field(field, scope)?,
                None => _ = self.take(size as usize)?,
            }
        }
        Ok(())
    }

    #[inline]
    fn text(&mut self) -> Checked<&'a [u8]> {
        let start = self.rest.len();
        let length = self.length::<2>()?;
        if length > STRING_BYTES_MAX {
            return Err(BadRequest::LongString);
        }
        let text = self.take(length)?;
        self.visitor.text(text, start, self.rest.len());
        Ok(text)
    }

    #[inline]
    fn count(&mut self) -> Checked<usize> {
        match self.length::<4>()? {
            count if count > self.rest.len() => Err(BadRequest::Length),
            count if count > ARRAY_ELEMENTS_MAX => Err(BadRequest::LongArray),
            count => Ok(count),
        }
    }

    /// Reads a length field, which has `CLASSIC_BYTES` bytes in versions that are not flexible.
    /// Null counts as length 0; the decoder refuses it later where it is not allowed.
    #[inline]
    fn length<const CLASSIC_BYTES: usize>(&mut self) -> Checked<usize> {
        if self.is_flexible {
            return Ok(self.varint()?.saturating_sub(1) as usize);
        }
        Ok(match self.take(CLASSIC_BYTES)? {
            [0x80..=0xff, ..] => 0,
            bytes => bytes.iter().fold(0, |sum, it| sum << 8 | usize::from(*it)),
        })
    }

    #[inline(always)]
    fn varint(&mut self) -> Checked<u32> {
        if let [small @ 0..0x80, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok((*small).into());
        }
        varint::take_unsigned(&mut self.rest).ok_or(BadRequest::Length)
    }

    #[inline(always)]
    fn take(&mut self, count: usize) -> Checked<&'a [u8]> {
        self.rest.split_off(..count).ok_or(BadRequest::Length)
    }
}
