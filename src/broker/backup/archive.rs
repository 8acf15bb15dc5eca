//! Reads and writes the objects of the backup. A cut is compressed with zstd; an object of a pack
//! is a sequence of slices.
//!
//! A *cut* is a consistent snapshot of the cluster, which names the *packs* that hold its record
//! batches. A *shared* pack has the newest batches, or *tails*, of many partitions, and an *own*
//! pack has batches of only one.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use crate::catalog::{CUTS, Catalog, CutName};
use crate::cut::{self, Cut, Pack};
use crate::difference::Difference;
use crate::fault::{Fault, blocking};
use crate::key::Key;
use barnabas_base::Uuid;
use barnabas_os::clock;
use barnabas_protocol::codec::Field;
use barnabas_protocol::records::compress::{Codec, Compression, decompress};
use barnabas_tiered_storage::fault::Fault as StoreFault;
use barnabas_tiered_storage::objects::Objects;
use barnabas_tiered_storage::store::{Pace, StoreError};

/// An object holds at least one batch, whatever its size.
const OBJECT_BYTES_MAX: u64 = i32::MAX as u64;
/// Begins a cut that is stored as a difference. It is no zstd frame, so a release that knows only
/// whole cuts refuses the object, and does not take it for a cut with few logs.
const DIFFERENCE_PREFIX: &[u8] = b"difference\n";
/// The objects in the pack of a base, each of which has all of it. Hours of cuts can depend on one
/// base, and a single lost object must not take them all.
pub(crate) const BASE_COPIES: i32 = 2;

/// The backup in a store.
#[derive(Clone)]
pub struct Archive {
    pub objects: Objects,
    pub key: Arc<Key>,
}

impl Archive {
    /// Lists the whole store. A listing is not atomic, and could contain a new cut but miss its
    /// packs. The cuts are therefore listed first: their packs exist before the second listing
    /// begins.
    pub async fn list_all(&self) -> Result<Catalog, Fault> {
        let cuts = self.list(CUTS).await?.cuts;
        Ok(Catalog {
            cuts,
            ..self.list("").await?
        })
    }

    pub async fn last_cut(&self) -> Result<Option<CutName>, Fault> {
        Ok(self.list(CUTS).await?.cuts.pop())
    }

    /// Whether a store contains a backup, under whichever key.
    pub async fn has_cuts(objects: &Objects) -> Result<bool, Fault> {
        Ok(!Self::list_in(objects, CUTS).await?.cuts.is_empty())
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Catalog, Fault> {
        Self::list_in(&self.objects, folder).await
    }

    /// Lists a folder. There is no overall timeout, because a large bucket takes many requests,
    /// each of which has its own.
    async fn list_in(objects: &Objects, folder: &str) -> Result<Catalog, Fault> {
        let source = match objects.0.list(folder).await {
            Ok(listed) => return Ok(Catalog::new(clock::wall_ms(), listed)),
            // A gateway without its backend responds so to everything. That proves no loss.
            Err(StoreError::Missing) => {
                StoreError::Failed("the server has responded with an error 404".to_owned())
            }
            Err(source) => source,
        };
        let key = format!("{folder}/");
        Err(StoreFault::Store { key, source }.into())
    }

    pub async fn read_cut(&self, name: CutName) -> Result<Cut, Fault> {
        let object = self.read(name.to_string()).await?;
        let Some(content) = object.strip_prefix(DIFFERENCE_PREFIX) else {
            return expand(name.to_string(), object).await;
        };
        let difference: Difference = expand(name.to_string(), object.slice_ref(content)).await?;
        let base = self.read_base(difference.rest.base).await?;
        let cut = difference.apply_to(&base);
        cut.ok_or_else(|| Fault::Damaged(name.to_string()))
    }

    /// Reads the first intact copy of a base.
    async fn read_base(&self, base: Pack) -> Result<Cut, Fault> {
        let mut fault = Fault::Malformed;
        for key in base.keys() {
            match self.read(key.clone()).await {
                Err(loss) if loss.is_loss() => fault = loss,
                object => return expand(key, object?).await,
            }
        }
        Err(fault)
    }

    /// The newest cut that is not damaged.
    pub(crate) async fn read_newest(&self, catalog: &Catalog) -> Result<Option<Cut>, Fault> {
        let mut result = Ok(None);
        for name in catalog.cuts.iter().rev() {
            result = self.read_cut(*name).await.map(Some);
            if !result.as_ref().is_err_and(Fault::is_loss) {
                break;
            }
        }
        result
    }

    /// Writes a cut whole.
    pub(crate) async fn write_cut(&self, cut: &Cut) -> Result<(), Fault> {
        self.write(cut.name().to_string(), compress(cut).await?, None)
            .await
    }

    /// Writes a cut as its difference from a base, and returns the size of that.
    pub(crate) async fn write_difference(&self, difference: &Difference) -> Result<i64, Fault> {
        let content = [DIFFERENCE_PREFIX, &compress(difference).await?].concat();
        let bytes = (content.len() as u64).cast_signed();
        self.write(difference.rest.name().to_string(), content, None)
            .await?;
        Ok(bytes)
    }

    /// Downloads an object and decrypts it.
    pub(crate) async fn read(&self, name: String) -> Result<Bytes, Fault> {
        let object = match self.objects.get(&name, 0..OBJECT_BYTES_MAX).await {
            Err(fault) if fault.is_loss() => return Err(Fault::Missing(name)),
            // A ranged read of an empty object fails. Treat it as empty content, which the
            // decryption then reports as damage.
            Err(_) if self.objects.is_shorter(&name, 1).await => Bytes::new(),
            object => object?,
        };
        let key = self.key.clone();
        blocking(move || key.open(&name, object.into()).map(Bytes::from)).await
    }

    /// Encrypts and uploads an object, unless one of that name exists.
    pub(crate) async fn create(&self, name: String, content: Vec<u8>) -> Result<(), Fault> {
        let key = self.key.clone();
        let (object, name) = blocking(move || Ok((key.seal(&name, content), name))).await?;
        let object = Bytes::from(object);
        if self.objects.create(&name, object.clone()).await.is_ok() {
            return Ok(());
        }
        // Some servers refuse conditional writes, with any error.
        match self.read(name.clone()).await {
            Err(Fault::Missing(_)) => Ok(self.objects.put(&name, object).await.map(drop)?),
            existing => existing.map(drop),
        }
    }

    /// Encrypts and uploads an object. `pace` spreads the upload over time.
    pub(crate) async fn write(
        &self,
        name: String,
        content: Vec<u8>,
        pace: Option<Pace>,
    ) -> Result<(), Fault> {
        let key = self.key.clone();
        let (object, name) = blocking(move || Ok((key.seal(&name, content), name))).await?;
        match pace {
            Some(pace) => self.objects.put_paced(&name, object.into(), pace).await?,
            None => self.objects.put(&name, object.into()).await?,
        };
        Ok(())
    }
}

/// Encodes and compresses a message.
pub(crate) async fn compress(message: &(impl Field + Sync)) -> Result<Vec<u8>, Fault> {
    let bytes = cut::encode(message);
    blocking(move || {
        Compression::from(Codec::Zstd)
            .compress(&bytes)
            .or(Err(Fault::Interrupted))
    })
    .await
}

/// The reverse of [`compress`], for the content of the object `name`.
pub(crate) async fn expand<T: Field + Send + 'static>(
    name: String,
    content: Bytes,
) -> Result<T, Fault> {
    blocking(move || {
        let bytes = decompress(Codec::Zstd, &content, OBJECT_BYTES_MAX).ok();
        bytes
            .and_then(|it| cut::decode(&it).ok())
            .ok_or(Fault::LaterFormat(name))
    })
    .await
}

/// The unit within a pack: all batches that one log had in a range of offsets. The range is stored
/// too, so that a restore can distinguish gaps left by compaction from missing data.
pub(crate) struct Slice {
    /// In a shared pack, the id of the tail that this slice continues. Zero in an own pack.
    pub(crate) tail: Uuid,
    pub(crate) offsets: Range<i64>,
    pub(crate) batches: Bytes,
}

impl Slice {
    pub(crate) fn append_to(&self, object: &mut Vec<u8>) {
        object.put_slice(&self.tail.0);
        object.put_i64(self.offsets.start);
        object.put_i64(self.offsets.end);
        object.put_u64(self.batches.len() as u64);
        object.put_slice(&self.batches);
    }

    /// Removes the first slice from `object`. Returns `None` if no whole slice is left.
    pub(crate) fn take(object: &mut Bytes) -> Option<Self> {
        let tail = Uuid(object.try_get_u128().ok()?.to_be_bytes());
        let offsets = object.try_get_i64().ok()?..object.try_get_i64().ok()?;
        let len = usize::try_from(object.try_get_u64().ok()?).ok()?;
        (len <= object.len()).then(|| Self {
            tail,
            offsets,
            batches: object.split_to(len),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::{TestBackup, cut, empty_log, topic_id};

    /// Writes a cut as its difference from a base, and returns it.
    async fn write_with_base(backup: &TestBackup) -> Cut {
        let [old, new] = [("old", 1), ("new", 2)].map(|(name, id)| empty_log(name, topic_id(id)));
        let base = cut(1, &[&old]);
        let mut cut = cut(2, &[&old, &new]);
        cut.base.objects = BASE_COPIES;
        for key in cut.base.keys() {
            let content = compress(&base).await.unwrap();
            backup.archive.write(key, content, None).await.unwrap();
        }
        let difference = Difference::between(&base, &cut);
        backup.archive.write_difference(&difference).await.unwrap();
        cut
    }

    #[tokio::test]
    async fn a_cut_is_lost_only_with_all_copies_of_its_base() {
        let backup = TestBackup::new();
        let cut = write_with_base(&backup).await;
        let read = || backup.archive.read_cut(cut.name());
        for damaged in [&b"damaged"[..], b""] {
            backup.overwrite(&cut.base.key(0), damaged);
            assert_eq!(read().await.unwrap(), cut);
        }
        backup.lose(&cut.base.key(0));
        assert_eq!(read().await.unwrap(), cut);
        backup.lose(&cut.base.key(1));
        let fault = read().await.unwrap_err();
        assert_eq!(fault.lost_object(), Some(cut.base.key(1).as_str()));
    }

    #[tokio::test]
    async fn a_base_is_not_lost_while_the_store_fails_to_return_one_of_its_copies() {
        for (failing, lost) in [(0, 1), (1, 0)] {
            let backup = TestBackup::new();
            let cut = write_with_base(&backup).await;
            backup.fail_reads_of(&cut.base.key(failing));
            backup.lose(&cut.base.key(lost));
            let fault = backup.archive.read_cut(cut.name()).await.unwrap_err();
            assert!(fault.may_pass(), "{fault}");
        }
    }

    #[tokio::test]
    async fn an_older_cut_stands_in_for_a_damaged_one_but_not_for_a_failed_request() {
        let backup = TestBackup::new();
        let archive = &backup.archive;
        let empty = archive.list_all().await.unwrap();
        assert_eq!(archive.read_newest(&empty).await.unwrap(), None);

        let older = backup.write_cut(1, &[]).await;
        let newer = backup.write_cut(2, &[]).await;
        let newer_key = newer.name().to_string();
        let catalog = archive.list_all().await.unwrap();
        let read = || archive.read_newest(&catalog);
        assert_eq!(read().await.unwrap(), Some(newer));
        backup.overwrite(&newer_key, b"damaged");
        assert_eq!(read().await.unwrap().as_ref(), Some(&older));
        backup.lose(&older.name().to_string());
        assert!(read().await.unwrap_err().is_loss());
        backup.fail_reads_of(&newer_key);
        assert!(read().await.unwrap_err().may_pass());
    }
}
