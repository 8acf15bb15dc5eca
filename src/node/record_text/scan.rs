//! Decodes and filters the records that one fetch has returned for a partition.

use std::ops::Range;
use std::time::Instant;

use crate::decoder::{Decoder, Meaning};
use crate::filter::Filter;
use barnabas_client::consumer::RecordView;
use barnabas_client::consumer::search::{Fetched, Searched, Step, search};
use barnabas_os::clock;
use barnabas_schemas::framing::SchemaId;

/// Takes a matching record, and returns whether it wants more.
type Found<'a> = &'a mut dyn FnMut(&RecordView<'_>, &[Meaning; 2]) -> bool;

pub struct Scan<'a> {
    decoder: &'a Decoder,
    filter: &'a Filter,
    deadline: Instant,
    /// The timestamps of the first and the last record that it has met.
    pub times: Option<[i64; 2]>,
    /// Why a record that might match could not be read.
    pub unreadable: Option<String>,
    /// The schemas that must be loaded before the scan can continue.
    pub missing: Option<Vec<SchemaId>>,
}

impl<'a> Scan<'a> {
    pub fn new(decoder: &'a Decoder, filter: &'a Filter, deadline: Instant) -> Self {
        Self {
            decoder,
            filter,
            deadline,
            times: None,
            unreadable: None,
            missing: None,
        }
    }

    /// Moves the start of `offsets` on by at least one record, unless a schema is missing for that.
    pub fn run(
        &mut self,
        fetched: &Fetched,
        offsets: &mut Range<i64>,
        searched: &mut Searched,
        found: Found<'_>,
    ) {
        search(fetched, offsets, searched, &mut |record| {
            self.visit(record, found)
        });
    }

    /// Filters and decodes one record, and passes it to `found` if it matches.
    fn visit(&mut self, record: &RecordView<'_>, found: Found<'_>) -> Step {
        let is_first = self.times.is_none();
        self.times.get_or_insert([record.timestamp; 2])[1] = record.timestamp;
        if !self.filter.admits(record) {
            return Step::Continue;
        }
        let meanings = match self.decoder.decode(record) {
            Ok(meanings) => meanings,
            Err(ids) => {
                // After the deadline, schemas are requested only for the first record, so that each
                // scan makes progress.
                self.missing = (is_first || clock::now() < self.deadline).then_some(ids);
                return Step::Repeat;
            }
        };
        match self.filter.matches(record, &meanings) {
            Ok(true) if !found(record, &meanings) => return Step::Stop,
            Ok(_) => {}
            Err(why) => self.unreadable = Some(why),
        }
        // A plain record takes less time than a look at the clock.
        let is_plain =
            matches!(meanings, [Meaning::Stored, Meaning::Stored]) && self.filter.field.is_none();
        if is_plain || clock::now() < self.deadline {
            Step::Continue
        } else {
            Step::Stop
        }
    }
}
