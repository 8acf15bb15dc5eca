//! Times, sizes and progress as the commands of the backup read and print them.

use std::io::Write;
use std::time::Duration;

use parking_lot::Mutex;

use barnabas_backup::cut::SavedLog;
use barnabas_base::{NodeId, units};
use barnabas_os::clock;
use barnabas_tool_support::time::{format_datetime, parse_datetime};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Parses RFC 3339, in which the seconds and the zone may be missing, or milliseconds since 1970.
pub(super) fn parse_time(text: &str) -> Result<i64, String> {
    time_ms(text).ok_or_else(|| {
        "write a time such as 2027-01-02T10:30:00Z or 2027-01-02T11:30+01:00".to_owned()
    })
}

fn time_ms(text: &str) -> Option<i64> {
    let Some((date, rest)) = text.trim().split_once(['T', ' ']) else {
        // Milliseconds since 1970 have 13 digits, which excludes a time in seconds.
        return text.parse().ok().filter(|_| text.len() == 13);
    };
    let (time, zone) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let (time, fraction) = time.split_once(['.', ',']).unwrap_or((time, ""));
    let seconds = if time.matches(':').count() == 1 {
        ":00"
    } else {
        ""
    };
    let is_plain = fraction.bytes().all(|it| it.is_ascii_digit());
    parse_datetime(&format!("{date}T{time}{seconds}.{fraction:0<3.3}{zone}"))
        .ok()
        .filter(|_| is_plain)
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

/// Prints a line, and ignores a closed pipe, since the exit code still reports the result.
pub(super) fn print(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_and_programs_write_them() {
        let read = |text| parse_time(text).ok().map(time);
        for text in [
            "2027-01-02T10:30:00Z",
            "2027-01-02 10:30",
            "2027-01-02T11:30+01:00",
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
            "1798885800",
            "T",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
