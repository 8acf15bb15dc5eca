//! Checks a request before it is decoded, and estimates the memory that it will need.
//!
//! A *layout* lists the field types of one version of a request (see `requests.txt`). In it, a
//! *name* is a string or id that identifies an *entry*, such as a topic or group. A handler may
//! copy a name for each array element that follows it. A request whose entries can each have a
//! large response may repeat the same entry only a few times.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::OnceLock;

use bytes::{BufMut, Bytes};

use super::table::{Layout, layouts_of};
use super::walk::{BadRequest, Checked, Scope, Visitor, walk};
use crate::text;
use barnabas_base::varint;

/// The keys of Kafka's APIs are below this number.
const KEYS: usize = 128;
/// The estimate for one array element already includes copies of names up to this length.
const USUAL_NAME_BYTES: usize = 64;
/// A string is copied for the handler, a record or an error message, the response and its frame.
const COPIES: usize = 4;
/// The decoder keeps unknown tagged fields in a B-tree, whose first node has this size.
const TAGGED_FIELD_BYTES: usize = 512;

/// The highest memory limit for a request that applies by default. If an operator raises the limit
/// to a multiple of this, a request may repeat an entry that many times as often.
pub const DEFAULT_BYTES_MAX: usize = 384 << 20;

/// What the check has found out about a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Estimate {
    /// The memory for its execution and its response, apart from its frame and from stored data.
    pub bytes: usize,
    /// Whether the request has a tagged field that its layout lists.
    pub has_known_tags: bool,
}

/// Guarantees that every length in `body` fits the bytes that follow it, and that the estimated
/// memory is at most `bytes_max`. Malformed UTF-8, which the decoder would refuse, is replaced in
/// `body` as Java would replace it.
pub fn check(key: i16, version: i16, body: &mut Bytes, bytes_max: usize) -> Checked<Estimate> {
    let layout = find(key, version).ok_or(BadRequest::Unknown)?;
    let costs = Costs {
        estimate: Estimate::default(),
        bytes_max,
        element_bytes: layout.element_bytes,
        is_utf8: true,
    };
    let costs = walk(layout, body, costs)?;
    costs.check_limit()?;
    if !costs.is_utf8 {
        *body = repair_strings(layout, body)?;
        return check(key, version, body, bytes_max);
    }
    // Skip the second pass for a request that is too small to have more than `most` elements.
    if let Some(most) = layout.repeats_max
        && costs.estimate.bytes > usize::from(most) * layout.element_bytes
    {
        walk(
            layout,
            body,
            Repeats {
                most: usize::from(most) * bytes_max.div_ceil(DEFAULT_BYTES_MAX),
                counts: HashMap::new(),
                has_counted_element: false,
            },
        )?;
    }
    Ok(costs.estimate)
}

/// The layout of one version of an API. The layouts of an API are parsed on first use.
fn find(key: i16, version: i16) -> Option<&'static Layout> {
    static LAYOUTS: [OnceLock<Vec<Layout>>; KEYS] = [const { OnceLock::new() }; KEYS];
    let all = LAYOUTS
        .get(usize::try_from(key).ok()?)?
        .get_or_init(|| layouts_of(key));
    all.get(usize::try_from(version.checked_sub(all.first()?.version)?).ok()?)
}

/// Adds up the memory that a request needs. As its [`Scope`], this visitor keeps the memory that
/// long names add to each element after them.
struct Costs {
    estimate: Estimate,
    bytes_max: usize,
    element_bytes: usize,
    is_utf8: bool,
}

impl Costs {
    fn add(&mut self, bytes: usize) {
        self.estimate.bytes = self.estimate.bytes.saturating_add(bytes);
    }

    fn check_limit(&self) -> Checked {
        if self.estimate.bytes > self.bytes_max {
            Err(BadRequest::TooCostly)
        } else {
            Ok(())
        }
    }
}

impl Visitor for Costs {
    #[inline]
    fn text(&mut self, text: &[u8], _: usize, _: usize) {
        self.add(COPIES * text.len());
        if !text.is_ascii() && str::from_utf8(text).is_err() {
            self.is_utf8 = false;
        }
    }

    fn name(&mut self, name: &[u8], scope: &mut Scope) {
        *scope += (COPIES * name.len().saturating_sub(USUAL_NAME_BYTES)) as u64;
    }

    fn elements(&mut self, count: usize, scope: Scope) -> Checked {
        let bytes = count as u64 * (self.element_bytes as u64 + scope);
        self.add(bytes.try_into().unwrap_or(usize::MAX));
        self.check_limit()
    }

    /// A waiting request keeps its frame beside the copy.
    fn bytes(&mut self, length: usize) {
        self.add(2 * length);
    }

    fn numbers(&mut self, bytes: usize) {
        self.add(2 * COPIES * bytes);
    }

    fn tagged_field(&mut self, is_known: bool) {
        if is_known {
            self.estimate.has_known_tags = true;
        } else {
            self.add(TAGGED_FIELD_BYTES)
        }
    }
}

/// Counts how often each innermost array element occurs. An element is identified by a hash of its
/// own names and those of the structs around it, which this visitor keeps as its `Scope`.
struct Repeats {
    /// How often one entry may occur.
    most: usize,
    counts: HashMap<Scope, usize>,
    /// Whether the current element has elements of its own, which count in its place.
    has_counted_element: bool,
}

impl Repeats {
    fn count(&mut self, entry: Scope) -> Checked {
        self.has_counted_element = true;
        let count = self.counts.entry(entry).or_default();
        *count += 1;
        if *count > self.most {
            Err(BadRequest::Repeats)
        } else {
            Ok(())
        }
    }
}

impl Visitor for Repeats {
    fn name(&mut self, name: &[u8], scope: &mut Scope) {
        self.has_counted_element = false;
        *scope = self.counts.hasher().hash_one((*scope, name));
    }

    fn end_of_element(&mut self, scope: Scope) -> Checked {
        if self.has_counted_element {
            Ok(())
        } else {
            self.count(scope)
        }
    }

    fn partitions(&mut self, indexes: &[[u8; 4]], scope: Scope) -> Checked {
        indexes
            .iter()
            .try_for_each(|it| self.count(scope ^ u64::from(u32::from_be_bytes(*it))))
    }
}

/// Copies the body with each malformed UTF-8 sequence replaced and the string lengths adjusted.
#[cold]
fn repair_strings(layout: &Layout, body: &[u8]) -> Checked<Bytes> {
    let repair = Repair {
        is_flexible: layout.is_flexible,
        uncopied: body,
        repaired: Ok(Vec::with_capacity(body.len())),
    };
    let repair = walk(layout, body, repair)?;
    let mut repaired = repair.repaired?;
    repaired.extend_from_slice(repair.uncopied);
    Ok(repaired.into())
}

struct Repair<'a> {
    is_flexible: bool,
    /// The rest of the body, which has not been copied to `repaired` yet.
    uncopied: &'a [u8],
    repaired: Checked<Vec<u8>>,
}

impl Visitor for Repair<'_> {
    fn text(&mut self, text: &[u8], start: usize, end: usize) {
        let (Cow::Owned(text), Ok(out)) = (text::decode_lossy(text), &mut self.repaired) else {
            return;
        };
        let Ok(length) = i16::try_from(text.len()) else {
            self.repaired = Err(BadRequest::LongString);
            return;
        };
        let left = self.uncopied.len();
        out.extend_from_slice(&self.uncopied[..left - start]);
        if self.is_flexible {
            varint::put_unsigned(out, u32::from(length.unsigned_abs()) + 1)
        } else {
            out.put_i16(length)
        }
        out.extend_from_slice(text.as_bytes());
        self.uncopied = &self.uncopied[left - end..];
    }
}

#[cfg(test)]
#[path = "check_test.rs"]
mod tests;
