//! Prints numbers with their units. Units are decimal: 1 kB is 1,000 bytes.

const PREFIXES: [&str; 9] = ["", "k", "M", "G", "T", "P", "E", "Z", "Y"];

/// A number with separators of thousands and at most `decimals` decimals: `18,144.5`.
pub fn grouped(value: f64, decimals: usize) -> String {
    let text = format!("{value:.decimals$}");
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let mut out = String::new();
    for (at, digit) in whole.chars().enumerate() {
        if at > 0 && (whole.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    match fraction.trim_end_matches('0') {
        "" if out == "0" && value > 0.0 => format!("<{:.decimals$}", smallest(decimals)),
        "" => out,
        fraction => format!("{out}.{fraction}"),
    }
}

/// The smallest positive number with this many decimals, such as 0.01 for two.
fn smallest(decimals: usize) -> f64 {
    (0..decimals).fold(1.0, |value, _| value / 10.0)
}

/// A number with up to three decimals: `20,000`.
pub fn number(value: f64) -> String {
    grouped(value, 3)
}

/// A number with three significant digits, or more before the point: `1,234`, `12.3`.
pub fn rounded(value: f64) -> String {
    grouped(
        value,
        usize::from(value < 100.0) + usize::from(value < 10.0),
    )
}

/// A count with its noun: `1 topic`, `2,000 topics`.
pub fn counted(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", number(count as f64))
}

/// A size with up to three decimals: `18.144 TB`.
pub fn bytes(value: f64) -> String {
    let (value, prefix) = scaled(value, 999.9995);
    format!("{} {prefix}B", number(value))
}

/// A size with three digits: `18.1 TB`.
pub fn short_bytes(value: f64) -> String {
    let (value, prefix) = scaled(value, 999.5);
    format!("{} {prefix}B", rounded(value))
}

/// A number with three digits: `20.1k`.
pub fn short_number(value: f64) -> String {
    let (value, prefix) = scaled(value, 999.5);
    format!("{}{prefix}", rounded(value))
}

/// Divides by 1,000 until the value is below `limit`, from which on it would be rounded to 1,000.
fn scaled(mut value: f64, limit: f64) -> (f64, &'static str) {
    let mut at = 0;
    while value >= limit && at + 1 < PREFIXES.len() {
        value /= 1000.0;
        at += 1;
    }
    (value, PREFIXES[at])
}

/// A share of 1 in percent: `70 %`.
pub fn percent(share: f64) -> String {
    format!("{} %", grouped(share * 100.0, 1))
}

/// A time in the largest unit that it fills: `7 d`, `1.5 h`.
pub fn time(seconds: f64) -> String {
    let units = [(86_400.0, "d"), (3600.0, "h"), (60.0, "min")];
    let unit = units.into_iter().find(|(size, _)| seconds >= *size);
    let (size, unit) = unit.unwrap_or((1.0, "s"));
    format!("{} {unit}", grouped(seconds / size, 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_without_becoming_zero_or_a_thousand() {
        let cases = [
            (number(0.0), "0"),
            (number(1_234_567.5), "1,234,567.5"),
            (number(0.0001), "<0.001"),
            (bytes(18.144e12), "18.144 TB"),
            (bytes(999_999.9), "1 MB"),
            (bytes(2e30), "2,000,000 YB"),
            (short_bytes(999_600.0), "1 MB"),
            (short_bytes(12_345.0), "12.3 kB"),
            (short_number(999.0), "999"),
            (short_number(0.5), "0.5"),
            (percent(0.7), "70 %"),
            (time(5400.0), "1.5 h"),
            (time(59.0), "59 s"),
            (counted(1, "topic"), "1 topic"),
        ];
        for (shown, expected) in cases {
            assert_eq!(shown, expected);
        }
    }
}
