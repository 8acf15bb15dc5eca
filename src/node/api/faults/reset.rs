//! Adjusts the requests of clients during and after a reset, in which `barnabas dev` deletes all
//! records while its clients keep running.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::selection::RequestOutline;
use barnabas_api_common::boxed_response::BoxedResponse;
use barnabas_api_common::state::cleared::ClearedRecords;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::fetch::FetchResponseFrame;
use barnabas_protocol::share_fetch_frame::ShareFetchFrame;

/// The APIs that write records, or change a transaction.
pub const WRITES: [&str; 5] = [
    "Produce",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "TxnOffsetCommit",
    "EndTxn",
];

#[derive(Default)]
pub struct Resets {
    pub cleared: Arc<ClearedRecords>,
    /// What reopens each transaction that a reset has aborted, by transactional id.
    interrupted: Mutex<BTreeMap<Arc<str>, Shared<BoxFuture<'static, ()>>>>,
    /// Rises at the beginning and at the end of each reset, so it is odd during one.
    phase: watch::Sender<u64>,
}

/// Keeps records from consumers until it is dropped.
pub struct HeldFetches<'a>(&'a Resets);

impl Resets {
    /// Holds back fetches until the result is dropped. Before a reset can delete old records, it
    /// ends the faults and transactions that have hidden them, and consumers must not get them
    /// then.
    pub fn hold_fetches(&self) -> HeldFetches<'_> {
        self.phase.send_modify(|it| *it += 1);
        HeldFetches(self)
    }

    /// Waits for the end of a reset. The result differs from an earlier one if a reset lies between them.
    pub(super) async fn finished(&self) -> u64 {
        let mut phase = self.phase.subscribe();
        phase.wait_for(|it| it % 2 == 0).await.map_or(0, |it| *it)
    }

    /// Changes the response to a fetch if a reset has overtaken it. `began` is a result of [`Self::finished`].
    pub(super) async fn remove_old_records(
        &self,
        began: Option<u64>,
        response: &mut BoxedResponse,
    ) {
        if began.is_none() || began == Some(self.finished().await) {
            return;
        }
        let response: &mut dyn Any = &mut *response.0;
        if let Some(frame) = response.downcast_mut::<FetchResponseFrame>() {
            // The consumer asks again, and gets those that still exist.
            frame.records.fill_with(|| None);
        } else if let Some(frame) = response.downcast_mut::<ShareFetchFrame>() {
            // A share consumer skips the records that it has not acquired.
            for topic in &mut frame.response.responses {
                for data in &mut topic.partitions {
                    let partition = (topic.topic_id, data.partition_index);
                    data.acquired_records.retain_mut(|it| {
                        it.first_offset = self.cleared.skip(partition, it.first_offset);
                        it.first_offset <= it.last_offset
                    });
                }
            }
        }
    }

    /// Raises the offsets of a commit to the end of the deleted records. A consumer may still
    /// commit its position from before the reset, which would show as lag.
    pub(super) fn raise_commit(&self, request: &mut dyn Any, image: &MetadataImage) {
        macro_rules! raise {
            ($request:ty) => {
                for topic in request
                    .downcast_mut::<$request>()
                    .into_iter()
                    .flat_map(|it| &mut it.topics)
                {
                    let by_name = image.topics.topic_id(&topic.name);
                    let id = by_name.unwrap_or_else(|| topic.topic_id.into());
                    for it in &mut topic.partitions {
                        let offset = self
                            .cleared
                            .skip((id, it.partition_index), it.committed_offset);
                        if offset != it.committed_offset {
                            it.committed_offset = offset;
                            it.committed_leader_epoch = -1;
                        }
                    }
                }
            };
        }
        raise!(OffsetCommitRequest);
        raise!(TxnOffsetCommitRequest);
    }

    /// Runs `resume` before the next request that needs the transaction, and after the reset.
    pub fn interrupt(&self, transactional_id: Arc<str>, resume: BoxFuture<'static, ()>) {
        self.interrupted
            .lock()
            .insert(transactional_id, resume.shared());
    }

    pub fn forget_transactions(&self) {
        self.interrupted.lock().clear();
    }

    /// If a write belongs to a transaction that a reset has aborted, waits for the end of the reset
    /// and reopens the transaction.
    pub(super) async fn resume_transaction(&self, request: &RequestOutline) {
        let id = request
            .parts
            .first()
            .and_then(|it| it.transactional_id.as_ref());
        let Some(id) = id.filter(|_| WRITES.contains(&request.api)) else {
            return;
        };
        if !self.interrupted.lock().contains_key(id) {
            return;
        }
        self.finished().await;
        let resume = self.interrupted.lock().get(id).cloned();
        if let Some(resume) = resume {
            resume.await;
            self.interrupted.lock().remove(id);
        }
    }
}

impl Drop for HeldFetches<'_> {
    fn drop(&mut self) {
        self.0.phase.send_modify(|it| *it += 1);
    }
}
