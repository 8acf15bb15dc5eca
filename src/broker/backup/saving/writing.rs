//! Decides in which form the coordinator stores each *cut*, a snapshot of the cluster: whole, or as
//! its difference from a *base*, which is the content of an earlier cut.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::service::Backup;
use crate::archive::{Archive, BASE_COPIES, compress};
use crate::cut::{Cut, Pack, SavedMetadata};
use crate::difference::Difference;
use crate::fault::Fault;
use crate::key;
use barnabas_base::Uuid;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::random;

/// A cut with fewer logs, metadata records and shared packs than this is stored whole. It takes a
/// few kilobytes, so a base would save next to nothing.
const ITEMS_FOR_A_BASE: usize = 1000;

/// What a coordinator keeps from one cut to the next, so that it need not produce it again.
#[derive(Default)]
pub(super) struct CutWriter {
    base: Option<Base>,
    metadata: Option<(Arc<MetadataImage>, SavedMetadata)>,
}

struct Base {
    pack: Pack,
    cut: Cut,
    /// Its encoded content, until that is known to be in the store.
    unwritten: Option<Vec<u8>>,
    /// The size of all differences from it. They grow with each change, and a new base pays once
    /// they have taken as much space as it does.
    spent_bytes: i64,
}

impl Backup {
    /// Whether the next coordinator can read a difference. That can be any broker, and version 0.6.0
    /// cannot. A single node that stops may be about to be downgraded to it.
    pub(super) fn allows_difference(&self) -> bool {
        let image = self.tiered.metadata().image;
        let brokers = image.brokers.sorted();
        brokers.iter().all(|it| it.reads_backup_differences()) && !*self.is_stopping.borrow()
    }
}

impl CutWriter {
    /// The metadata of an image as a cut stores it. It is encoded only if it has changed.
    pub(super) fn metadata_of(&mut self, image: &Arc<MetadataImage>) -> &SavedMetadata {
        self.metadata
            .take_if(|(known, _)| !Arc::ptr_eq(known, image) && known != image);
        let encode = || (image.clone(), SavedMetadata::of(image));
        &self.metadata.get_or_insert_with(encode).1
    }

    /// Sets `cut.base`. This happens once for a cut, so that each attempt to write it names the same
    /// packs. `lost` are the packs that the store no longer has.
    pub(super) async fn choose_base(
        &mut self,
        cut: &mut Cut,
        allows_difference: bool,
        lost: &BTreeSet<Uuid>,
    ) -> Result<(), Fault> {
        cut.base = Pack::default();
        let items = cut.logs.len() + cut.metadata.len() + cut.shared.len();
        if !allows_difference || items < ITEMS_FOR_A_BASE {
            self.base = None;
            return Ok(());
        }
        self.base
            .take_if(|it| it.spent_bytes > it.pack.bytes || lost.contains(&it.pack.id));
        cut.base = match &self.base {
            Some(base) => base.pack,
            None => self.base.insert(Base::of(cut).await?).pack,
        };
        Ok(())
    }

    /// Writes the cut for which the base was last chosen, after that base.
    pub(super) async fn write(&mut self, archive: &Archive, cut: &Cut) -> Result<(), Fault> {
        let Some(base) = &mut self.base else {
            return archive.write_cut(cut).await;
        };
        if let Some(content) = &base.unwritten {
            for key in base.pack.keys() {
                archive.write(key, content.clone(), None).await?;
            }
            base.unwritten = None;
        }
        let difference = Difference::between(&base.cut, cut);
        base.spent_bytes += archive.write_difference(&difference).await?;
        Ok(())
    }
}

impl Base {
    async fn of(cut: &Cut) -> Result<Self, Fault> {
        let content = compress(cut).await?;
        let object_bytes = ((content.len() + key::OVERHEAD) as u64).cast_signed();
        Ok(Self {
            pack: Pack {
                cut: cut.id,
                id: random::random_uuid(),
                objects: BASE_COPIES,
                bytes: object_bytes * i64::from(BASE_COPIES),
            },
            cut: cut.clone(),
            unwritten: Some(content),
            spent_bytes: 0,
        })
    }
}
