//! New offsets of groups as comma-separated values, for `--export` and `--from-file`: lines of topic,
//! partition and offset, with the group before them unless the command line has a single one.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use barnabas_admin::Partition;
use barnabas_command::exception::Exception;
use barnabas_os::disk::Disk;

/// Kafka's tool quotes longer values, and those with a character below `UNQUOTED_MIN`.
const UNQUOTED_LEN_MAX: usize = 24;
const UNQUOTED_MIN: char = '-';

/// A line of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PlannedOffset {
    pub(super) group: String,
    pub(super) partition: Partition,
    pub(super) offset: i64,
}

/// Reads a file. Lines without a group belong to `single_group`.
pub(super) fn read(
    file: &str,
    single_group: Option<&str>,
) -> Result<Vec<PlannedOffset>, Exception> {
    let bytes = Disk.read(Path::new(file)).map_err(|_| {
        let cause = Exception::new("java.io.IOException", format!("Unable to read file {file}"));
        cause.wrap("java.lang.RuntimeException")
    })?;
    parse(&String::from_utf8_lossy(&bytes), single_group)
}

fn parse(text: &str, single_group: Option<&str>) -> Result<Vec<PlannedOffset>, Exception> {
    let lines = text.trim_end().lines();
    let planned = lines.map(|line| {
        parse_line(line, single_group).ok_or_else(|| {
            let fields = match single_group {
                Some(_) => "topic,partition,offset",
                None => "group,topic,partition,offset",
            };
            let message = format!("\"{line}\" is not a line of {fields}");
            let cause = Exception::new("java.io.IOException", message);
            cause.wrap("java.lang.RuntimeException")
        })
    });
    planned.collect()
}

fn parse_line(line: &str, single_group: Option<&str>) -> Option<PlannedOffset> {
    let fields = split(line);
    let (group, fields) = match (&fields[..], single_group) {
        ([group, fields @ ..], _) if fields.len() == 3 => (group.as_str(), fields),
        (fields, Some(group)) => (group, fields),
        _ => return None,
    };
    let [topic, index, offset] = fields else {
        return None;
    };
    Some(PlannedOffset {
        group: group.to_owned(),
        partition: (topic.clone(), index.trim().parse().ok()?),
        offset: offset.trim().parse().ok()?,
    })
}

/// Splits a line at commas outside of quotes. Two quotes stand for one within quotes.
fn split(line: &str) -> Vec<String> {
    let mut fields = vec![String::new()];
    let mut is_quoted = false;
    let mut chars = line.chars().peekable();
    while let Some(char) = chars.next() {
        let last = fields.len() - 1;
        match char {
            '"' if is_quoted && chars.next_if_eq(&'"').is_some() => fields[last].push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(String::new()),
            _ => fields[last].push(char),
        }
    }
    fields
}

fn quote(value: &str) -> String {
    let is_plain =
        value.chars().count() <= UNQUOTED_LEN_MAX && value.chars().all(|char| char >= UNQUOTED_MIN);
    match is_plain {
        true => value.to_owned(),
        false => format!("\"{}\"", value.replace('"', "\"\"")),
    }
}

/// Writes the offsets of groups, with a line break after each.
pub(crate) fn write(
    resets: &[(String, BTreeMap<Partition, i64>)],
    has_single_group: bool,
) -> String {
    let mut text = String::new();
    for (group, offsets) in resets {
        for ((topic, index), offset) in offsets {
            if !has_single_group {
                let _ = write!(text, "{},", quote(group));
            }
            let _ = writeln!(text, "{},{index},{offset}", quote(topic));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_can_be_read_again() {
        let long = "a-topic-with-a-rather-long-name";
        let offsets = BTreeMap::from([((long.to_owned(), 0), 5), (("t".to_owned(), 1), 7)]);
        let resets = [("a \"b\", c".to_owned(), offsets)];
        let with_group = write(&resets, false);
        assert_eq!(
            with_group,
            format!("\"a \"\"b\"\", c\",\"{long}\",0,5\n\"a \"\"b\"\", c\",t,1,7\n")
        );
        let without_group = write(&resets, true);
        assert_eq!(without_group, format!("\"{long}\",0,5\nt,1,7\n"));
        let read = parse(&format!("{with_group}\n"), None).unwrap();
        assert_eq!(read, parse(&without_group, Some("a \"b\", c")).unwrap());
        assert_eq!(read[1].partition, ("t".to_owned(), 1));
        assert_eq!((read[1].offset, read[1].group.as_str()), (7, "a \"b\", c"));
    }

    #[test]
    fn lines_with_other_fields_are_refused() {
        assert!(parse("t,0,1", None).is_err());
        for line in ["t,0", "t,x,1", "g,t,0,1,2"] {
            assert!(parse(line, Some("g")).is_err(), "{line}");
        }
    }
}
