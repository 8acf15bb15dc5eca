//! The keywords that set a lower or an upper bound. A reader may only widen them.

use crate::comparison::{Compared, Comparison};

/// A keyword, and the prefix of the error types that are reported for it.
pub(super) type Keyword = (&'static str, &'static str);

pub(super) const OF_STRINGS: &[Keyword] =
    &[("maxLength", "MAX_LENGTH"), ("minLength", "MIN_LENGTH")];
pub(super) const OF_NUMBERS: &[Keyword] = &[
    ("maximum", "MAXIMUM"),
    ("minimum", "MINIMUM"),
    ("exclusiveMaximum", "EXCLUSIVE_MAXIMUM"),
    ("exclusiveMinimum", "EXCLUSIVE_MINIMUM"),
];
pub(super) const OF_OBJECTS: &[Keyword] = &[
    ("maxProperties", "MAX_PROPERTIES"),
    ("minProperties", "MIN_PROPERTIES"),
];
pub(super) const OF_ARRAYS: &[Keyword] = &[
    ("maxItems", "MAX_ITEMS"),
    ("minItems", "MIN_ITEMS"),
    ("maxContains", "MAX_CONTAINS"),
    ("minContains", "MIN_CONTAINS"),
];

pub(super) type Bounds = Vec<(Keyword, f64)>;

pub(super) const ADDED: &str = "READER has the keyword at PATH, and WRITER has not";

/// Reports each bound that the reader has added or tightened.
pub(super) fn compare(it: &mut Comparison<'_>, reader: &Bounds, writer: &Bounds) -> Compared {
    for &((keyword, rule), read) in reader {
        let is_upper = rule.contains("MAX");
        let (change, why) = match writer.iter().find(|it| it.0.0 == keyword).map(|it| it.1) {
            None => ("ADDED", ADDED),
            Some(written) if is_upper && read < written => {
                ("DECREASED", "At PATH, READER has a lower value than WRITER")
            }
            Some(written) if !is_upper && read > written => (
                "INCREASED",
                "At PATH, READER has a higher value than WRITER",
            ),
            Some(_) => continue,
        };
        it.fail_at(keyword, &format!("{rule}_{change}"), why)?;
    }
    Ok(())
}

/// Reports a `multipleOf` of the reader that does not divide the writer's.
pub(super) fn compare_multiples(
    it: &mut Comparison<'_>,
    reader: Option<f64>,
    writer: Option<f64>,
) -> Compared {
    let why = "At PATH, the value in READER does not divide that in WRITER";
    let (rule, why) = match (reader, writer) {
        (None, _) => return Ok(()),
        (Some(_), None) => ("MULTIPLE_OF_ADDED", ADDED),
        (Some(read), Some(written)) if divides(read, written) => return Ok(()),
        (Some(read), Some(written)) if divides(written, read) => ("MULTIPLE_OF_EXPANDED", why),
        (Some(_), Some(_)) => ("MULTIPLE_OF_CHANGED", why),
    };
    it.fail_at("multipleOf", rule, why)
}

/// Whether `number` is a multiple of `divisor`. It allows a small relative error, because decimal
/// fractions are not exact in binary.
pub(super) fn divides(divisor: f64, number: f64) -> bool {
    let quotient = number / divisor;
    divisor == number || (quotient - quotient.round()).abs() < quotient.abs() * 1e-14
}
