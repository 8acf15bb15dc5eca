//! `barnabas mirror reverse`: turns the former source of promoted topics into their copy.

use clap::Args;

use super::arguments::{SourceArgs, TargetArgs, TopicArgs};
use super::status::count;
use barnabas_mirror::{Reversal, ReversedTopic, Tail};
use barnabas_tool_support::output::print_line;

#[derive(Debug, Args)]
pub(super) struct ReverseArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    topics: TopicArgs,
    /// Carry out the plan.
    #[arg(long)]
    execute: bool,
}

pub(super) async fn run(args: &ReverseArgs) -> Result<String, String> {
    let source = args.source.options()?;
    let target = args.target.options()?;
    let mut reversal = Reversal::plan(&source, &target, &args.topics.selection()?).await?;
    let earlier = std::mem::take(&mut reversal.reversed);
    if !earlier.is_empty() {
        print_line(format!("Reversed earlier: {}.", earlier.join(", ")));
    }
    for topic in &reversal.topics {
        print_line(describe(topic));
    }
    if !reversal.uncopied.is_empty() {
        print_line(format!(
            "No record of these topics has reached the source, and they stay as they are: {}.",
            reversal.uncopied.join(", ")
        ));
    }
    if !reversal.topics.is_empty() {
        if args.execute {
            execute(&mut reversal).await?;
        } else {
            print_line("Nothing was changed. Add --execute to carry this out.");
        }
    }
    let refused = reversal.refused.iter();
    let refused = Vec::from_iter(refused.map(|(name, why)| format!("the topic {name}: {why}")));
    if refused.is_empty() {
        Ok(String::new())
    } else {
        Err(refused.join("\n"))
    }
}

async fn execute(reversal: &mut Reversal) -> Result<(), String> {
    let result = reversal.execute().await;
    if !reversal.reversed.is_empty() {
        print_line(format!(
            "Closed to producers, and ready for `barnabas mirror`: {}.",
            reversal.reversed.join(", ")
        ));
        if reversal.topics.iter().any(|it| !it.tails.is_empty()) {
            print_line(
                "The replicas keep what is set aside in directories TOPIC-PARTITION.ID-stray, which \
                 their logs name. Read those with `barnabas dump-log`, and then delete them.",
            );
        }
        if (reversal.topics.iter()).any(|it| it.is_tiered && !it.tails.is_empty()) {
            print_line(
                "What is only in remote storage stays there until it expires. The logs of the \
                 leaders name its objects.",
            );
        }
    }
    result
}

fn describe(topic: &ReversedTopic) -> String {
    let name = &topic.name;
    if topic.tails.is_empty() {
        return format!("{name}: the source has all its records.");
    }
    let tails = topic
        .tails
        .iter()
        .map(|it| format!("\n  {}", describe_tail(it)));
    let of_tiers = if topic.is_tiered {
        "\n  The topic is tiered, so a partition can also give up earlier records: those of the same \
         remote segment, and of aborted transactions. Let the mirror catch up before you promote it."
    } else {
        ""
    };
    format!(
        "{name}: these records are set aside.{}{of_tiers}",
        String::from_iter(tails)
    )
}

fn describe_tail(tail: &Tail) -> String {
    let offsets = &tail.offsets;
    let reason = if tail.is_certain {
        "never reached the source"
    } else {
        "cannot be compared, since the source has deleted its older records"
    };
    let more = if tail.is_copied_again {
        " The topic is compacted, so the records before them are set aside and copied again too."
    } else {
        ""
    };
    format!(
        "Partition {}: the offsets {} to {} ({}) {reason}.{more}",
        tail.partition,
        offsets.start,
        offsets.end - 1,
        count(offsets.end - offsets.start)
    )
}
