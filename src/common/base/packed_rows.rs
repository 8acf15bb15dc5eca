//! A list of rows of integers in a few bytes each, for copies of very many offsets.

use crate::varint;

/// Stores each number as a varint of its difference to the same column of the previous row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackedRows<const N: usize>(Box<[u8]>);

impl<const N: usize> PackedRows<N> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = [i64; N]> + Clone {
        let mut rest = &self.0[..];
        let mut row = [0_i64; N];
        std::iter::from_fn(move || {
            for number in &mut row {
                *number = number.wrapping_add(varint::take_signed_long(&mut rest)?);
            }
            Some(row)
        })
    }
}

impl<const N: usize> FromIterator<[i64; N]> for PackedRows<N> {
    fn from_iter<I: IntoIterator<Item = [i64; N]>>(rows: I) -> Self {
        let mut bytes = Vec::new();
        let mut above = [0; N];
        for row in rows {
            for (number, above) in row.iter().zip(above) {
                varint::put_signed_long(&mut bytes, number.wrapping_sub(above));
            }
            above = row;
        }
        Self(bytes[..].into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extreme_rows_are_read_back_and_similar_ones_are_small() {
        let rows = [[0, i64::MIN], [-1, i64::MAX], [i64::MAX, 0], [7, 7]];
        assert!(PackedRows::from_iter(rows).iter().eq(rows));
        let similar = PackedRows::from_iter((0..100).map(|it| [it, (1 << 40) - it]));
        assert!(similar.0.len() < 210);
    }
}
