//! How long a restore waits for a store that fails.

use std::time::Duration;

use crate::archive::Archive;
use crate::fault::Fault;
use barnabas_os::clock;

/// The delays before the retries of a request. The last one repeats.
const RETRY_SECONDS: [u64; 3] = [1, 2, 4];

/// What to do when a request to the store fails.
#[derive(Clone, Copy)]
pub enum Patience<'a> {
    /// Give up after a few attempts. Until a store has worked once, a wrong option is the likely
    /// cause.
    Brief,
    /// Try until it succeeds, and pass each failure to this function.
    Unlimited(&'a (dyn Fn(&Fault) + Sync)),
}

impl Patience<'_> {
    /// Repeats a request after each failure of the store.
    pub async fn retry<T, F: Future<Output = Result<T, Fault>>>(
        self,
        request: impl Fn() -> F,
    ) -> Result<T, Fault> {
        let mut failures = 0;
        loop {
            let fault = match request().await {
                Err(fault) if fault.may_pass() => fault,
                result => return result,
            };
            match self {
                Self::Brief if failures == RETRY_SECONDS.len() => return Err(fault),
                Self::Brief => {}
                Self::Unlimited(report) => report(&fault),
            }
            let seconds = RETRY_SECONDS[failures.min(RETRY_SECONDS.len() - 1)];
            clock::sleep(Duration::from_secs(seconds)).await;
            failures += 1;
        }
    }

    /// Like [`Self::retry`], for a request that reads an object which should exist.
    ///
    /// While the directory of a store is not mounted, all its objects seem to be missing. So one
    /// counts as missing only if the store lists cuts between two attempts to read it.
    pub(super) async fn read<T, F: Future<Output = Result<T, Fault>>>(
        self,
        archive: &Archive,
        request: impl Fn() -> F,
    ) -> Result<T, Fault> {
        self.retry(|| async {
            match request().await {
                Err(fault) if fault.is_loss() => {}
                result => return result,
            }
            archive.last_cut().await?.ok_or(Fault::StoreIsEmpty)?;
            request().await
        })
        .await
    }
}
