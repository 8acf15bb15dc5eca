//! A [`Store`] on the crate `object_store`.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{
    MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, PutOptions, UpdateVersion,
};

use super::errors::{may_be_unsupported, may_refuse_condition, reduce};
use super::interface::{Pace, PartialObject, Store, StoreError, StoreResult, Tag};
use super::staging;
use super::transfers::Transfers;
use barnabas_os::tasks;

pub(super) struct Adapter {
    pub(super) inner: Arc<dyn ObjectStore>,
    pub(super) transfers: Transfers,
    /// The same bucket, for a server without bulk deletion.
    pub(super) single_deletes: Option<Box<dyn ObjectStore>>,
    /// Set for a store in a directory.
    pub(super) directory: Option<PathBuf>,
}

fn path(key: &str) -> Result<Path, StoreError> {
    Path::parse(key).map_err(|why| StoreError::Failed(why.to_string()))
}

impl Adapter {
    /// Discards the ETag if the store is a directory, where it would not show damage to the file.
    fn tag(&self, e_tag: Option<String>) -> Tag {
        e_tag.filter(|_| self.directory.is_none())
    }

    fn write<'a>(
        &'a self,
        key: &'a str,
        content: Bytes,
        options: PutOptions,
    ) -> StoreResult<'a, Tag> {
        Box::pin(async move {
            let path = path(key)?;
            let store = self.inner.clone();
            let bytes = content.len() as u64;
            let put = async move { store.put_opts(&path, content.into(), options).await };
            Ok(self.tag(self.transfers.run(bytes, put.boxed()).await?.e_tag))
        })
    }

    /// The version of an object that has this content.
    async fn version_with(&self, path: &Path, content: &[u8]) -> Result<UpdateVersion, StoreError> {
        let found = self.inner.get(path).await.map_err(reduce)?;
        let e_tag = found.meta.e_tag.clone();
        let version = found.meta.version.clone();
        let is_same = found.meta.size == content.len() as u64
            && found.bytes().await.map_err(reduce)? == content;
        is_same
            .then_some(UpdateVersion { e_tag, version })
            .ok_or(StoreError::Changed)
    }

    /// A server that ignores or refuses `If-Match` gets only the comparison before the write.
    async fn replace_in_bucket(
        &self,
        key: &str,
        former: Bytes,
        content: Bytes,
    ) -> Result<(), StoreError> {
        let path = path(key)?;
        let version = self.version_with(&path, &former).await?;
        if version.e_tag.is_some() {
            let payload = content.clone().into();
            let mode = PutMode::Update(version.clone());
            match self.inner.put_opts(&path, payload, mode.into()).await {
                Ok(_) => return Ok(()),
                // Some servers answer every condition as if it had failed. If the ETag has changed,
                // it really has: Azure gives a new one even to a write of the same content.
                Err(error) if may_refuse_condition(&error) => {
                    if self.version_with(&path, &former).await?.e_tag != version.e_tag {
                        return Err(StoreError::Changed);
                    }
                }
                Err(error) => {
                    let error = reduce(error);
                    // The crate reports a conflict with concurrent writes in this way.
                    let is_conflict = error == StoreError::Exists;
                    return Err(if is_conflict {
                        StoreError::Changed
                    } else {
                        error
                    });
                }
            }
        }
        self.put(key, content).await.map(drop)
    }
}

impl Store for Adapter {
    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, Tag> {
        self.write(key, content, PutOptions::default())
    }

    fn put_paced<'a>(&'a self, key: &'a str, content: Bytes, pace: Pace) -> StoreResult<'a, Tag> {
        // The crate passes this on to `http` with each attempt.
        let mut options = PutOptions::default();
        options.extensions.insert(pace);
        self.write(key, content, options)
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, ()> {
        self.write(key, content, PutMode::Create.into())
            .map_ok(drop)
            .boxed()
    }

    fn has_conditional_replace<'a>(
        &'a self,
        key: &'a str,
        content: Bytes,
    ) -> StoreResult<'a, bool> {
        Box::pin(async move {
            if self.directory.is_some() {
                return Ok(true);
            }
            let path = path(key)?;
            let current = self.version_with(&path, &content).await?;
            let stale = UpdateVersion {
                e_tag: Some(format!("\"{:032}\"", 0)),
                version: None,
            };
            let write = |version| {
                self.inner.put_opts(
                    &path,
                    content.clone().into(),
                    PutMode::Update(version).into(),
                )
            };
            Ok(write(current).await.is_ok() && write(stale).await.is_err())
        })
    }

    fn replace<'a>(&'a self, key: &'a str, former: Bytes, content: Bytes) -> StoreResult<'a, ()> {
        let Some(file) = self.directory.as_ref().map(|it| it.join(key)) else {
            return Box::pin(self.replace_in_bucket(key, former, content));
        };
        Box::pin(async move {
            let replace = move || staging::replace(&file, &former, &content);
            let replaced = tasks::spawn_blocking(replace).await;
            match replaced.unwrap_or_else(|crash| Err(crash.into())) {
                Ok(true) => Ok(()),
                Ok(false) => Err(StoreError::Changed),
                Err(why) => Err(StoreError::Failed(why.to_string())),
            }
        })
    }

    fn begin<'a>(&'a self, key: &'a str) -> StoreResult<'a, Box<dyn PartialObject>> {
        Box::pin(async move {
            let upload = self.inner.put_multipart(&path(key)?).await;
            Ok(Box::new(Parts {
                upload: upload.map_err(reduce)?,
                transfers: self.transfers.clone(),
            }) as _)
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreResult<'a, Bytes> {
        Box::pin(async move {
            let path = path(key)?;
            let store = self.inner.clone();
            let bytes = range.end.saturating_sub(range.start);
            let get = async move { store.get_range(&path, range).await };
            self.transfers.run(bytes, get.boxed()).await
        })
    }

    fn head<'a>(&'a self, key: &'a str) -> StoreResult<'a, (u64, Tag)> {
        Box::pin(async move {
            let found = self.inner.head(&path(key)?).await.map_err(reduce)?;
            Ok((found.size, self.tag(found.e_tag)))
        })
    }

    fn delete(&self, keys: Vec<String>) -> StoreResult<'_, ()> {
        Box::pin(async move {
            let paths: Vec<_> = keys.iter().map(|it| path(it)).collect::<Result<_, _>>()?;
            if let Some(directory) = self.directory.clone() {
                let remove = move || staging::remove_leftovers(&directory, &keys);
                let _ = tasks::spawn_blocking(remove).await;
            }
            let paths = || stream::iter(paths.clone()).map(Ok).boxed();
            let mut results = self.inner.delete_stream(paths());
            if let Some(store) = &self.single_deletes {
                match results.try_collect::<Vec<_>>().await {
                    Err(error) if may_be_unsupported(&error) => {
                        results = store.delete_stream(paths())
                    }
                    result => return result.map(drop).map_err(reduce),
                }
            }
            while let Some(result) = results.next().await {
                match result.map_err(reduce) {
                    Ok(_) | Err(StoreError::Missing) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreResult<'a, Vec<(String, u64)>> {
        Box::pin(async move {
            let objects = self.inner.list(Some(&path(folder)?));
            let objects = objects.map_ok(|it| (it.location.into(), it.size));
            objects.try_collect().await.map_err(reduce)
        })
    }
}

struct Parts {
    upload: Box<dyn MultipartUpload>,
    transfers: Transfers,
}

impl PartialObject for Parts {
    fn add(&mut self, part: Bytes) -> StoreResult<'static, ()> {
        let bytes = part.len() as u64;
        self.transfers.run(bytes, self.upload.put_part(part.into()))
    }

    fn complete(&mut self) -> StoreResult<'_, Tag> {
        self.upload
            .complete()
            .map_ok(|it| it.e_tag)
            .map_err(reduce)
            .boxed()
    }

    fn abort(&mut self) -> StoreResult<'_, ()> {
        self.upload.abort().map_err(reduce).boxed()
    }
}
