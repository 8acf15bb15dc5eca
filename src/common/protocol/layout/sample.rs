//! Writes requests by their layouts, for tests. The protocol tests include this file, so it uses only `std`.

use super::table::{Field, Layout, Struct};

/// Decides about the content of a request.
pub(super) trait Content {
    /// The length that the next array claims, and the number of its elements.
    fn array(&mut self) -> (u32, u32);

    fn text(&mut self) -> Vec<u8>;

    fn number(&mut self, bytes: &mut [u8]);
}

pub(super) fn write_body(layout: &Layout, content: &mut dyn Content) -> Vec<u8> {
    let mut writer = Writer {
        out: Vec::new(),
        is_flexible: layout.is_flexible,
        content,
    };
    writer.fields(&layout.body);
    writer.out
}

struct Writer<'a> {
    out: Vec<u8>,
    is_flexible: bool,
    content: &'a mut dyn Content,
}

impl Writer<'_> {
    fn fields(&mut self, layout: &Struct) {
        layout.fields.iter().for_each(|it| self.field(it));
        if self.is_flexible {
            self.varint(layout.tagged.len());
        }
        for (tag, field) in &layout.tagged {
            let start = self.out.len();
            self.field(field);
            let value = self.out.split_off(start);
            self.varint(*tag as usize);
            self.varint(value.len());
            self.out.extend(value);
        }
    }

    fn field(&mut self, field: &Field) {
        match field {
            Field::Fixed(size) => {
                let start = self.out.len();
                self.out.extend_from_slice(&[0; 64][..*size]);
                self.content.number(&mut self.out[start..]);
            }
            Field::Id => self.field(&Field::Fixed(16)),
            Field::Text | Field::Name => self.text(2),
            Field::Bytes | Field::Slice => self.text(4),
            Field::Partitions => self.array(&Field::Fixed(4)),
            Field::Numbers(size) => self.array(&Field::Fixed(*size)),
            Field::Array(element) => self.array(element),
            Field::Struct(layout) => self.fields(layout),
            Field::Nullable(layout) => {
                self.out.push(1);
                self.fields(layout);
            }
        }
    }

    fn text(&mut self, classic_bytes: usize) {
        let text = self.content.text();
        self.length(text.len(), classic_bytes);
        self.out.extend_from_slice(&text);
    }

    fn array(&mut self, element: &Field) {
        let (claimed, count) = self.content.array();
        self.length(claimed as usize, 4);
        (0..count).for_each(|_| self.field(element));
    }

    fn length(&mut self, length: usize, classic_bytes: usize) {
        if self.is_flexible {
            self.varint(length + 1)
        } else {
            self.out
                .extend(&(length as u64).to_be_bytes()[8 - classic_bytes..])
        }
    }

    fn varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.out.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.out.push(value.to_le_bytes()[0]);
    }
}
