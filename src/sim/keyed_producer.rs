//! The only producer of a partition. Each record follows from its offset, so the log is known also after
//! compaction or retention has removed it from all disks.

use super::client::Client;
use super::producer;
use barnabas_os::{clock, sim};
use barnabas_protocol::records::build::BatchBuilder;

pub(super) const COMPACTED_TOPIC: &str = "compacted";
pub(super) const TIERED_TOPIC: &str = "tiered";

/// The key and the value at an offset. Three keys are overwritten again and again. Each other key is
/// written once, and deleted seven offsets later.
pub(super) fn record_at(offset: i64) -> (Vec<u8>, Option<Vec<u8>>) {
    let value = Some(format!("{offset:200}").into_bytes());
    match offset % 4 {
        0 => (format!("once-{offset}").into(), value),
        3 => (format!("once-{}", offset - 7).into(), None),
        _ => (format!("often-{}", offset % 3).into(), value),
    }
}

/// Writes until the repaired cluster has acknowledged a new batch.
pub(super) async fn run(mut client: Client) {
    let id = client.retry(producer::new_producer_id).await;
    let mut offsets = 0..0;
    loop {
        let is_last = client.world.is_repaired.get();
        offsets = offsets.end..offsets.end + sim::pick(&[1, 3, 4]);
        let mut batch = BatchBuilder::new(0).producer(id, 0, offsets.start);
        for (key, value) in offsets.clone().map(i64::from).map(record_at) {
            batch.append(clock::wall_ms(), Some(&key), value.as_deref(), &[]);
        }
        let request = producer::produce_request(client.topic, 0, batch).with_acks(-1);
        let offset = client
            .retry(async |it| producer::send(it, 0, &request).await)
            .await;
        assert_eq!(
            offset,
            i64::from(offsets.start),
            "moved or duplicate record"
        );
        if is_last {
            return;
        }
        client.world.pause(1000).await;
    }
}
