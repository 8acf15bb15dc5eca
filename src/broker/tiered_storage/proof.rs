//! Makes sure that the metadata of this broker is current. The broker and the controller may just
//! have been frozen for any time, and the controller may have been replaced without noticing. So
//! its high watermark counts only once a majority of the voters has fetched from it after the
//! request.

use std::time::Duration;

use kafka_protocol::messages::describe_quorum_response::PartitionData;
use kafka_protocol::messages::{DescribeQuorumRequest, describe_quorum_request};

use crate::fault::Fault;
use crate::storage::TieredStorage;
use barnabas_client::names::topic_name;
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_os::clock;
use barnabas_quorum::PublishedImage;

const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl TieredStorage {
    /// Returns metadata with all changes that were committed before this call.
    pub async fn current_metadata(&self) -> Result<PublishedImage, Fault> {
        let asked = clock::now();
        let prove = async {
            let mut last_proof = self.last_proof.lock().await;
            if last_proof.is_none_or(|begun| begun <= asked) {
                let begun = clock::now();
                let committed = self.committed_offset().await?;
                let mut metadata = self.links.metadata.clone();
                metadata
                    .wait_for(|it| it.end_offset >= committed)
                    .await
                    .ok()?;
                *last_proof = Some(begun);
            }
            Some(self.metadata())
        };
        let proven = clock::timeout(TIMEOUT, prove).await;
        proven.ok().flatten().ok_or(Fault::Unconfirmed)
    }

    /// Like [`Self::current_metadata`], but takes the image at once and confirms it afterwards. It
    /// therefore lacks the changes that are made while the voters confirm it, which takes about a
    /// second. The replicas of this broker may not have applied it yet.
    pub async fn metadata_of_this_moment(&self) -> Result<PublishedImage, Fault> {
        let quorum = &self.links.quorum;
        let image_up_to = async |end_offset: i64| {
            let mut images = quorum.image();
            let image = images.wait_for(|it| it.end_offset >= end_offset).await;
            image.ok().map(|it| it.clone())
        };
        let prove = async {
            if quorum.is_only_voter() {
                let committed = *quorum.high_watermark().borrow();
                return image_up_to(committed).await;
            }
            let state = self.describe_quorum().await?;
            let image = image_up_to(end_of(&state)?).await?;
            self.await_majority(state).await?;
            Some(image)
        };
        let proven = clock::timeout(TIMEOUT, prove).await;
        proven.ok().flatten().ok_or(Fault::Unconfirmed)
    }

    /// The high watermark of a controller that a majority has followed after this call.
    pub async fn committed_offset(&self) -> Option<i64> {
        let quorum = &self.links.quorum;
        if quorum.is_only_voter() {
            return Some(*quorum.high_watermark().borrow());
        }
        let state = self.describe_quorum().await?;
        end_of(&self.await_majority(state).await?)
    }

    /// Waits until a majority has followed the controller after it reported `state`, and returns
    /// its state at that time.
    async fn await_majority(&self, mut state: PartitionData) -> Option<PartitionData> {
        // A fetch that the controller handles now may have waited in a socket buffer since before
        // the freeze, and then proves nothing. A voter sends its next fetch only after the
        // response, so a second one does.
        for _ in 0..2 {
            let epoch = state.leader_epoch;
            let since_ms = time_of(&state)?;
            while !is_followed_since(&state, since_ms) {
                clock::sleep(POLL_INTERVAL).await;
                state = self
                    .describe_quorum()
                    .await
                    .filter(|it| it.leader_epoch == epoch)?;
            }
        }
        Some(state)
    }

    async fn describe_quorum(&self) -> Option<PartitionData> {
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(topic_name(CLUSTER_METADATA_TOPIC))
            .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.links.controller.call(&request, TIMEOUT).await.ok()?;
        let state = response
            .topics
            .into_iter()
            .flat_map(|it| it.partitions)
            .next();
        state.filter(|it| it.error_code == 0)
    }
}

/// An offset beyond all that is committed. A new controller knows the high watermark only later,
/// but its log has all that is committed.
fn end_of(state: &PartitionData) -> Option<i64> {
    let leader = state
        .current_voters
        .iter()
        .find(|it| it.replica_id == state.leader_id);
    Some(state.high_watermark.max(leader?.log_end_offset))
}

/// The time of a response on the clock of the controller.
fn time_of(state: &PartitionData) -> Option<i64> {
    let leader = state
        .current_voters
        .iter()
        .find(|it| it.replica_id == state.leader_id);
    leader.map(|it| it.last_fetch_timestamp)
}

/// Whether a majority of the voters has fetched from the controller after this time.
fn is_followed_since(state: &PartitionData, since_ms: i64) -> bool {
    let voters = &state.current_voters;
    let following = voters
        .iter()
        .filter(|it| it.last_fetch_timestamp > since_ms);
    following.count() > voters.len() / 2
}
