//! The requests to a store. The simulation has a store of its own behind them.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

/// A server may need minutes to join the parts of an object.
pub(crate) const COMPLETION_TIMEOUT: Duration = Duration::from_secs(300);

/// Why a request has failed. No text contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the object does not exist")]
    Missing,
    #[error("the object exists already")]
    Exists,
    #[error("another writer has changed the object")]
    Changed,
    /// The request may have had its effect nevertheless.
    #[error("{0}")]
    Failed(String),
}

pub type StoreResult<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// The ETag of an object, which changes with its content. A directory has none, since a damaged
/// disk changes a file without a sign.
pub type Tag = Option<String>;

/// Delays the pieces of an upload.
#[derive(Clone)]
pub struct Pace(Arc<dyn Fn(u64) -> Wait + Send + Sync>);

/// The body of a request must be `Sync`.
type Wait = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

impl Pace {
    /// `wait` gets the number of bytes that are sent, and ends when the next ones may follow.
    pub fn new<F>(wait: impl Fn(u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + Sync + 'static,
    {
        Self(Arc::new(move |sent| Box::pin(wait(sent))))
    }

    pub(super) fn wait_after(&self, sent_bytes: u64) -> Wait {
        (self.0)(sent_bytes)
    }
}

pub trait Store: Send + Sync {
    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, Tag>;

    /// [`Self::put`] at a pace, as far as the store receives an object in pieces.
    fn put_paced<'a>(&'a self, key: &'a str, content: Bytes, _pace: Pace) -> StoreResult<'a, Tag> {
        self.put(key, content)
    }

    /// Writes an object unless it exists.
    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> StoreResult<'a, ()>;

    /// Writes an object if it still has the content `former`, however late the write arrives. In a
    /// directory that has been unmounted, this fails, whereas the other writes would create their
    /// folders below the mount point.
    fn replace<'a>(&'a self, key: &'a str, former: Bytes, content: Bytes) -> StoreResult<'a, ()>;

    /// Whether the server itself checks the condition of `replace`. It tries that on an object with
    /// this content.
    fn has_conditional_replace<'a>(
        &'a self,
        _key: &'a str,
        _content: Bytes,
    ) -> StoreResult<'a, bool> {
        Box::pin(async { Ok(true) })
    }

    /// Begins an object that is written in parts, and appears only when it is complete.
    fn begin<'a>(&'a self, key: &'a str) -> StoreResult<'a, Box<dyn PartialObject>>;

    /// Reads a range that begins inside the object. It is cut at the end of the object.
    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> StoreResult<'a, Bytes>;

    /// The size and the tag of an object.
    fn head<'a>(&'a self, key: &'a str) -> StoreResult<'a, (u64, Tag)>;

    /// Deletes objects. One that is missing is no error.
    fn delete(&self, keys: Vec<String>) -> StoreResult<'_, ()>;

    /// The keys and sizes of all objects below a folder, in any order.
    fn list<'a>(&'a self, folder: &'a str) -> StoreResult<'a, Vec<(String, u64)>>;
}

pub trait PartialObject: Send {
    /// Adds the next part. Several can be on their way at once.
    fn add(&mut self, part: Bytes) -> StoreResult<'static, ()>;

    fn complete(&mut self) -> StoreResult<'_, Tag>;

    fn abort(&mut self) -> StoreResult<'_, ()>;
}
