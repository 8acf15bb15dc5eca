//! Spreads large requests to a bucket over several cores. Each of their bytes is hashed for the
//! signature, encrypted and copied, which one thread does at about a gigabyte a second.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::errors::reduce;
use super::interface::{StoreError, StoreResult};
use barnabas_os::helper_threads::HelperThreads;

/// For a smaller request, the change of threads costs about as much as its bytes.
const LARGE_BYTES: u64 = 256 << 10;
const CORES_MAX: usize = 8;

/// The default runs all requests on the thread of their caller.
#[derive(Clone, Default)]
pub(super) struct Transfers(Option<Arc<HelperThreads>>);

impl Transfers {
    pub(super) fn on_several_cores() -> Self {
        Self(Some(Arc::new(HelperThreads::new(
            "store-transfers",
            CORES_MAX,
        ))))
    }

    /// Runs a request that sends or receives so many bytes.
    pub(super) fn run<T: Send + 'static>(
        &self,
        bytes: u64,
        request: BoxFuture<'static, object_store::Result<T>>,
    ) -> StoreResult<'static, T> {
        let helpers = self.0.clone().filter(|_| bytes >= LARGE_BYTES);
        Box::pin(async move {
            let result = match helpers {
                Some(helpers) => helpers.run(request).await,
                None => Some(request.await),
            };
            let lost = || StoreError::Failed("the thread of the request has ended".to_owned());
            result.ok_or_else(lost)?.map_err(reduce)
        })
    }
}
