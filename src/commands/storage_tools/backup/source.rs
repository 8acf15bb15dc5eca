//! Opens the backup, and chooses a cut. If objects of that cut are missing or damaged, it searches
//! for an older cut that is intact.
//!
//! A cut is one restore point of the backup. The catalog is the listing of the backup's objects.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::SourceArgs;
use super::text::{age, describe_at, print, progress, size, time};
use barnabas_backup::catalog::{Catalog, CutName};
use barnabas_backup::cut::Cut;
use barnabas_backup::restoring::Selection;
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
    pub(super) config: BrokerConfig,
    /// The location of the store, for messages.
    pub(super) store: String,
    pub(super) archive: Archive,
    pub(super) catalog: Catalog,
}

impl<'a> Source<'a> {
    pub(super) async fn open(args: &'a SourceArgs, topic: Option<&'a str>) -> Result<Self, String> {
        if let Some(at) = args.at {
            print(&describe_at(at));
        }
        let (config, location) = args.node.load()?;
        let key = Arc::new(Key::read(&config).map_err(|why| why.to_string())?);
        let archive = Archive {
            objects: Objects(store::open_existing(&location, &config)?),
            key,
        };
        let catalog = archive
            .list_all()
            .await
            .map_err(|why| format!("{location} cannot be read: {why}"))?;
        Ok(Self {
            args,
            topic,
            config,
            store: location.to_string(),
            archive,
            catalog,
        })
    }

    /// The cuts that the arguments allow, in the order of preference.
    pub(super) fn choices(&self) -> Vec<CutName> {
        self.catalog
            .choices(self.args.at, self.args.allow_incomplete)
    }

    /// Returns the newest cut that the arguments allow. If it lacks objects, this fails and
    /// suggests an older cut, because the operator has to accept the loss of the later records.
    pub(super) async fn choose(&mut self) -> Result<Cut, String> {
        for (count, name) in (1..).zip(self.choices()) {
            if count % CUTS_FOR_A_LINE == 0 {
                print(&format!("Searching the cuts before {}", time(name.time_ms)));
            }
            match self.read_cut(name).await {
                Ok(Some(cut)) => return Ok(cut),
                Ok(None) => {}
                Err(fault) => return Err(self.explain(fault, name).await),
            }
        }
        let store = &self.store;
        let all = self.catalog.choices(None, self.args.allow_incomplete);
        Err(match (all.iter().map(|it| it.time_ms).min(), self.topic) {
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
        let cut = self.archive.read_cut(name).await?;
        let selection = Selection::new(&cut, self.topic);
        if let Some(topic) = self.topic
            && (selection.logs.is_empty() || cut.image()?.is_being_restored(topic))
        {
            return Ok(None);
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

    /// Downloads and checks the objects of a cut if they are small. Returns whether it did.
    pub(super) async fn read_if_small(&self, cut: &Cut) -> Result<bool, Fault> {
        let selection = Selection::new(cut, self.topic);
        let (nowhere, _) = mpsc::channel(1);
        let is_small = selection.bytes() + selection.segment_bytes() <= PLAN_BYTES_MAX;
        if is_small {
            selection.read(&self.archive, nowhere, &|_, _| {}).await?;
            self.check_small_segments(cut).await?;
        }
        Ok(is_small)
    }

    /// Downloads and checks the remote segments of a cut if they are small. A restore leaves them
    /// where they are, so it would not read them otherwise.
    pub(super) async fn check_small_segments(&self, cut: &Cut) -> Result<(), Fault> {
        let selection = Selection::new(cut, self.topic);
        let (nowhere, _) = mpsc::channel(1);
        if self.args.allow_incomplete || selection.segment_bytes() > PLAN_BYTES_MAX {
            return Ok(());
        }
        selection
            .read_segments(&self.archive, nowhere, &|_, _| {})
            .await
    }

    /// Checks a small backup by reading it, and returns the last lines of the output of a dry run.
    pub(super) async fn conclude(&mut self, cut: &Cut) -> Result<String, String> {
        let checked = match self.read_if_small(cut).await {
            Ok(true) => "The objects were read, and are intact.",
            Ok(false) => "The objects exist; `barnabas backup verify` also reads them.",
            Err(fault) => return Err(self.explain(fault, cut.name()).await),
        };
        Ok(format!(
            "{checked}\nNothing was changed. To restore, repeat the command with --execute."
        ))
    }

    /// Returns the message for a fault of a cut. If an object is missing or damaged, the message
    /// suggests the last cut that is intact.
    pub(super) async fn explain(&mut self, fault: Fault, failed: CutName) -> String {
        if !fault.is_loss() {
            return fault.to_string();
        }
        let message = format!(
            "the cut of {} cannot be restored: {fault}.",
            time(failed.time_ms)
        );
        let mut last = fault;
        for name in self.choices().into_iter().filter(|it| *it < failed) {
            // Without the lost object in the catalog, other cuts that need it fail before any
            // download.
            if let Some(key) = last.lost_object() {
                self.catalog.sizes.remove(key);
            }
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
        format!(
            "{message}\nNo older cut is whole. Single topics may be: try `barnabas restore --topic`."
        )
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
