//! Random requests for tests.

use super::sample::{Content, write_body};
use super::table::layouts_of;

/// A body with the layout of a request. Its strings and arrays are short.
pub fn random_body(key: i16, version: i16, seed: u64) -> Vec<u8> {
    let layout = layouts_of(key).into_iter().find(|it| it.version == version);
    write_body(
        &layout.expect("the version has a layout"),
        &mut Random(seed),
    )
}

/// The key and the version of each layout.
pub fn all_versions() -> impl Iterator<Item = (i16, i16)> {
    (0..100).flat_map(|key| layouts_of(key).into_iter().map(move |it| (key, it.version)))
}

/// The linear congruential generator of Knuth's MMIX.
struct Random(u64);

impl Random {
    fn byte(&mut self) -> u8 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        self.0.to_be_bytes()[0]
    }
}

impl Content for Random {
    fn array(&mut self) -> (u32, u32) {
        let count = u32::from(self.byte() % 3);
        (count, count)
    }

    fn text(&mut self) -> Vec<u8> {
        (0..self.byte() % 5).map(|_| self.byte()).collect()
    }

    fn number(&mut self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.byte());
    }
}
