//! Dates and durations in the format of ISO 8601, as `--to-datetime` and `--by-duration` have them.

use chrono::{DateTime, Datelike, NaiveDate, Timelike, Utc};
use regex_lite::Regex;

use crate::exception::Exception;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// Parses `2026-12-22T10:30:00.000`, in UTC unless a time zone follows, to milliseconds since 1970.
pub fn parse_datetime(text: &str) -> Result<i64, Exception> {
    let failed = |message: String| {
        let cause = Exception::new("java.text.ParseException", message);
        cause.wrap("java.lang.RuntimeException")
    };
    let Some((_, time)) = text.split_once('T') else {
        let message =
            "Error parsing timestamp. It does not contain a 'T' according to ISO8601 format";
        return Err(failed(message.to_owned()));
    };
    let zone = if time.contains(['+', '-', 'Z']) {
        ""
    } else {
        "Z"
    };
    let text = format!("{text}{zone}");
    datetime_ms(&text).ok_or_else(|| failed(format!("Unparseable date: \"{text}\"")))
}

/// Converts a date with a time zone to milliseconds since 1970.
fn datetime_ms(text: &str) -> Option<i64> {
    // Groups 1 to 7 are the year, month, day, hour, minute, second and millisecond. Groups 8 and 9
    // are the hours and minutes of the zone offset.
    let pattern = r"^(\d{1,6})-(\d+)-(\d+)T(\d+):(\d+):(\d+)\.(\d+)(?:Z|([+-]\d\d):?(\d\d)?)";
    let fields = Regex::new(pattern).ok()?.captures(text)?;
    let field = |index: usize| fields.get(index)?.as_str().parse::<i64>().ok();
    let below = |index: usize, limit: i64| field(index).filter(|value| *value < limit);
    let year = fields[1].parse();
    let month = fields[2].parse();
    let day = fields[3].parse();
    let date = NaiveDate::from_ymd_opt(year.ok()?, month.ok()?, day.ok()?)?;
    let hour = below(4, 24)?;
    let minute = below(5, 60)?;
    let second = below(6, 60)?;
    let time_ms = ((hour * 60 + minute) * 60 + second) * 1000 + below(7, 1000)?;
    let offset_minutes = match fields.get(8) {
        None => 0,
        Some(hours) => {
            let minutes = field(9).unwrap_or(0);
            let sign = if hours.as_str().starts_with('-') {
                -1
            } else {
                1
            };
            field(8)? * 60 + sign * minutes
        }
    };
    Some(i64::from(date.to_epoch_days()) * DAY_MS + time_ms - offset_minutes * 60_000)
}

/// Parses `P1DT2H3M4.5S`, of which parts can be left out or negative, to milliseconds.
pub fn parse_duration_ms(text: &str) -> Result<i64, Exception> {
    duration_ms(text).ok_or_else(|| {
        Exception::new(
            "java.time.format.DateTimeParseException",
            "Text cannot be parsed to a Duration",
        )
        .with_plain_message(format_args!("'{text}' is not a duration such as PT2H"))
    })
}

fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let (sign, text) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(&text)),
    };
    let mut days = text.strip_prefix('P')?;
    let mut time = "";
    if let Some(parts) = days.split_once('T') {
        (days, time) = parts;
        // A T must be followed by a time.
        (!time.is_empty()).then_some(())?;
    }
    let is_empty = days.is_empty() && time.is_empty();
    let total_ms = take_part_ms(&mut days, 'D', DAY_MS)?
        .checked_add(take_part_ms(&mut time, 'H', 3_600_000)?)?
        .checked_add(take_part_ms(&mut time, 'M', 60_000)?)?
        .checked_add(take_part_ms(&mut time, 'S', 1000)?)?;
    let is_complete = days.is_empty() && time.is_empty();
    (is_complete && !is_empty).then_some(sign * total_ms)
}

/// Removes a part such as `12H` from the start of a duration, and returns its milliseconds. A part
/// that is absent counts as 0, and an invalid one gives `None`.
fn take_part_ms(rest: &mut &str, unit: char, unit_ms: i64) -> Option<i64> {
    let Some((value, after)) = rest.split_once(unit) else {
        return Some(0);
    };
    *rest = after;
    match unit {
        'S' => seconds_ms(value),
        _ => value.parse::<i64>().ok()?.checked_mul(unit_ms),
    }
}

/// Parses seconds with up to nine decimals after a point or a comma.
fn seconds_ms(text: &str) -> Option<i64> {
    let (seconds, decimals) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let is_valid = decimals.len() <= 9 && decimals.bytes().all(|digit| digit.is_ascii_digit());
    // The first three decimals, padded with zeros, are the milliseconds.
    let millis: i64 = format!("{decimals:0<3}").get(..3)?.parse().ok()?;
    let sign = if seconds.starts_with('-') { -1 } else { 1 };
    let seconds_ms = seconds.parse::<i64>().ok()?.checked_mul(1000)?;
    is_valid.then_some(seconds_ms + sign * millis)
}

/// Prints a time in UTC by a pattern of Java's SimpleDateFormat, whose fields must be numbers.
pub fn format_datetime(pattern: &str, ms: i64) -> Result<String, Exception> {
    let time = DateTime::from_timestamp_millis(ms).unwrap_or_default();
    let mut out = String::new();
    let mut is_quoted = false;
    let characters: Vec<char> = pattern.chars().collect();
    for run in characters.chunk_by(PartialEq::eq) {
        if run[0] == '\'' {
            // Two quotes stand for one, also in quoted text. A single one begins or ends such text.
            out += &"'".repeat(run.len() / 2);
            is_quoted ^= run.len() % 2 == 1;
        } else if is_quoted || !run[0].is_ascii_alphabetic() {
            out.extend(run);
        } else {
            let number = date_field(time, run)?;
            out += &format!("{number:0width$}", width = run.len());
        }
    }
    Ok(out)
}

/// Returns the number that a run of equal letters in a pattern stands for.
fn date_field(time: DateTime<Utc>, letters: &[char]) -> Result<u32, Exception> {
    Ok(match (letters[0], letters.len()) {
        ('y', 2) => time.year().unsigned_abs() % 100,
        ('y', _) => time.year().unsigned_abs(),
        ('M', ..=2) => time.month(),
        ('d', _) => time.day(),
        ('H', _) => time.hour(),
        ('m', _) => time.minute(),
        ('s', _) => time.second(),
        ('S', _) => time.timestamp_subsec_millis(),
        _ => {
            let field = String::from_iter(letters);
            let why =
                format!("The date format has {field}; this tool knows y, MM, d, H, m, s and S");
            return Err(Exception::illegal_argument(why));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_in_utc_unless_a_time_zone_follows() {
        let parse = |text| parse_datetime(text).ok();
        assert_eq!(parse("1970-01-01T00:00:00.000"), Some(0));
        assert_eq!(parse("2000-02-29T12:00:00.000Z"), Some(951_825_600_000));
        assert_eq!(
            parse("2026-12-22T10:30:00.007+05:30"),
            Some(1_797_915_600_007)
        );
        assert_eq!(parse("2026-12-22T10:30:00.007-05"), Some(1_797_953_400_007));
        assert_eq!(parse("1969-12-31T23:59:59.999"), Some(-1));
        for wrong in [
            "2026-12-22",
            "2026-12-22T10:30:00",
            "2026-13-01T00:00:00.000",
            "2026-02-29T00:00:00.000",
            "2026-02-01T24:00:00.000",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_time_is_printed_by_a_pattern_of_java() {
        let printed = |pattern| format_datetime(pattern, 1_797_935_400_007).ok();
        assert_eq!(
            printed("yyyy-MM-dd'T'HH:mm:ss:SSS yy").unwrap(),
            "2026-12-22T10:30:00:007 26"
        );
        assert_eq!(printed("HH 'o''clock' ''mm").unwrap(), "10 o'clock '30");
        assert_eq!(printed("MMM"), None);
    }

    #[test]
    fn durations_have_days_and_times() {
        let parse = |text| parse_duration_ms(text).ok();
        assert_eq!(parse("PT0S"), Some(0));
        assert_eq!(parse("P1DT2H3M4.5S"), Some(93_784_500));
        assert_eq!(parse("pt-1.5s"), Some(-1500));
        assert_eq!(parse("-P2D"), Some(-2 * DAY_MS));
        for wrong in [
            "", "P", "PT", "P1DT", "1D", "P1H", "PT1D", "PT1S1H", "P1D2", "PTxS",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
