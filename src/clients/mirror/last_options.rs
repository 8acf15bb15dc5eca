//! Gives copies the last options of their sources before a planned promotion. The mirror compares
//! options only now and then, and leaves a promoted topic alone.

use crate::options::WantedOptions;
use crate::problems::refused;
use crate::side::Side;
use crate::topics::{TOPICS_PER_REQUEST, options_of};
use barnabas_admin::Mode;
use barnabas_admin::configs::{ConfigChange, Resource};
use barnabas_protocol::mirror::MirroredTopic;

/// Sets the options that differ, or only checks that it could. Returns a remark for each topic that
/// keeps other options than its source. That is no failure, since the operator can set them later.
pub(crate) async fn copy_last_options(
    source: &mut Side,
    target: &mut Side,
    topics: &[MirroredTopic],
    mode: Mode,
) -> Result<Vec<String>, String> {
    let mut remarks = Vec::new();
    for part in topics.chunks(TOPICS_PER_REQUEST) {
        let names = Vec::from_iter(part.iter().map(|it| it.name.clone()));
        let originals = options_of(source, &names).await?;
        let copies = options_of(target, &names).await?;
        let mut changed = Vec::new();
        let mut changes = Vec::new();
        for ((topic, original), copy) in part.iter().zip(originals).zip(copies) {
            let name = &topic.name;
            let mut values = match (original, copy) {
                (Ok(original), Ok(copy)) => WantedOptions::new(&original, &[]).changes(&copy),
                (Err(why), _) | (_, Err(why)) => {
                    remarks.push(format!("{name}: its options are not compared, since {why}"));
                    continue;
                }
            };
            values.retain(|it| !topic.report.own_options.contains(&it.0));
            if values.is_empty() {
                continue;
            }
            let keys = Vec::from_iter(values.iter().map(|it| it.0.as_str())).join(", ");
            let difference = format!("{name} keeps other values than its source for {keys}");
            // Only a report shows which options the operator has chosen with --topic-config.
            if topic.report_age_ms < 0 {
                remarks.push(difference);
                continue;
            }
            changed.push(difference);
            let resource = Resource::topic(name);
            changes.push(ConfigChange { resource, values });
        }
        let outcomes = target.admin.alter_configs(&changes, mode).await;
        let outcomes = outcomes.map_err(|why| target.failure(&why))?;
        for (difference, outcome) in changed.iter().zip(outcomes) {
            remarks.extend(outcome.err().map(|why| refused(difference, &why)));
        }
    }
    Ok(remarks)
}
