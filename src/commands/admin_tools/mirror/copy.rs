//! `barnabas mirror` without a subcommand: copies until a signal ends it.

use std::time::Duration;

use clap::Args;

use super::arguments::{GroupArgs, SourceArgs, TargetArgs};
use super::extras::ExtraArgs;
use crate::signals::stop_signal;
use crate::values;
use barnabas_base::logging::info;
use barnabas_config::key;
use barnabas_config::topic::TOPIC_KEYS;
use barnabas_mirror::{Mirror, Selection, Settings};

const LOGGER: &str = "barnabas::mirror";

#[derive(Debug, Args)]
pub(super) struct CopyArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    target: TargetArgs,
    /// The topics to copy: names, or regular expressions for whole names, separated by commas.
    #[arg(
        long,
        alias = "topic",
        value_name = "PATTERN,...",
        value_delimiter = ','
    )]
    #[arg(required = true)]
    topics: Vec<String>,
    /// Leave out these topics.
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    exclude_topics: Vec<String>,
    #[command(flatten)]
    groups: GroupArgs,
    #[command(flatten)]
    extras: ExtraArgs,
    /// The replicas of new topics. [default: as at the source and at least 3, but at most one for each broker]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// An option that all copies get in place of their source's; can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = topic_option)]
    topic_config: Vec<(String, String)>,
    /// The most bytes to read from the source each second, such as 20MB. [default: no limit]
    #[arg(long, value_name = "BYTES", value_parser = values::byte_rate)]
    max_rate: Option<f64>,
    /// How often to look for new topics, partitions and offsets of groups.
    #[arg(long, value_name = "TIME", value_parser = values::interval, default_value = "2s")]
    interval: Duration,
}

pub(super) async fn run(args: &CopyArgs) -> Result<String, String> {
    let settings = args.settings()?;
    let stopped = stop_signal()?;
    let copy = async {
        let source = settings.source.bootstrap_servers.clone();
        let target = settings.target.bootstrap_servers.clone();
        let extras = args
            .extras
            .connect(&args.source, &args.target, &settings.groups);
        let extras = Box::pin(extras).await?;
        let mirror = Mirror::start(settings).await?;
        info!("mirroring from {source} to {target}");
        let extras = Box::pin(extras.run(mirror.handle(), args.interval));
        tokio::select! {
            biased;
            never = extras => match never {},
            never = mirror.run() => match never {},
        }
    };
    tokio::select! {
        biased;
        _ = stopped => Ok(String::new()),
        failure = copy => failure,
    }
}

impl CopyArgs {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a rate is a whole number of at most 1e15"
    )]
    fn settings(&self) -> Result<Settings, String> {
        Ok(Settings {
            source: self.source.options()?,
            target: self.target.options()?,
            topics: Selection::new(&self.topics, &self.exclude_topics)?,
            groups: self.groups.selection()?,
            replication_factor: self.replication_factor,
            topic_options: self.topic_config.clone(),
            bytes_per_second: self.max_rate.map(|it| it as u64),
            waits_for_acls: self.extras.acls,
            interval: self.interval,
        })
    }
}

fn topic_option(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write KEY=VALUE")?;
    let key = key::find(TOPIC_KEYS, name).ok_or_else(|| format!("topics have no option {name}"))?;
    key.parse(value).map_err(|why| why.message)?;
    Ok((name.to_owned(), value.to_owned()))
}
