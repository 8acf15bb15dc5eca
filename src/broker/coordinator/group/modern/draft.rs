//! A group while a request changes it. Each step of the request sees the records of the earlier
//! steps.

use std::borrow::Cow;

use crate::group::records::GroupRecord;

/// A group whose durable state is derived from records.
pub(crate) trait Replay: Clone {
    /// Applies a record of this group.
    fn replay(&mut self, record: &GroupRecord);
}

/// A group with changes that are not committed yet, and the records of these changes.
pub(crate) struct Draft<'a, G: Replay> {
    pub(crate) group: Cow<'a, G>,
    /// The group before all changes, unless it is new.
    pub(crate) original: Option<&'a G>,
    pub(crate) records: Vec<GroupRecord>,
    /// Whether the group is new or was converted from another type.
    pub(crate) is_new: bool,
}

impl<'a, G: Replay> Draft<'a, G> {
    /// Opens an existing group, which is copied at the first change.
    pub(crate) fn of(group: &'a G) -> Self {
        Self {
            group: Cow::Borrowed(group),
            original: Some(group),
            records: Vec::new(),
            is_new: false,
        }
    }

    /// Opens a new group. `records` are written before those of the group.
    pub(crate) fn of_new(group: G, records: Vec<GroupRecord>) -> Self {
        Self {
            group: Cow::Owned(group),
            original: None,
            records,
            is_new: true,
        }
    }

    /// Adds a record and applies it to the group.
    pub(crate) fn write(&mut self, record: GroupRecord) {
        self.group.to_mut().replay(&record);
        self.records.push(record);
    }
}
