//! The fast path of Fetch: a consumer without a session reads records of one partition that this
//! node leads.
//!
//! Such a request is executed where it lies in the read buffer. A request that needs anything else,
//! such as a wait, the disk, aborted transactions or an error, is left to `fetch`. Until that is
//! decided, nothing is changed, counted or logged.

use super::fetch::client::consumer_isolation;
use super::fetch::rack::may_be_redirected;
use super::simple_requests::find_permitted_partition;
use super::traffic;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Execution, RequestFacts};
use barnabas_api_common::stats::SharedWork;
use barnabas_log::read::{LogSlice, LookupResult, ReadRange};
use barnabas_net::Replies;
use barnabas_os::clock;
use barnabas_protocol::chunk::FileSlice;
use barnabas_protocol::frame::SIZE_LEN;
use barnabas_protocol::simple_fetch::{FETCH_KEY, SimpleFetch, SimpleFetchResponse};
use barnabas_replica::partition::{LogOffsetSnapshot, Partition};
use barnabas_security::acl::{Operation, Resource};

/// Executes the request if it can be answered at once, and returns the bytes of its frame.
pub fn fetch_immediately(
    ctx: &RequestContext,
    request: &SimpleFetch<'_>,
    replies: Replies<'_>,
) -> Option<usize> {
    let began = ctx.node.serves_metrics().then(clock::stopwatch_nanos);
    let (topic, partition) =
        find_permitted_partition(ctx, Operation::Read, request.topic, request.partition)?;
    let (offsets, slice) = find_records(ctx, request, &partition)?;
    // The permission was checked above against the same metadata. This call only logs it.
    ctx.may(Operation::Read, Resource::Topic(&topic.name));
    if began.is_some() {
        traffic::count_read(&partition, slice.len, 0, false);
    }
    let facts = RequestFacts {
        api_key: FETCH_KEY,
        size: request.size,
        correlation_id: request.correlation_id,
        is_counted: true,
        shared_work: began.map(SharedWork::since),
        allows_pipelining: true,
    };
    let response = SimpleFetchResponse {
        topic_name: topic.name.clone(),
        topic_id: topic.id,
        partition: request.partition,
        high_watermark: offsets.high_watermark,
        last_stable_offset: offsets.last_stable_offset,
        log_start_offset: offsets.log_start_offset,
        reads_committed: request.reads_committed,
        records: FileSlice {
            file: slice.file,
            position: slice.position,
            len: slice.len,
        },
    };
    replies(Execution::begin(ctx, facts).finish(response.into()));
    Some(SIZE_LEN + request.size)
}

/// Locates enough records for the request without waiting; `None` if it needs the full handler.
fn find_records(
    ctx: &RequestContext,
    request: &SimpleFetch<'_>,
    partition: &Partition,
) -> Option<(LogOffsetSnapshot, LogSlice)> {
    let options = ctx.node.options.startup_config();
    if may_be_redirected(ctx, request.rack) {
        return None;
    }
    partition.check_leader(request.current_leader_epoch).ok()?;
    ctx.check_readable(partition).ok()?;
    let offsets = partition.offsets();
    let log = partition.reader();
    if request.reads_committed && !log.has_no_aborted_transactions_from(request.fetch_offset) {
        return None;
    }
    let max_bytes = request.max_bytes.min(options.fetch_max_bytes);
    let range = ReadRange {
        offset: request.fetch_offset,
        end_offset: offsets.end_offset(consumer_isolation(request.reads_committed)),
        max_bytes: max_bytes.try_into().ok()?,
        min_one_batch: true,
    };
    let LookupResult::Slice(slice) = partition.locate_immediately(&range)? else {
        return None;
    };
    (slice.len >= request.min_bytes.try_into().unwrap_or(0)).then_some((offsets, slice))
}
