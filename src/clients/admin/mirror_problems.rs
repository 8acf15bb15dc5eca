//! What is wrong with a mirrored topic, in the words of `mirror status` and the console.

use barnabas_base::text::printable;
use barnabas_base::units;
use barnabas_protocol::mirror::{LinkState, MirroredTopic};

/// The partitions of one topic whose problems are named.
const NAMED_PARTITIONS_MAX: usize = 10;

/// The sentence about a topic that has no copy.
pub fn refusal((name, why): (&str, &str)) -> String {
    printable(&format!("{name} is not copied: {why}."))
}

/// One sentence for each thing that is wrong with a topic.
pub fn problems_of(topic: &MirroredTopic) -> Vec<String> {
    let name = &topic.name;
    let mut lines = Vec::new();
    if topic.link.state == LinkState::Stopped {
        lines.push(format!(
            "{name}: its promotion is unfinished, and it takes no records. Repeat `barnabas mirror promote`"
        ));
    }
    if !topic.report.problem.is_empty() {
        lines.push(format!("{name}: {}", topic.report.problem));
    }
    let mut of_partitions = Vec::new();
    for it in &topic.report.partitions {
        let partition = format!("{name}-{}", it.partition);
        // An outage that the topic reports explains the errors of its partitions.
        if !it.problem.is_empty() && (it.is_stopped || topic.report.problem.is_empty()) {
            let verb = if it.is_stopped {
                "has stopped"
            } else {
                "waits"
            };
            of_partitions.push(format!("{partition} {verb}: {}", it.problem));
        }
        if it.missed > 0 {
            of_partitions.push(format!(
                "{partition} has a gap: the source has deleted {} records before they were copied",
                units::grouped(it.missed as f64, 0)
            ));
        }
    }
    let omitted = of_partitions.len().saturating_sub(NAMED_PARTITIONS_MAX);
    lines.extend(of_partitions.into_iter().take(NAMED_PARTITIONS_MAX));
    if omitted > 0 {
        lines.push(format!(
            "{name}: `barnabas mirror status --json` has {omitted} more such problems"
        ));
    }
    lines.iter().map(|it| printable(it) + ".").collect()
}
