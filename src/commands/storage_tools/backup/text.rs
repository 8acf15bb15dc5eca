//! Times, sizes and progress as the commands of the backup read and print them.

use std::io::Write;
use std::time::Duration;

use parking_lot::Mutex;

use barnabas_backup::Fault;
use barnabas_backup::cut::SavedLog;
use barnabas_backup::restoring::Damage;
use barnabas_base::{NodeId, units};
use barnabas_os::clock;
use barnabas_tool_support::time::{format_datetime, parse_datetime};

const NAMES_MAX: usize = 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const WAITING_INTERVAL: Duration = Duration::from_secs(30);

/// Parses RFC 3339, or milliseconds since 1970. The seconds and the zone may be missing, the zone may
/// follow a space, and it may be `UTC`.
pub(super) fn parse_time(text: &str) -> Result<i64, String> {
    parse_time_at(text, clock::wall_ms())
}

fn parse_time_at(text: &str, now_ms: i64) -> Result<i64, String> {
    let Time { ms, has_zone } = read_time(text.trim())
        .ok_or("write a time such as 2027-01-02T10:30:00Z or 2027-01-02T11:30+01:00")?;
    // This is a local time east of Greenwich. It would select the newest cut, which has the very
    // mistake that the operator wants to undo.
    if !has_zone && ms > now_ms {
        return Err(format!(
            "a time without a zone is in UTC, where it is only {}: add the zone, such as +01:00",
            time(now_ms)
        ));
    }
    Ok(ms)
}

struct Time {
    ms: i64,
    has_zone: bool,
}

fn read_time(text: &str) -> Option<Time> {
    let Some((date, rest)) = text.split_once(['T', ' ']) else {
        // Milliseconds since 1970 have 13 digits, which excludes a time in seconds.
        let ms = text.parse().ok().filter(|_| text.len() == 13)?;
        return Some(Time { ms, has_zone: true });
    };
    let is_of_time = |it: char| it.is_ascii_digit() || ":.,".contains(it);
    let (time, zone) = rest.split_at(rest.find(|it| !is_of_time(it)).unwrap_or(rest.len()));
    let (time, fraction) = time.split_once(['.', ',']).unwrap_or((time, ""));
    let seconds = if time.matches(':').count() == 1 {
        ":00"
    } else {
        ""
    };
    let offset = zone_offset(zone.trim_start())?;
    let ms = parse_datetime(&format!("{date}T{time}{seconds}.{fraction:0<3.3}{offset}")).ok()?;
    let has_zone = !zone.is_empty();
    let is_plain = fraction.bytes().all(|it| it.is_ascii_digit());
    is_plain.then_some(Time { ms, has_zone })
}

/// A zone as `parse_datetime` needs it. That function ignores whatever follows a zone, so this one
/// returns `None` for anything else.
fn zone_offset(zone: &str) -> Option<&str> {
    if ["", "Z", "UTC"].contains(&zone) {
        return Some("Z");
    }
    let shape = zone
        .strip_prefix(['+', '-'])?
        .replace(|it: char| it.is_ascii_digit(), "0");
    ["00", "0000", "00:00"]
        .contains(&shape.as_str())
        .then_some(zone)
}

/// Says how the time of `--at` was read, so that a missing or wrong zone shows.
pub(super) fn describe_at(ms: i64) -> String {
    let when = if ms > clock::wall_ms() {
        "which is in the future".to_owned()
    } else {
        format!("which was {} ago", age(ms))
    };
    format!("--at is read as {} (UTC), {when}.", time(ms))
}

pub(super) fn time(ms: i64) -> String {
    format_datetime("yyyy-MM-dd'T'HH:mm:ss.SSS'Z'", ms).unwrap_or_default()
}

pub(super) fn age(ms: i64) -> String {
    duration((clock::wall_ms() - ms).max(0))
}

pub(super) fn duration(ms: i64) -> String {
    units::time(ms as f64 / 1000.0)
}

pub(super) fn size(bytes: i64) -> String {
    units::bytes(bytes as f64)
}

pub(super) fn list(ids: &[NodeId]) -> String {
    Vec::from_iter(ids.iter().map(ToString::to_string)).join(",")
}

/// Joins names, of which a long list shows only the first.
pub(super) fn capped(names: &[String], separator: &str) -> String {
    let (shown, rest) = names.split_at(names.len().min(NAMES_MAX));
    let shown = shown.join(separator);
    if rest.is_empty() {
        shown
    } else {
        format!("{shown}{separator}and {} more", rest.len())
    }
}

/// A line for each topic, with the offsets of its partitions. Applications that keep offsets elsewhere
/// must compare them with these.
pub(super) fn offsets(logs: &[&SavedLog]) -> String {
    let topics = logs
        .chunk_by(|a, b| a.partition.id == b.partition.id)
        .map(|logs| {
            let bounds = logs.iter().map(|it| {
                format!(
                    "{}..{}{}",
                    it.log_start,
                    it.copy.end,
                    if it.is_behind { " (older)" } else { "" }
                )
            });
            format!(
                "  {}: {}\n",
                logs[0].partition.name,
                Vec::from_iter(bounds).join(", ")
            )
        });
    format!(
        "The start and end offsets of the partitions:\n{}",
        String::from_iter(topics)
    )
    .trim_end()
    .to_owned()
}

/// Returns a callback for the bytes done and the total bytes of a download. It prints the first and
/// the last step, and one every few seconds.
pub(super) fn progress(verb: &'static str) -> impl Fn(i64, i64) + Sync {
    let printed = Mutex::new(None);
    move |done, total| {
        let mut printed = printed.lock();
        if done == total || printed.is_none_or(|at| clock::now() >= at + PROGRESS_INTERVAL) {
            *printed = Some(clock::now());
            print(&format!(
                "{verb} {} of {} ({} %)",
                size(done),
                size(total),
                done * 100 / total.max(1)
            ));
        }
    }
}

/// Returns a callback for the failures of a store that the command waits for.
pub(super) fn waiting() -> impl Fn(&Fault) + Sync {
    let printed = Mutex::new(None);
    move |fault| {
        let mut printed = printed.lock();
        if printed.is_none_or(|at| clock::now() >= at + WAITING_INTERVAL) {
            *printed = Some(clock::now());
            print(&format!(
                "Waiting for the store: {fault}. If you stop the command, it continues here when you repeat it."
            ));
        }
    }
}

/// Names every lost range of offsets, or returns `None` if there is none.
pub(super) fn losses(damage: &Damage) -> Option<String> {
    let mut ranges = Vec::from_iter(&damage.ranges);
    ranges.sort_by_key(|it| (&it.partition, it.start));
    let lines = ranges.iter().map(|it| {
        let last = it.end - 1;
        format!("  {}: offsets {} to {last}\n", it.partition, it.start)
    });
    (!ranges.is_empty()).then(|| {
        format!(
            "These records are lost with {} ({}):\n{}\
             A transaction that was open at such a gap is aborted there, and one that began in it is incomplete. \
             In a compacted topic, keys can have older values.",
            units::counted(damage.objects.len(), "missing or damaged object"),
            capped(&damage.objects, ", "),
            String::from_iter(lines)
        )
    })
}

/// Prints a line, and ignores a closed pipe, since the exit code still reports the result.
pub(super) fn print(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_and_programs_write_them() {
        let read = |text| parse_time_at(text, i64::MAX).ok().map(time);
        for text in [
            "2027-01-02T10:30:00Z",
            "2027-01-02 10:30",
            "2027-01-02T11:30+01:00",
            "2027-01-02 10:30:00 UTC",
            "2027-01-02 11:30:00 +0100",
            "2027-01-02 05:00:00.000 -05:30",
            "1798885800000",
        ] {
            assert_eq!(read(text).unwrap(), "2027-01-02T10:30:00.000Z", "{text}");
        }
        for text in ["2027-01-02T10:30:00.5Z", "2027-01-02T10:30:00.500999+00:00"] {
            assert_eq!(read(text).unwrap(), "2027-01-02T10:30:00.500Z", "{text}");
        }
        for text in [
            "yesterday",
            "2027-01-02",
            "2027-01-02 10:30 CET",
            "2027-01-02 10:30:00.000 CET",
            "2027-01-02 10:30 UTC+1",
            "2027-01-02 10:30 +01:0",
            "1798885800",
            "T",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn a_time_in_the_future_needs_a_zone() {
        let now_ms = 1_798_885_800_000;
        assert!(parse_time_at("2027-01-02 10:30", now_ms).is_ok());
        assert!(parse_time_at("2027-01-02 10:31", now_ms).is_err());
        assert!(parse_time_at("2027-01-02 10:31 UTC", now_ms).is_ok());
    }
}
