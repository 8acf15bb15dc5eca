//! New offsets of groups as comma-separated values, for `--export` and `--from-file`: lines of topic,
//! partition and offset, with the group before them unless the command line has a single one.
//! `--from-file` also reads the output of `--describe`.
//!
//! Such a file is called a plan, and the names in its header row are called titles. No row with an
//! offset is dropped silently: it takes effect, or a warning or an error names its line.
//!
//! Errors are "plain" (`outcome::is_plain`) when the tool runs under its short name, as
//! `barnabas NAME`. Under the name of Kafka's script, they are reported as that script does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use super::describe::MISSING;
use super::partitions::partitions_of;
use super::printed::{self, AlignedTable};
use crate::admin::exception;
use crate::csv::{self, Mistake, Row};
use crate::json_output;
use crate::lists::{join, plural};
use barnabas_admin::groups::GroupFilter;
use barnabas_admin::{Admin, Partition};
use barnabas_base::logging::warn;
use barnabas_config::encoding;
use barnabas_os::disk::Disk;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::outcome;

const LOGGER: &str = "barnabas::tools::consumer_groups::plan";

/// Kafka's tool quotes longer values, and those with a character below `UNQUOTED_MIN`.
const UNQUOTED_LEN_MAX: usize = 24;
const UNQUOTED_MIN: char = '-';

/// The accepted titles of the group, topic, partition and offset columns, normalized by `letters`.
const TITLES: [&[&str]; 4] = [
    &[
        "group",
        "groupid",
        "groupname",
        "consumergroup",
        "consumergroupid",
    ],
    &["topic", "topicname"],
    &["partition", "partitionid"],
    &["offset", "newoffset"],
];

/// The titles of the offset in a table of `--describe`. They apply if there is no new offset.
const DESCRIBED_TITLES: &[&str] = &["currentoffset", "startoffset"];

/// The other titles in the tables of `--describe`. These columns are ignored without a warning.
const INFORMATIVE_TITLES: &[&str] = &[
    "leaderepoch",
    "logendoffset",
    "lag",
    "offsetlag",
    "consumerid",
    "host",
    "clientid",
];

/// The error for a column of groups with an unknown title. Ignoring that column would apply the
/// rows of other groups to the selected group.
const UNTITLED_GROUP: &str = "the column of the groups needs the title \"group\"";

/// The rows of a file.
#[derive(Debug)]
pub(crate) struct Plan {
    file: String,
    rows: Vec<PlannedOffset>,
}

/// One row of a plan: the new offset of a group in a partition.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PlannedOffset {
    pub(super) line: usize,
    pub(super) group: String,
    pub(super) partition: Partition,
    pub(super) offset: i64,
    /// Whether the row comes from `--describe`.
    pub(super) is_described: bool,
    pub(super) unused: Vec<UnusedCell>,
}

/// A value in a column with an unknown title.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnusedCell {
    title: String,
    value: String,
    /// Whether the file has no group column, so that this cell might name the group.
    may_be_group: bool,
}

impl Plan {
    /// Reads a file. Rows without a group belong to `single_group`.
    pub(super) fn read(file: &str, single_group: Option<&str>) -> Result<Self, Exception> {
        let unreadable = |message: String| {
            Exception::new("java.io.IOException", message).wrap("java.lang.RuntimeException")
        };
        let bytes = Disk.read(Path::new(file));
        let bytes = bytes.map_err(|why| {
            unreadable(format!("Unable to read file {file}"))
                .with_plain_message(format_args!("cannot read {file}: {why}"))
        })?;
        let rows = parse(&encoding::decode(&bytes).text, single_group)
            .map_err(|it| unreadable(format!("{file}, line {}: {}", it.line, it.cause)))?;
        // In the protocol, -1 means "no offset", but Kafka's script would rewind the group to the
        // start of the log. Under the tool's short name, such a row is rejected.
        if outcome::is_plain()
            && let Some(PlannedOffset { line, offset, .. }) = rows.iter().find(|row| row.offset < 0)
        {
            return Err(unreadable(format!(
                "{file}, line {line}: the offset {offset} is negative. No offset was changed."
            )));
        }
        let file = file.to_owned();
        Ok(Self { file, rows })
    }

    /// The offsets of a group. The last row of a partition counts, as in Kafka.
    pub(super) fn offsets_of(&self, group: &str) -> BTreeMap<Partition, i64> {
        let rows = self.rows.iter().filter(|row| row.group == group);
        let mut offsets = BTreeMap::new();
        offsets.extend(rows.map(|row| (row.partition.clone(), row.offset)));
        offsets
    }

    /// The groups of the rows that come from `--describe`. They may no longer exist in the cluster.
    pub(super) fn described_groups(&self) -> impl Iterator<Item = &String> {
        let rows = self.rows.iter().filter(|row| row.is_described);
        rows.map(|row| &row.group)
    }

    /// Warns about rows that have no effect on the selected groups. Returns an error if a partition
    /// does not exist, so that the file is never applied only in part.
    pub(super) async fn check(
        &self,
        admin: &mut Admin,
        groups: &[String],
    ) -> Result<(), Exception> {
        self.check_unused_columns(admin).await?;
        let rows = self.rows.iter();
        let (used, others): (Vec<_>, Vec<_>) = rows.partition(|row| groups.contains(&row.group));
        self.warn_of_other_groups(&others);
        self.warn_of_duplicates(&used);
        let topics: BTreeSet<&str> = used.iter().map(|row| &*row.partition.0).collect();
        let found = partitions_of(admin, &Vec::from_iter(topics)).await?;
        let found: BTreeMap<_, _> = found.into_iter().collect();
        let mistakes = used.iter().filter_map(|row| {
            let (topic, index) = &row.partition;
            let cause = match &found[topic.as_str()] {
                Ok(partitions) if partitions.contains(&row.partition) => return None,
                Ok(_) => format!("topic {topic} has no partition {index}"),
                Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                    format!("topic {topic} does not exist")
                }
                Err(error) => format!("topic {topic}: {}", error.message().trim_end_matches('.')),
            };
            Some(format!("line {}: {cause}", row.line))
        });
        let mistakes = join(mistakes, "; ");
        if mistakes.is_empty() {
            return Ok(());
        }
        let message = format!("{}, {mistakes}. No offset was changed.", self.file);
        Err(exception(Refusal::new(
            ErrorCode::UnknownTopicOrPartition,
            message,
        )))
    }

    /// Warns about each column with an unknown title. Fails if the file has no group column and
    /// such a column contains the id of an existing group.
    async fn check_unused_columns(&self, admin: &mut Admin) -> Result<(), Exception> {
        let file = &self.file;
        let cells = self.rows.iter().flat_map(|row| &row.unused);
        let candidates = Vec::from_iter(cells.clone().filter(|it| it.may_be_group));
        if !candidates.is_empty() {
            let all = GroupFilter {
                states: &[],
                types: &[],
            };
            let groups = admin.list_groups(all).await?;
            let ids = BTreeSet::from_iter(groups.iter().map(|it| &it.id));
            if let Some(UnusedCell { title, value, .. }) =
                candidates.iter().find(|it| ids.contains(&it.value))
            {
                return Err(Exception::illegal_argument(format!(
                    "{file}: the column {title:?} names the group '{value}'; {UNTITLED_GROUP}"
                )));
            }
        }
        for title in BTreeSet::from_iter(cells.map(|it| &it.title)) {
            warn!("{file}: the column {title:?} is not used");
        }
        Ok(())
    }

    fn warn_of_other_groups(&self, rows: &[&PlannedOffset]) {
        let mut lines: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for row in rows {
            lines.entry(&row.group).or_default().push(row.line);
        }
        for (group, lines) in lines {
            let why = format!("the group '{group}' is not among the selected groups");
            self.warn_of_unused(&lines, &why);
        }
    }

    fn warn_of_duplicates(&self, rows: &[&PlannedOffset]) {
        let mut latest = BTreeMap::new();
        for row in rows {
            if let Some(earlier) = latest.insert((&row.group, &row.partition), row.line) {
                let line = row.line;
                let (topic, index) = &row.partition;
                let why = format!("line {line} has the same group and {topic}-{index}");
                self.warn_of_unused(&[earlier], &why);
            }
        }
    }

    fn warn_of_unused(&self, lines: &[usize], why: &str) {
        let file = &self.file;
        let ending = plural(lines.len());
        let lines = join(lines, ", ");
        warn!("{file}, line{ending} {lines}: not used, because {why}");
        json_output::note_failure();
    }
}

/// Parses a plan in any supported format: JSON, CSV with or without a header, or an aligned table.
fn parse(text: &str, single_group: Option<&str>) -> Result<Vec<PlannedOffset>, Mistake> {
    if printed::is_json(text) {
        return printed::read_json(text);
    }
    csv::parse(text, |rows| {
        let mut planned = Vec::new();
        let mut header = None;
        let mut aligned = None;
        let mut titles = Vec::new();
        for mut row in rows.into_iter().filter(|it| !printed::is_remark(&it.cells)) {
            let line = row.line;
            let mistake = |cause| Mistake { line, cause };
            aligned = AlignedTable::of_header(&row.cells).or(aligned);
            if let Some(table) = &aligned {
                row.cells = table.values(&row.cells).map_err(mistake)?;
            }
            // Concatenated files have several headers, each of which applies to the rows after it.
            match Columns::of_header(&row.cells) {
                Some(columns) => {
                    header = Some(columns.map_err(mistake)?);
                    titles = row.cells;
                }
                None => {
                    let parsed = parse_row(&row, header, &titles, single_group);
                    planned.extend(parsed.map_err(mistake)?);
                }
            }
        }
        Ok(planned)
    })
}

/// The positions of the cells in a row.
#[derive(Clone, Copy)]
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    count: usize,
    is_described: bool,
}

impl Columns {
    /// Reads the positions from a header row. Returns `None` if the row is not a header, and an
    /// error if it is an ambiguous or incomplete one. Additional columns, such as comments, are
    /// allowed.
    fn of_header(cells: &[String]) -> Option<Result<Self, String>> {
        let cells = Vec::from_iter(cells.iter().map(|it| letters(it)));
        let find = |titles: &[&str]| {
            let found = cells.iter().enumerate();
            Vec::from_iter(found.filter_map(|(at, it)| titles.contains(&it.as_str()).then_some(at)))
        };
        let [group, topic, partition, mut offset] = TITLES.map(find);
        let is_described = offset.is_empty();
        if is_described {
            offset = find(DESCRIBED_TITLES);
        }
        match (&group[..], &topic[..], &partition[..], &offset[..]) {
            ([], [_], [_], [_]) if cells.iter().any(|it| it.contains("group")) => {
                Some(Err(UNTITLED_GROUP.to_owned()))
            }
            ([] | [_], &[topic], &[partition], &[offset]) => Some(Ok(Self {
                group: group.first().copied(),
                topic,
                partition,
                offset,
                count: cells.len(),
                is_described,
            })),
            (_, [_, ..], [_, ..], [_, ..]) => Some(Err(
                "the header has two columns for the group, topic, partition or offset".to_owned(),
            )),
            (_, [_], [_], []) if !cells.iter().any(|it| it.parse::<i64>().is_ok()) => Some(Err(
                "the header has no column offset, new-offset or current-offset".to_owned(),
            )),
            _ => None,
        }
    }

    /// The positions in a file without a header, as `--export` writes it: an optional group, then
    /// the topic, the partition and the offset.
    fn of_count(count: usize) -> Option<Self> {
        matches!(count, 3 | 4).then(|| Self {
            group: (count == 4).then_some(0),
            topic: count - 3,
            partition: count - 2,
            offset: count - 1,
            count,
            is_described: false,
        })
    }
}

/// Normalizes a title for comparison: lower case, without spaces, dashes, underscores and dots.
fn letters(title: &str) -> String {
    title.to_lowercase().replace([' ', '-', '_', '.'], "")
}

fn is_known_title(title: &str) -> bool {
    let title = letters(title);
    let mut lists = TITLES
        .into_iter()
        .chain([DESCRIBED_TITLES, INFORMATIVE_TITLES]);
    lists.any(|it| it.contains(&title.as_str()))
}

/// Parses a data row. `header` and `titles` come from the preceding header row, if any. Returns
/// `None` for a row of `--describe` in which the group had no offset.
fn parse_row(
    Row { line, cells }: &Row,
    header: Option<Columns>,
    titles: &[String],
    single_group: Option<&str>,
) -> Result<Option<PlannedOffset>, String> {
    let count = cells.len();
    let columns = header.or_else(|| Columns::of_count(count));
    let Some(columns) = columns.filter(|it| count <= it.count) else {
        let expected = match (header, single_group) {
            (Some(header), _) => format!("the {} of the header", header.count),
            (None, Some(_)) => "topic,partition,offset".to_owned(),
            (None, None) => "group,topic,partition,offset".to_owned(),
        };
        return Err(format!("the fields are {cells:?}, and not {expected}"));
    };
    let cell = |at: usize, name: &str| {
        let cell = cells.get(at).filter(|it| !it.is_empty());
        cell.map(String::as_str)
            .ok_or_else(|| format!("the {name} is missing"))
    };
    let offset = cell(columns.offset, "offset")?;
    if columns.is_described && offset == MISSING {
        return Ok(None);
    }
    // The selected group's id in an extra column suggests an unrecognized group column.
    let is_group = |(at, cell): (usize, &String)| {
        ![columns.topic, columns.partition, columns.offset].contains(&at)
            && single_group == Some(cell)
    };
    if columns.group.is_none() && cells.iter().enumerate().any(is_group) {
        return Err(UNTITLED_GROUP.to_owned());
    }
    let group = match columns.group {
        Some(at) => cell(at, "group")?,
        None => single_group.ok_or_else(|| {
            format!("the fields are {cells:?}; without a single --group, each row needs a group")
        })?,
    };
    let topic = cell(columns.topic, "topic")?.to_owned();
    let unused = titles
        .iter()
        .zip(cells)
        .filter(|(title, value)| !value.is_empty() && !is_known_title(title))
        .map(|(title, value)| UnusedCell {
            title: title.clone(),
            value: value.clone(),
            may_be_group: columns.group.is_none(),
        });
    Ok(Some(PlannedOffset {
        line: *line,
        group: group.to_owned(),
        partition: (
            topic,
            number("partition", cell(columns.partition, "partition")?)?,
        ),
        offset: number("offset", offset)?,
        is_described: columns.is_described,
        unused: unused.collect(),
    }))
}

/// Parses a whole number. Spreadsheet forms are rejected: the meaning of `1.000` depends on the
/// locale, and `1.2E+11` has lost digits.
pub(super) fn number<N: std::str::FromStr>(name: &str, cell: &str) -> Result<N, String> {
    let parsed = cell.trim().parse();
    parsed.map_err(|_| format!("the {name} {cell:?} is not a whole number in plain digits"))
}

fn quote(value: &str) -> String {
    let is_plain =
        value.chars().count() <= UNQUOTED_LEN_MAX && value.chars().all(|char| char >= UNQUOTED_MIN);
    if is_plain {
        value.to_owned()
    } else {
        format!("\"{}\"", value.replace('"', "\"\""))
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
    fn a_header_gives_the_order_of_the_columns() {
        let read = parse(
            "Note;New offset;Topic;Partition\na,b,c,d,e,f,g;7;t;1",
            Some("g"),
        );
        let mut read = read.unwrap();
        assert_eq!(read[0].unused.remove(0).title, "Note");
        assert_eq!(read, parse("\ng,t,1,7", None).unwrap());
    }

    #[test]
    fn a_header_that_leaves_doubt_is_refused() {
        for (text, cause) in [
            ("Gruppe,topic,partition,offset\nh,t,0,1\ng,t,1,1", "title"),
            ("Reading group,topic,partition,offset\nh,t,0,1", "title"),
            ("topic,partition,offset,new-offset\nt,0,1,2", "two columns"),
        ] {
            let mistake = parse(text, Some("g")).unwrap_err();
            assert!(mistake.cause.contains(cause), "{mistake:?}");
        }
    }

    const DESCRIBED: &str = "
Consumer group 'night shift' has no active members.

GROUP           TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  CONSUMER-ID  HOST  CLIENT-ID
night shift     t      0          5               9               4    -            -     -

GROUP           TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  CONSUMER-ID  HOST  CLIENT-ID
a,b             t      0          -               9               -    x,y z-1      /h    x,y z
a,b             t      1          7               9               2    -1           /h
";

    fn rows(text: &str) -> Vec<String> {
        let rows = parse(text, None).unwrap().into_iter();
        let text = |it: PlannedOffset| {
            let (topic, index) = it.partition;
            format!("{}: {}/{topic}/{index}/{}", it.line, it.group, it.offset)
        };
        rows.map(text).collect()
    }

    #[test]
    fn a_description_is_read_as_printed_and_as_spreadsheets_save_it() {
        let expected = ["5: night shift/t/0/5", "9: a,b/t/1/7"];
        let quoted = |line: &str| format!("\"{line}\"\r\n");
        let in_columns = |line: &str| {
            let cells = line.split("  ").map(str::trim).filter(|it| !it.is_empty());
            Vec::from_iter(cells).join(";") + "\n"
        };
        for text in [
            DESCRIBED.to_owned(),
            DESCRIBED.lines().map(quoted).collect(),
            DESCRIBED.lines().map(in_columns).collect(),
            DESCRIBED.replace(' ', ";"),
        ] {
            assert_eq!(rows(&text), expected, "{text}");
        }
    }

    #[test]
    fn a_description_that_is_cut_off_is_refused() {
        let (beginning, _) = DESCRIBED.rsplit_once('7').unwrap();
        assert_eq!(parse(&format!("{beginning}7"), None).unwrap_err().line, 9);
    }

    #[test]
    fn a_new_offset_beside_a_described_one_wins() {
        let text = "GROUP,TOPIC,PARTITION,CURRENT-OFFSET,NEW-OFFSET\ng,t,0,-,3";
        assert_eq!(rows(text), ["2: g/t/0/3"]);
    }

    #[test]
    fn documents_are_read_one_after_the_other() {
        let text = r#"{"groups": [{"name": "g", "offsets": [
            {"topic": "t", "partition": 0, "current_offset": null},
            {"topic": "t", "partition": 1, "current_offset": 9007199254740993}]}]}
            {"offsets": [{"group": "h", "topic": "t", "partition": 0, "new_offset": 2}]}"#;
        assert_eq!(rows(text), ["3: g/t/1/9007199254740993", "4: h/t/0/2"]);
        for (wrong, line, cause) in [
            (text.replace("9007199254740993", "1.5"), 3, "whole number"),
            (text.replace("current_offset", "lag"), 2, "is missing"),
            (text.replace("offsets", "members"), 1, "--members"),
            (text.replace("2}]}", "2"), 4, "not valid"),
        ] {
            let mistake = parse(&wrong, None).unwrap_err();
            assert!(
                mistake.line == line && mistake.cause.contains(cause),
                "{mistake:?}"
            );
        }
    }

    #[test]
    fn rows_of_kafka_are_not_taken_for_a_document_or_a_header() {
        let text = "{g},t,0,1\ntopic,partition,0,2";
        assert_eq!(rows(text), ["1: {g}/t/0/1", "2: topic/partition/0/2"]);
    }

    #[test]
    fn lines_with_other_fields_are_refused() {
        assert!(parse("t,0,1", None).is_err());
        for line in ["t,0", "t,x,1", "g,t,0,1,2", "t,0,1.000", ",0,1"] {
            let mistake = parse(&format!("t,0,1\n\n{line}"), Some("g")).unwrap_err();
            assert_eq!(mistake.line, 3, "{line}");
        }
    }
}
