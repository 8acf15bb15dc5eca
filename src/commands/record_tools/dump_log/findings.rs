//! The inconsistencies in the files, which are printed on standard error after the last file.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use barnabas_os::disk::Disk;

/// The number of findings that are kept; further ones are counted. A compacted segment can have a
/// gap before each of its records.
pub(super) const KEPT_MAX: usize = 500_000;

/// The kinds of findings in the order of the output. Each finding has two numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The offset of an index entry, and the last offset of the batch at its position.
    OffsetMismatch,
    /// The timestamp of an index entry, and the largest one in its batch.
    TimestampMismatch,
    /// The timestamp of an index entry, and that of the entry before.
    TimestampOutOfOrder,
    /// The offset of a time index entry that is not the last offset of any batch, and the last
    /// offset of the first batch that ends after it, or -1.
    OffsetNotFound,
    /// The offsets of two neighbouring records.
    Gap,
}

/// The findings of all files.
#[derive(Debug, Default)]
pub(super) struct Findings {
    by_kind: BTreeMap<Kind, Vec<FileFindings>>,
    kept: usize,
}

#[derive(Debug)]
struct FileFindings {
    path: PathBuf,
    pairs: Vec<(i64, i64)>,
    /// The number of findings that were only counted, because `KEPT_MAX` was reached.
    omitted: u64,
}

impl Findings {
    pub(super) fn add(&mut self, kind: Kind, path: &Path, pair: (i64, i64)) {
        let files = self.by_kind.entry(kind).or_default();
        if files.last().is_none_or(|last| last.path != path) {
            files.push(FileFindings {
                path: path.to_owned(),
                pairs: Vec::new(),
                omitted: 0,
            });
        }
        let file = files.last_mut().expect("the file was added");
        if self.kept < KEPT_MAX {
            self.kept += 1;
            file.pairs.push(pair);
        } else {
            file.omitted += 1;
        }
    }

    pub(super) fn print(self, out: &mut dyn Write) -> io::Result<()> {
        for (kind, files) in self.by_kind {
            for mut file in files {
                writeln!(out, "{}", kind.heading(&Disk.absolute(&file.path)))?;
                // Kafka prints these two kinds from the end of the file.
                if matches!(kind, Kind::OffsetMismatch | Kind::Gap) {
                    file.pairs.reverse();
                }
                for pair in file.pairs {
                    writeln!(out, "{}", kind.line(pair))?;
                }
                if file.omitted > 0 {
                    writeln!(out, "  {} more are not listed", file.omitted)?;
                }
            }
        }
        out.flush()
    }
}

impl Kind {
    fn heading(self, path: &Path) -> String {
        let path = path.display();
        match self {
            Self::OffsetMismatch => format!("Mismatches in :{path}"),
            Self::TimestampMismatch => format!("Found timestamp mismatch in :{path}"),
            Self::TimestampOutOfOrder => format!("Found out of order timestamp in :{path}"),
            Self::OffsetNotFound => {
                "The following indexed offsets are not found in the log.".to_owned()
            }
            Self::Gap => format!("Non-consecutive offsets in {path}"),
        }
    }

    fn line(self, (first, second): (i64, i64)) -> String {
        match self {
            Self::OffsetMismatch => format!("  Index offset: {first}, log offset: {second}"),
            Self::TimestampMismatch => {
                format!("  Index timestamp: {first}, log timestamp: {second}")
            }
            Self::TimestampOutOfOrder => {
                format!("  Index timestamp: {first}, Previously indexed timestamp: {second}")
            }
            Self::OffsetNotFound => format!("Indexed offset: {first}, found log offset: {second}"),
            Self::Gap => format!("  {first} is followed by {second}"),
        }
    }
}
