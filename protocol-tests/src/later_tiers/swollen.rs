//! Requests of any API in which one array is as costly as a node admits, or claims a false length.
//! They are generated from the broker's table of layouts.

#[path = "../../../src/common/protocol/layout/sample.rs"]
mod sample;
#[path = "../../../src/common/protocol/layout/table.rs"]
mod table;

use self::sample::{Content, write_body};
use self::table::{Layout, layouts_of};
use crate::wire::raw_frame;

/// The name of every topic, group and so on, unless a [`Shape`] gives another.
pub const NAME: &str = "t";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Distinct,
    Repeated,
    /// The names before the array have 30,000 bytes.
    LongNames,
    FalseLength,
}

/// A frame and its description.
pub struct SwollenRequest {
    pub description: String,
    pub shape: Shape,
    pub frame: Vec<u8>,
}

/// Each array of an API in each shape, for a node with `request.memory.max.bytes` of `limit`. The
/// oldest version has names where the newest has ids.
pub fn requests(key: i16, limit: usize) -> Vec<SwollenRequest> {
    use Shape::*;
    let layouts = layouts_of(key);
    let (Some(oldest), Some(newest)) = (layouts.first(), layouts.last()) else {
        panic!("the API {key} has no layout");
    };
    let shapes = [
        (newest, Distinct),
        (oldest, Repeated),
        (oldest, LongNames),
        (oldest, FalseLength),
        (newest, FalseLength),
    ];
    let of_shape =
        |(layout, shape)| (0..).map_while(move |array| request(key, layout, array, shape, limit));
    shapes.into_iter().flat_map(of_shape).collect()
}

fn request(
    key: i16,
    layout: &Layout,
    array: i32,
    shape: Shape,
    limit: usize,
) -> Option<SwollenRequest> {
    let count = u32::try_from(limit / (layout.element_bytes + 64)).unwrap();
    let repeats = match shape {
        Shape::Repeated => layout.repeats_max.map_or(u32::MAX, u32::from),
        Shape::Distinct | Shape::LongNames | Shape::FalseLength => 1,
    };
    let mut content = Swelling {
        shape,
        count,
        repeats,
        arrays_before: array,
        values: 0,
    };
    let body = write_body(layout, &mut content);
    (content.arrays_before < 0).then(|| SwollenRequest {
        description: format!("API {key} v{}, array {array}, {shape:?}", layout.version),
        shape,
        frame: raw_frame(key, layout.version, layout.is_flexible, &body),
    })
}

struct Swelling {
    shape: Shape,
    count: u32,
    repeats: u32,
    /// Negative from the swollen array on.
    arrays_before: i32,
    values: u32,
}

impl Swelling {
    /// 0 before the swollen array, and in its first elements.
    fn next_value(&mut self) -> u32 {
        self.values += u32::from(self.arrays_before < 0);
        self.values.saturating_sub(1) / self.repeats
    }
}

impl Content for Swelling {
    fn array(&mut self) -> (u32, u32) {
        self.arrays_before -= 1;
        match (self.arrays_before, self.shape) {
            (0.., _) => (1, 1),
            (-1, Shape::FalseLength) => (i32::MAX.unsigned_abs(), 1),
            (-1, _) => (self.count, self.count),
            _ => (0, 0),
        }
    }

    fn text(&mut self) -> Vec<u8> {
        match self.next_value() {
            0 if self.shape == Shape::LongNames => vec![b'n'; 30_000],
            0 => NAME.into(),
            value => format!("{value:x}").into(),
        }
    }

    fn number(&mut self, bytes: &mut [u8]) {
        if let Some(first) = bytes.first_chunk_mut() {
            *first = self.next_value().to_be_bytes();
        }
    }
}
