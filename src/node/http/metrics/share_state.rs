//! The metrics of the share coordinator and of dead letters, once the cluster has used share groups.

use super::exposition::Exposition;
use super::table::Metric;
use barnabas_api_common::context::BrokerServices;
use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;

pub(super) fn collect(out: &mut Exposition, broker: &BrokerServices) {
    let image = broker.node.metadata.borrow().image.clone();
    let Some(topic) = image.topics.topic_by_name(SHARE_GROUP_STATE_TOPIC) else {
        return;
    };
    let coordinator = broker.persister.coordinator();
    if let Some(times) = coordinator.write_times() {
        out.set(Metric::ShareStateWrites, times.count());
        out.add_histogram(Metric::ShareStateWriteTime, &[], &times);
    }
    for (state, count) in coordinator.count_by_state() {
        out.add(Metric::ShareStatePartitions, &[&state.into()], count);
    }
    for index in topic.partitions.keys() {
        let partition = broker.replicas.partition(topic.id, *index);
        // The leader epoch -1 stands for any epoch.
        let led = partition.filter(|it| it.check_leader(-1).is_ok());
        if let Some(offset @ 1..) = led.map(|it| it.offsets().log_start_offset) {
            let labels = [&SHARE_GROUP_STATE_TOPIC.into(), &(*index).into()];
            out.add(Metric::ShareStatePruned, &labels, offset);
        }
    }
    let [records, attempts, failures] = broker.dead_letters.counts();
    out.set(Metric::DeadLetters, records);
    out.set(Metric::DeadLetterWrites, attempts);
    out.set(Metric::FailedDeadLetterWrites, failures);
}
