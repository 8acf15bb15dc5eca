//! Opens the backup, and chooses a cut. If objects of that cut are missing or damaged, it searches
//! for an older cut that is intact.
//!
//! A cut is one restore point of the backup. The catalog is the listing of the backup's objects.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::text::{age, describe_at, losses, print, progress, size, time, waiting};
use super::{RestoreArgs, SourceArgs};
use barnabas_backup::catalog::{CUTS, Catalog, CutName, round_of_pack};
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::{
    Damage, Download, Part, Patience, Selection, Tolerance, unfinished_job,
};
use barnabas_backup::{Archive, Fault, Key};
use barnabas_base::units::counted;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::URL_OPTION;
use barnabas_tiered_storage::objects::Objects;
use barnabas_tiered_storage::store;

/// Without `--execute`, a backup up to this size is downloaded to check it. Of a larger one, only
/// the names and sizes of its objects are checked.
const PLAN_BYTES_MAX: i64 = 1 << 30;
/// The search for a cut prints a line of progress after this many cuts.
const CUTS_FOR_A_LINE: u32 = 200;

/// An opened backup, with the arguments that select a cut in it.
pub(super) struct Source<'a> {
    args: &'a SourceArgs,
    /// The topic of `--topic`, or `None` for the whole cluster.
    topic: Option<&'a str>,
    /// Whether missing or damaged objects are left out.
    allows_loss: bool,
    /// The cut of an interrupted restore of a topic, which is then the only choice.
    pub(super) begun: Option<CutName>,
    pub(super) config: BrokerConfig,
    /// The location of the store, for messages.
    pub(super) store: String,
    pub(super) archive: Archive,
    pub(super) catalog: Catalog,
}

impl<'a> Source<'a> {
    /// Opens the backup for the restore of a cluster. If that was interrupted, the options have
    /// worked before, and this waits for a store that fails.
    pub(super) async fn for_cluster(args: &'a RestoreArgs) -> Result<Self, String> {
        let (config, _) = args.source.node.load()?;
        let report = waiting();
        let patience = if args.execute && unfinished_job(&config).is_some() {
            Patience::Unlimited(&report)
        } else {
            Patience::Brief
        };
        Ok(Self {
            allows_loss: args.allow_loss,
            ..Self::open(&args.source, patience).await?
        })
    }

    pub(super) async fn for_topic(args: &'a RestoreArgs, topic: &'a str) -> Result<Self, String> {
        Ok(Self {
            topic: Some(topic),
            allows_loss: args.allow_loss,
            ..Self::open(&args.source, Patience::Brief).await?
        })
    }

    pub(super) async fn open(args: &'a SourceArgs, patience: Patience<'_>) -> Result<Self, String> {
        if let Some(at) = args.at {
            print(&describe_at(at));
        }
        let (config, location) = args.node.load()?;
        let key = Arc::new(Key::read(&config).map_err(|why| why.to_string())?);
        let archive = Archive {
            objects: Objects(store::open_existing(&location, &config)?),
            key,
        };
        let catalog = match patience {
            Patience::Brief => archive.list_all().await,
            Patience::Unlimited(_) => patience.retry(|| archive.list_all()).await,
        };
        let catalog = catalog.map_err(|why| format!("{location} cannot be read: {why}"))?;
        Ok(Self {
            args,
            topic: None,
            allows_loss: false,
            begun: None,
            config,
            store: location.to_string(),
            archive,
            catalog,
        })
    }

    pub(super) fn tolerance(&self) -> Tolerance {
        Tolerance {
            accepts_more: self.allows_loss,
            ..Tolerance::default()
        }
    }

    /// The cuts that the arguments allow, in the order of preference.
    pub(super) fn choices(&self) -> Vec<CutName> {
        let mut choices = self
            .catalog
            .choices(self.args.at, self.args.allow_incomplete);
        choices.retain(|it| self.begun.is_none_or(|begun| *it == begun));
        choices
    }

    /// Returns the newest cut that the arguments allow. If it lacks objects, this fails and
    /// suggests an older cut, because the operator has to accept the loss of the later records.
    pub(super) async fn choose(&mut self) -> Result<Cut, String> {
        for (count, name) in (1..).zip(self.choices()) {
            print_search(count, name);
            match self.read_cut(name).await {
                Ok(Some(cut)) => return Ok(cut),
                Ok(None) => {}
                Err(fault) if fault.is_loss() && self.allows_loss => print(&format!(
                    "The cut of {} is left out: {fault}.",
                    time(name.time_ms)
                )),
                Err(fault) => return Err(self.explain(fault, name).await),
            }
        }
        let store = &self.store;
        let all = self.catalog.choices(None, self.args.allow_incomplete);
        let is_pack = |key: &String| round_of_pack(key).is_some();
        Err(match (all.iter().map(|it| it.time_ms).min(), self.topic) {
            _ if self.catalog.cuts.is_empty() && self.catalog.sizes.keys().any(is_pack) => format!(
                "{store} has records of a backup, but no cut, without which they cannot be restored: \
                 the first cut was not written, or the objects in {CUTS} were deleted and must be put back"
            ),
            _ if self.catalog.cuts.is_empty() => format!(
                "{store} has no backup: check {URL_OPTION}, and that the brokers have backup.enable=true"
            ),
            (None, _) => format!(
                "the first backup in {store} is not complete; --allow-incomplete takes what it has"
            ),
            (Some(oldest), Some(topic))
                if self.choices() != self.catalog.choices(self.args.at, true) =>
            {
                format!(
                    "no complete cut since {} has the topic {topic}; --allow-incomplete also searches the others",
                    time(oldest)
                )
            }
            (Some(oldest), Some(topic)) if !self.choices().is_empty() => {
                format!("no cut since {} has the topic {topic}", time(oldest))
            }
            (Some(oldest), _) => format!("the backup goes back only to {}", time(oldest)),
        })
    }

    /// Reads a cut, and checks in the catalog that its objects exist. Returns `None` for a cut that
    /// lacks the topic.
    async fn read_cut(&self, name: CutName) -> Result<Option<Cut>, Fault> {
        let read = || self.archive.read_cut(name);
        let cut = Patience::Brief.retry(read).await?;
        let selection = Selection::new(&cut, self.topic);
        if let Some(topic) = self.topic
            && (selection.logs.is_empty() || cut.image()?.is_being_restored(topic))
        {
            return Ok(None);
        }
        if self.allows_loss {
            return Ok(Some(cut));
        }
        selection.check_packs(&self.catalog)?;
        if !self.args.allow_incomplete {
            selection.check_segments(&self.catalog)?;
        }
        Ok(Some(cut))
    }

    /// Downloads and checks all objects of a selection, and discards their contents.
    pub(super) async fn read_all(&self, selection: &Selection<'_>) -> Result<(), Fault> {
        let (nowhere, _) = mpsc::channel(1);
        selection
            .read(&self.archive, nowhere.clone(), &progress("Checked"))
            .await?;
        selection
            .read_segments(
                &self.archive,
                nowhere,
                &progress("Of the remote segments, checked"),
            )
            .await
    }

    /// Downloads and checks the objects of a cut if they are small, and returns what is lost.
    async fn read_if_small(&self, cut: &Cut) -> Result<Option<Damage>, Fault> {
        let selection = Selection::new(cut, self.topic);
        if selection.bytes() + selection.segment_bytes() > PLAN_BYTES_MAX {
            return Ok(None);
        }
        let (nowhere, _) = mpsc::channel::<Part>(1);
        let mut download = Download::of(&selection);
        download.tolerance = self.tolerance();
        let mut damage = download.run(&self.archive, nowhere, &|_, _| {}).await?;
        damage.extend(self.check_segments(cut, Patience::Brief).await?);
        Ok(Some(damage))
    }

    /// Downloads and checks the remote segments of a cut if they are small, and returns those that
    /// are lost. A restore leaves them where they are, so it would not read them otherwise.
    pub(super) async fn check_segments(
        &self,
        cut: &Cut,
        patience: Patience<'_>,
    ) -> Result<Damage, Fault> {
        let selection = Selection::new(cut, self.topic);
        if self.args.allow_incomplete || selection.segment_bytes() > PLAN_BYTES_MAX {
            return Ok(selection.lost_segments(&self.catalog));
        }
        let (nowhere, _) = mpsc::channel::<Part>(1);
        let mut download = Download::of(&selection);
        download.tolerance = self.tolerance();
        download.patience = patience;
        download
            .read_segments(&self.archive, &nowhere, &|_, _| {})
            .await
    }

    /// Checks a small backup by reading it, and returns the last lines of the output of a dry run.
    pub(super) async fn conclude(&mut self, cut: &Cut) -> Result<String, String> {
        let checked = match self.read_if_small(cut).await {
            Ok(Some(damage)) => losses(&damage)
                .unwrap_or_else(|| "The objects were read, and are intact.".to_owned()),
            Ok(None) if self.allows_loss => {
                "The objects were not read. The restore names the lost offsets at its end."
                    .to_owned()
            }
            Ok(None) => "The objects exist; `barnabas backup verify` also reads them.".to_owned(),
            Err(fault) => return Err(self.explain(fault, cut.name()).await),
        };
        Ok(format!(
            "{checked}\nNothing was changed. To restore, repeat the command with --execute."
        ))
    }

    /// Returns the message for a fault of a cut. If an object is missing or damaged, the message
    /// suggests the last cut that is intact.
    pub(super) async fn explain(&mut self, fault: Fault, failed: CutName) -> String {
        if !fault.is_loss() || self.allows_loss {
            return fault.to_string();
        }
        let cut_time = time(failed.time_ms);
        print(&format!(
            "In the cut of {cut_time}, {fault}. Searching for an older cut that is whole."
        ));
        let message = format!(
            "the cut of {cut_time} cannot be restored as it is: {fault}.\n\
             `barnabas restore --allow-loss` loads all that is readable, and names the lost offsets, \
             if there are any."
        );
        let mut last = fault;
        let older = self.choices().into_iter().filter(|it| *it < failed);
        for (count, name) in (1..).zip(older) {
            if let Some(key) = last.lost_object() {
                // The cuts since a pack was written name it too, so they are not even read.
                if round_of_pack(key).is_some_and(|it| it <= name.id) {
                    continue;
                }
                // Without the lost object in the catalog, other cuts that need it fail before any
                // download.
                self.catalog.sizes.remove(key);
            }
            print_search(count, name);
            let checked = match self.read_cut(name).await {
                Ok(Some(cut)) => self.read_if_small(&cut).await,
                Ok(None) => continue,
                Err(fault) => Err(fault),
            };
            match checked {
                Ok(_) => {
                    return format!(
                        "{message}\nThe last whole cut is {} old. Choose it with --at {}",
                        age(name.time_ms),
                        time(name.time_ms)
                    );
                }
                Err(fault) if fault.is_loss() => last = fault,
                Err(fault) => {
                    return format!("{message}\nThe older cuts cannot be checked: {fault}");
                }
            }
        }
        format!("{message}\nNo older cut is whole.")
    }

    pub(super) fn describe(&self, cut: &Cut) -> String {
        let selection = Selection::new(cut, self.topic);
        let all = self.catalog.choices(None, true);
        let complete = self.catalog.choices(None, false);
        let mut lines = vec![
            format!(
                "The backup of the cluster {} in {} goes back to {}.",
                cut.cluster_id,
                self.store,
                time(complete.last().map_or(cut.time_ms, |it| it.time_ms))
            ),
            format!(
                "The cut of {} is {} old. What was written after it is not restored.",
                time(cut.time_ms),
                age(cut.time_ms)
            ),
            format!(
                "It has {} with {} to load, and {} in remote segments.",
                counted(selection.logs.len(), "partition"),
                size(selection.bytes()),
                size(selection.segment_bytes())
            ),
        ];
        if !cut.is_complete {
            lines.push(
                "It is incomplete: some partitions may be older, and transactions torn.".to_owned(),
            );
        } else if let Some(newer) = all
            .first()
            .filter(|it| !it.is_complete && self.args.at.is_none())
        {
            lines.push(format!(
                "Incomplete cuts reach up to {}; --allow-incomplete may restore newer records from them.",
                time(newer.time_ms)
            ));
        }
        lines.extend(
            selection
                .check_segments(&self.catalog)
                .err()
                .map(|why| format!("Remote records are lost: {why}.")),
        );
        lines.join("\n")
    }
}

fn print_search(count: u32, name: CutName) {
    if count.is_multiple_of(CUTS_FOR_A_LINE) {
        print(&format!("Searching the cuts before {}", time(name.time_ms)));
    }
}
