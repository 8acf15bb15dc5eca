//! Memory that outlives its process, but not the kernel, and never reaches a disk.
//!
//! A process writes to it without a system call, and its successor reads what it has left. On Linux
//! that is a file in `/dev/shm`. The nodes of `barnabas dev` and of simulations leave theirs in
//! their common process.
//!
//! - `file`: the files in `/dev/shm`
//! - `mapping`: a mapped page of such a file

mod file;
mod mapping;

use std::collections::BTreeMap;
use std::io;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use self::file::SharedFile;
use self::mapping::Mapping;
use super::node_threads;

const DIRECTORY: &str = "/dev/shm";
const WORDS_PER_HEAP_PAGE: usize = 512;

/// The memory of one process. It stays when this value is dropped.
#[derive(Debug)]
pub struct SharedMemory(Backing);

#[derive(Debug)]
enum Backing {
    File(SharedFile),
    Heap { store: HeapStore, name: u64 },
}

/// The pages of nodes that have no process of their own, by the name of their memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeapStore(Arc<Mutex<BTreeMap<u64, Vec<Page>>>>);

/// A part of a shared memory. It begins as zeros, and has a multiple of 512 words.
#[derive(Clone, Debug)]
pub struct Page(PageKind);

#[derive(Clone, Debug)]
enum PageKind {
    Mapped(Arc<Mapping>),
    Heap(Arc<[AtomicU64]>),
}

impl SharedMemory {
    /// Replaces the memory of an earlier process with the same identity by an empty one, and
    /// returns that together with the earlier words, if there are any.
    pub fn replace(identity: &str) -> io::Result<(Self, Vec<u64>)> {
        let name = XxHash3_64::oneshot(identity.as_bytes());
        let Some(store) = HeapStore::of_this_node() else {
            let (file, earlier) = SharedFile::replace(Path::new(DIRECTORY), name)?;
            return Ok((Self(Backing::File(file)), earlier));
        };
        let pages = store.0.lock().remove(&name).unwrap_or_default();
        let words = pages.iter().flat_map(|page| page.iter());
        let earlier = words.map(|it| it.load(Ordering::Acquire)).collect();
        Ok((Self(Backing::Heap { store, name }), earlier))
    }

    /// Appends a page. Fails if the system has no room for it.
    pub fn add_page(&mut self) -> io::Result<Page> {
        match &mut self.0 {
            Backing::File(file) => Ok(Page(PageKind::Mapped(Arc::new(file.add_page()?)))),
            Backing::Heap { store, name } => {
                let words = (0..WORDS_PER_HEAP_PAGE).map(|_| AtomicU64::new(0));
                let page = Page(PageKind::Heap(words.collect()));
                store.0.lock().entry(*name).or_default().push(page.clone());
                Ok(page)
            }
        }
    }
}

impl HeapStore {
    /// Returns `None` for a node that has its own process.
    fn of_this_node() -> Option<Self> {
        static OF_PROCESS: Mutex<Option<HeapStore>> = Mutex::new(None);

        #[cfg(any(test, feature = "sim"))]
        if let Some(store) = super::sim::hooks::shared_memory() {
            return Some(store);
        }
        node_threads::current()?;
        Some(OF_PROCESS.lock().get_or_insert_default().clone())
    }
}

impl Deref for Page {
    type Target = [AtomicU64];

    fn deref(&self) -> &[AtomicU64] {
        match &self.0 {
            PageKind::Mapped(mapping) => mapping.words(),
            PageKind::Heap(words) => words,
        }
    }
}
