//! Restores one topic into a running cluster: creates it closed to clients, gives the groups their
//! offsets, sends the saved batches to its leaders, and gives it its own options last.
//!
//! A cut is one restore point of the backup. The topic is closed by temporary options, with which
//! it accepts no batch from a producer, serves no consumer and deletes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::mpsc;

use super::RestoreArgs;
use super::earlier_topic;
use super::expiry::Retention;
use super::source::Source;
use super::text::{losses, offsets, print, progress, waiting};
use super::topic_groups::{self, NextCut};
use crate::tiered::client_options;
use barnabas_admin::configs::{ConfigChange, Keys, Resource, own_values};
use barnabas_admin::topics::{NewTopic, OverQuota};
use barnabas_admin::{Admin, Mode, Outcome};
use barnabas_backup::Fault;
use barnabas_backup::catalog::CutName;
use barnabas_backup::restoring::topic::{Append, GroupOffsets, source_checksum};
use barnabas_backup::restoring::{Damage, Download, Part, Patience, Piece, Selection};
use barnabas_base::TopicId;
use barnabas_client::{ClientError, Cluster, Retries, Target};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_metadata::restores::{TopicStage, options_while_restored};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::any_batch::AnyBatches;

/// The size of a page of DescribeTopicPartitions, which is Kafka's default.
const PARTITIONS_PER_RESPONSE: i32 = 2000;
/// How long an append is retried while its partition lacks a leader or its followers.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) async fn restore(args: &RestoreArgs, topic: &str) -> Result<(), String> {
    let name = args.name.as_deref().unwrap_or(topic);
    if is_internal_for_tools(name) {
        return Err(format!(
            "{name} belongs to the brokers: restore it under another name with --as"
        ));
    }
    let mut source = Source::for_topic(args, topic).await?;
    let mut target = NewLogs::connect(args, &source, name).await?;
    let is_begun = target.id.is_some();
    let mut stage = Some(TopicStage::Groups);
    if is_begun {
        let present = target.present_options().await?;
        source.begun = Some(target.begun_from(&present, &source.choices(), topic)?);
        stage = present
            .get(TopicStage::OPTION)
            .and_then(|it| TopicStage::from_value(it));
    }
    let cut = source.choose().await?;
    let selection = Selection::new(&cut, Some(topic));
    print(&format!(
        "{}\n{}",
        source.describe(&cut),
        offsets(&selection.logs)
    ));
    if args.source.at.is_none() && !is_begun {
        earlier_topic::check(&source, &selection).await?;
    }
    let image = cut.image().map_err(|why| why.to_string())?;
    let options = final_options(&image, topic, &args.topic_config);
    let new = target.plan(&selection, &image, &options);
    if !args.topic_config.is_empty() {
        target.check_options(&new, &options).await?;
    }
    let verb = if is_begun {
        "was restored in part, and will be completed"
    } else {
        "will be created"
    };
    let changes = args.topic_config.iter();
    let changes = String::from_iter(changes.map(|(key, value)| format!(" It gets {key}={value}.")));
    print(&format!(
        "The topic {name} {verb} with these offsets and its former options.{changes}"
    ));
    let retention = Retention::of(&options, &image, &source.config);
    for line in retention.describe_for_topic(cut.time_ms, clock::wall_ms()) {
        print(&line);
    }
    let original = target.find_original(&selection).await;
    if args.source.at.is_none() && original == Original::Exists {
        print(&format!(
            "This is a copy of the present topic {topic}. For a deleted one of that name, add --at with a time before its deletion."
        ));
    }
    // This precedes all downloads, because the cut can expire until the topic exists.
    if !is_begun {
        target.create(new, args.execute).await?;
    }
    let complete_cuts = source.catalog.choices(None, false);
    let next_cut = match complete_cuts.into_iter().rfind(|it| *it > cut.name()) {
        Some(name) => NextCut::Saved(name),
        None if original == Original::Deleted => NextCut::Due,
        None => NextCut::None,
    };
    if !args.execute {
        topic_groups::plan(args, &source, &selection, next_cut, stage).await?;
        print(&source.conclude(&cut).await?);
        return Ok(());
    }
    let mut is_any_unset = false;
    let fill = async {
        let groups = topic_groups::plan(args, &source, &selection, next_cut, stage).await;
        let groups = groups.map_err(Failure::Cluster)?;
        if stage == Some(TopicStage::Groups) {
            is_any_unset = !target
                .restore_groups(&groups)
                .await
                .map_err(Failure::Cluster)?;
        }
        target.load(&source, &selection).await
    };
    let failure = match fill.await {
        Ok(damage) => {
            losses(&damage).iter().for_each(|it| print(it));
            let opened = target.alter(opening_changes(&options), Mode::Execute);
            opened.await.err()
        }
        Err(Failure::Cluster(why)) => Some(why),
        Err(Failure::Backup(fault)) => Some(source.explain(fault, cut.name()).await),
    };
    if let Some(why) = failure {
        if target.is_open().await {
            return Err(format!(
                "{why}\nThe topic {name} is open to clients, so another command has probably finished it."
            ));
        }
        return Err(format!(
            "{why}\nThe topic {name} is unfinished, and closed to clients. Repeat the command, or delete the topic."
        ));
    }
    print(&if is_any_unset {
        format!("The topic {name} is restored, but not all offsets of its groups: see above.")
    } else {
        format!("The topic {name} is restored.")
    });
    Ok(())
}

/// What has become of the saved topic itself, with its name and id.
#[derive(PartialEq, Eq)]
enum Original {
    Exists,
    Deleted,
    /// The backup is that of another cluster, or this one does not respond.
    Unknown,
}

/// Why loading has failed: the backup cannot be read, or the cluster refuses the batches.
enum Failure {
    Backup(Fault),
    Cluster(String),
}

type Options = BTreeMap<String, String>;

/// The new topic in the cluster.
struct NewLogs<'a> {
    name: &'a str,
    admin: Admin,
    cluster: Cluster,
    /// The id of the topic; `None` until it exists.
    id: Option<TopicId>,
    /// The id of the leader, by partition index.
    leaders: BTreeMap<i32, i32>,
}

impl<'a> NewLogs<'a> {
    async fn connect(
        args: &RestoreArgs,
        source: &Source<'_>,
        name: &'a str,
    ) -> Result<Self, String> {
        let options = client_options(
            args.bootstrap_server.as_deref(),
            args.command_config.as_deref(),
            &source.config,
        )?;
        let failed = |why: ClientError| {
            format!(
                "the cluster at {} cannot be read: {}",
                options.bootstrap_servers,
                why.with_advice()
            )
        };
        let admin = Admin::new(Cluster::connect(options.clone()).await.map_err(failed)?);
        let cluster = Cluster::connect(options.clone()).await.map_err(failed)?;
        let mut this = Self {
            name,
            admin,
            cluster,
            id: None,
            leaders: BTreeMap::new(),
        };
        this.find_leaders().await.map_err(failed)?;
        Ok(this)
    }

    async fn find_leaders(&mut self) -> Result<(), ClientError> {
        self.cluster.refresh().await?;
        // Metadata responses hide the leaders of a topic that is being restored.
        let names = [self.name.to_owned()];
        let mut topics = self
            .admin
            .describe_topics(&names, PARTITIONS_PER_RESPONSE)
            .await?;
        if let Some(topic) = topics.pop().filter(|it| it.error.is_none()) {
            self.id.get_or_insert_with(|| topic.id.into());
            self.leaders = topic
                .partitions
                .iter()
                .filter_map(|it| Some((it.index, it.leader?)))
                .collect();
        }
        Ok(())
    }

    async fn find_original(&mut self, selection: &Selection<'_>) -> Original {
        let saved = &selection.logs[0].partition;
        let Ok(found) = self.admin.metadata(Some(&[&saved.name])).await else {
            return Original::Unknown;
        };
        if found
            .topics
            .iter()
            .any(|it| TopicId::from(it.id) == saved.id)
        {
            Original::Exists
        } else if found.cluster_id.as_ref() == Some(&selection.cut.cluster_id) {
            Original::Deleted
        } else {
            Original::Unknown
        }
    }

    /// Returns the topic as it is to be created, with the options that close it. It gets `own` at the
    /// end.
    fn plan(&self, selection: &Selection<'_>, image: &MetadataImage, own: &Options) -> NewTopic {
        let saved = &selection.logs[0].partition;
        let mut options = own.clone();
        // Leave out, until the end, the options that would conflict with the temporary retention: a
        // local retention must not exceed that of the whole log, or differ from it without uploads.
        options.retain(|name, value| !is_deferred(name, value));
        options.extend(
            closing_options(selection.cut.name(), &saved.name).map(|it| (it.0.to_owned(), it.1)),
        );
        options.insert(
            TopicStage::OPTION.to_owned(),
            TopicStage::Groups.value().to_owned(),
        );
        let replicas = image
            .partition(&saved.name, 0)
            .map_or(1, |it| it.replicas.len());
        let new = NewTopic {
            name: self.name.to_owned(),
            partitions: selection.logs.len().try_into().ok(),
            replicas: replicas.min(self.admin.nodes().len()).try_into().ok(),
            assignment: Vec::new(),
            options: options.into_iter().collect(),
        };
        if replicas > self.admin.nodes().len() {
            print(&format!(
                "The topic had {replicas} replicas, and gets only {}: so many brokers run.",
                self.admin.nodes().len()
            ));
        }
        new
    }

    /// Fails if the cluster would refuse the options at the end. The closing options replace some of
    /// them, so a mistake in those would otherwise show only after all records are loaded.
    async fn check_options(&mut self, new: &NewTopic, own: &Options) -> Result<(), String> {
        if self.id.is_some() {
            return self.alter(opening_changes(own), Mode::Validate).await;
        }
        let opened = [NewTopic {
            options: own.clone().into_iter().collect(),
            ..new.clone()
        }];
        let outcomes = self
            .admin
            .create_topics(&opened, Mode::Validate, OverQuota::Delay);
        only(outcomes.await, "the topic cannot be created")
    }

    /// The options that are set for the existing topic.
    async fn present_options(&mut self) -> Result<Options, String> {
        let resource = [Resource::topic(self.name)];
        let entries = self.admin.describe_configs(&resource, Keys::All).await;
        let entries = only(entries, "the options of the topic cannot be read")?;
        Ok(own_values(&resource[0], entries))
    }

    /// Whether the topic surely lacks the options that close it.
    async fn is_open(&mut self) -> bool {
        let [(closing, value), ..] = options_while_restored(0);
        let present = self.present_options().await;
        present.is_ok_and(|it| it.get(closing) != Some(&value))
    }

    /// Returns the cut from which an interrupted run of this command has begun to restore the
    /// topic. Fails if the existing topic has another origin.
    fn begun_from(
        &self,
        present: &Options,
        cuts: &[CutName],
        topic: &str,
    ) -> Result<CutName, String> {
        let fits = |cut: &CutName| {
            closing_options(*cut, topic)
                .iter()
                .all(|it| present.get(it.0) == Some(&it.1))
        };
        cuts.iter().copied().find(fits).ok_or_else(|| format!(
                "the topic {} exists: delete it, or choose another name with --as. If it was created again after a \
                 deletion, also name a time before that with --at",
                self.name
            ))
    }

    /// Creates the closed topic, or only validates that in a dry run.
    async fn create(&mut self, new: NewTopic, is_executed: bool) -> Result<(), String> {
        // An empty append tests the permission first, so that a user who lacks it does not leave a
        // closed topic behind.
        let probe = self
            .cluster
            .call(Target::Any, &Append::default().to_request())
            .await;
        if probe.map_err(|why| why.to_string())?.error_code
            == ErrorCode::ClusterAuthorizationFailed.code()
        {
            return Err("a restore needs ClusterAction on the cluster: log in as a super user with --command-config".to_owned());
        }
        let mode = if is_executed {
            Mode::Execute
        } else {
            Mode::Validate
        };
        only(
            self.admin
                .create_topics(&[new], mode, OverQuota::Delay)
                .await,
            "the topic cannot be created",
        )
    }

    /// Gives the groups their offsets, and then lets consumers fetch those. Returns whether all
    /// groups have them.
    async fn restore_groups(&mut self, groups: &[GroupOffsets]) -> Result<bool, String> {
        let id = self.wait_for_id().await?;
        let unset = topic_groups::restore(&mut self.cluster, id, groups).await?;
        if !unset.is_empty() {
            // The stage stays, so that a repeated command tries these groups again.
            topic_groups::print_unset(&unset, self.name);
            return Ok(false);
        }
        let next_stage = [(TopicStage::OPTION, Some(TopicStage::Records.value()))];
        self.alter(next_stage.into(), Mode::Execute).await?;
        Ok(true)
    }

    /// The id of the topic, which a broker may learn only a moment after the creation.
    async fn wait_for_id(&mut self) -> Result<TopicId, String> {
        let mut retries = Retries::new(PATIENCE);
        loop {
            self.find_leaders().await.map_err(|why| why.to_string())?;
            if let Some(id) = self.id {
                return Ok(id);
            }
            if !retries.wait().await {
                return Err("the brokers do not list the new topic".to_owned());
            }
        }
    }

    /// Streams the saved batches from the store to the leaders, remote segments first. Then it
    /// sends each partition its start and end offset.
    async fn load(
        &mut self,
        source: &Source<'_>,
        selection: &Selection<'_>,
    ) -> Result<Damage, Failure> {
        let report = waiting();
        let mut download = Download::of(selection);
        download.tolerance = source.tolerance();
        download.patience = Patience::Unlimited(&report);

        // An empty append returns how much an earlier run has loaded.
        let mut nexts = Vec::new();
        for (log, skipped) in selection.logs.iter().zip(&mut download.ends) {
            let mut next = Append {
                partition: log.partition.partition,
                ..Append::default()
            };
            next.after = self.append(next.clone()).await?;
            *skipped = next.after.max(*skipped);
            nexts.push(next);
        }
        let (sender, mut receiver) = mpsc::channel::<Part>(1);
        let read = async {
            let archive = &source.archive;
            let of_segments = progress("Of the remote segments, loaded");
            let mut damage = download
                .read_segments(archive, &sender, &of_segments)
                .await?;
            damage.extend(download.run(archive, sender, &progress("Loaded")).await?);
            Ok(damage)
        };
        let write = async {
            while let Some(part) = receiver.recv().await {
                for piece in part.pieces {
                    self.append_piece(&mut nexts[piece.log], piece).await?;
                }
            }
            Ok(())
        };
        let (damage, ()) = tokio::try_join!(async { read.await.map_err(Failure::Backup) }, write)?;
        for (log, next) in selection.logs.iter().zip(nexts) {
            self.append(Append {
                log_start: log.log_start,
                end: log.copy.end,
                ..next
            })
            .await?;
        }
        Ok(damage)
    }

    /// Sends the next batches of a partition, or that they are lost. `next` is the partition's next
    /// request, still without content.
    async fn append_piece(&mut self, next: &mut Append, piece: Piece) -> Result<(), Failure> {
        let mut append = next.clone();
        if let Some(batches) = piece.batches {
            let Some(last) = AnyBatches::new(&batches).flatten().last() else {
                return Ok(());
            };
            next.after = last.last_offset() + 1;
            append.batches = batches;
        } else {
            next.last_gap = piece.offsets.start;
            append.lost_until = piece.offsets.end;
        }
        self.append(append).await.map(drop)
    }

    /// Sends one append to the leader of its partition, and retries while the leader changes. Returns
    /// the offset at which to resume, or 0 from a broker of version 0.6.0.
    async fn append(&mut self, mut append: Append) -> Result<i64, Failure> {
        let mut retries = Retries::new(PATIENCE);
        let mut why = "it has no leader".to_owned();
        loop {
            if let Some((id, leader)) = self.id.zip(self.leaders.get(&append.partition).copied()) {
                append.topic = id;
                match self
                    .cluster
                    .call_once(Target::Broker(leader), &append.to_request(), 0)
                    .await
                {
                    Ok(response) if response.error_code == 0 => {
                        let offset = response.content.first_chunk();
                        return Ok(offset.map_or(0, |it| i64::from_be_bytes(*it)));
                    }
                    Ok(response) => {
                        why = String::from_utf8_lossy(&response.content).into_owned();
                        if ![ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownTopicId]
                            .map(ErrorCode::code)
                            .contains(&response.error_code)
                        {
                            break;
                        }
                    }
                    Err(error) => why = error.to_string(),
                }
            }
            if !retries.wait().await {
                break;
            }
            // If this failure lasts, the next attempt runs into it too and reports it.
            let _ = self.find_leaders().await;
        }
        Err(Failure::Cluster(format!(
            "{}-{} cannot be written: {why}",
            self.name, append.partition
        )))
    }

    /// Sets options of the topic, and removes those without a value.
    async fn alter(
        &mut self,
        values: BTreeMap<&str, Option<&str>>,
        mode: Mode,
    ) -> Result<(), String> {
        let change = ConfigChange::new(Resource::topic(self.name), values);
        only(
            self.admin.alter_configs(&[change], mode).await,
            "the options of the topic cannot be set",
        )
    }
}

/// The options that the topic gets when it opens: the saved ones, with those of `--topic-config`.
fn final_options(image: &MetadataImage, topic: &str, changes: &[(String, String)]) -> Options {
    let saved = image.configs.options_of(&Resource::topic(topic));
    let mut options = saved.map(|it| Options::clone(it)).unwrap_or_default();
    options.retain(|name, _| !name.ends_with(".replication.throttled.replicas"));
    options.extend(changes.iter().cloned());
    options
}

/// The changes that open the topic to clients, by replacing the temporary options with its own.
fn opening_changes(own: &Options) -> BTreeMap<&str, Option<&str>> {
    let mut values = BTreeMap::from(options_while_restored(0).map(|it| (it.0, None)));
    values.insert(TopicStage::OPTION, None);
    values.extend(
        own.iter()
            .map(|(name, value)| (name.as_str(), Some(value.as_str()))),
    );
    values
}

/// The temporary options that close the topic. They contain a checksum of the cut and the source
/// topic, by which a repeated command recognizes its own unfinished topic.
fn closing_options(cut: CutName, topic: &str) -> [(&'static str, String); 4] {
    options_while_restored(source_checksum(cut, topic))
}

/// Whether a saved option is set only at the end of the restore.
fn is_deferred(name: &str, value: &str) -> bool {
    name == "remote.log.copy.disable" || (name == "local.retention.ms" && value == "-1")
}

/// The outcome of a call about one thing. `failure` is the beginning of the error message.
fn only<T>(outcomes: Result<Vec<Outcome<T>>, ClientError>, failure: &str) -> Result<T, String> {
    let outcome = outcomes
        .map_err(|why| format!("{failure}: {why}"))?
        .pop()
        .ok_or(failure)?;
    outcome.map_err(|why| format!("{failure}: {}", why.message_or_default()))
}
