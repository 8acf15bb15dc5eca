//! Shows a simulation the metadata that its nodes apply, at the moment when they apply it.

use std::cell::RefCell;

use crate::metadata::image::MetadataImage;
use crate::protocol::records::batch::Batch;

type Inspector = Box<dyn Fn(&AppliedMetadata<'_>)>;

thread_local! {
    static INSPECTOR: RefCell<Option<Inspector>> = const { RefCell::new(None) };
}

/// A batch or a snapshot that a node takes for committed.
pub(crate) struct AppliedMetadata<'a> {
    /// The batch; `None` for a snapshot.
    pub(crate) batch: Option<&'a Batch<'a>>,
    /// The resulting image.
    pub(crate) image: &'a MetadataImage,
    pub(crate) end_offset: i64,
}

/// Calls `inspector` for everything that nodes apply on this thread from now on.
pub(crate) fn inspect(inspector: impl Fn(&AppliedMetadata<'_>) + 'static) {
    INSPECTOR.set(Some(Box::new(inspector)));
}

pub(super) fn report(batch: Option<&Batch<'_>>, image: &MetadataImage, end_offset: i64) {
    INSPECTOR.with_borrow(|inspector| {
        if let Some(inspector) = inspector {
            inspector(&AppliedMetadata {
                batch,
                image,
                end_offset,
            });
        }
    });
}
