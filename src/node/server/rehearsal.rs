//! The steps of a start that only read, for `barnabas check`. A start ends at the first refusal;
//! here every step runs. No step writes, takes a lock or opens a socket, so another process may be
//! running on the same directories.

use super::authentication::NodeSasl;
use super::declared::Declarations;
use super::fault::Fault;
use super::preflight::{self, StartPlan};
use super::{authorization, membership, security_hints, unusable_options};
use barnabas_authentication::tls::TlsListeners;
use barnabas_config::{BrokerConfig, Membership};
use barnabas_log::layout::META_PROPERTIES;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::disk::Disk;
use barnabas_quorum::MetadataCopy;
use barnabas_tiered_storage::store;

/// A step that can refuse a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Authorizer,
    DeclaredResources,
    Directories,
    Tls,
    Sasl,
    Store,
}

/// What a start would find. Its warnings go to the log.
#[derive(Default)]
pub struct Rehearsal {
    /// Each message is the one with which the start would end.
    pub refusals: Vec<(Step, String)>,
    /// The misspelled name that one of these refusals is about.
    pub refused_misspelling: Option<String>,
    /// The errors that a start would log before it goes on.
    pub unusable_options: Vec<String>,
    /// The metadata in the directories; `None` if these are refused or not formatted.
    pub metadata: Option<MetadataImage>,
    /// Whether a start would be refused only because the directories are not formatted.
    pub cannot_format: bool,
    /// The parts of the metadata log that could not be read.
    pub damage: Vec<String>,
}

impl Rehearsal {
    pub fn run(config: &BrokerConfig) -> Self {
        let mut usable = config.clone();
        let mut rehearsal = Self {
            unusable_options: unusable_options::reset(&mut usable),
            ..Self::default()
        };
        let config = &usable;
        security_hints::warn_of_ineffective_options(config);
        rehearsal.note(Step::Authorizer, authorization::new_authorizer(config));
        let has_authorizer = !config.authorizer_class_name.trim().is_empty();
        let declared = Declarations::read(config, has_authorizer, &[], false);
        rehearsal.note(Step::DeclaredResources, declared);
        let membership = rehearsal.read_directories(config);
        let membership = membership.unwrap_or_else(|| membership::presume(config));
        let tls = TlsListeners::load(config);
        let tls = tls.and_then(|tls| tls.check_between_nodes(config, membership));
        let tls = tls.map_err(|(listener, source)| Fault::Tls { listener, source });
        rehearsal.note(Step::Tls, tls);
        let sasl = NodeSasl::load(config, membership.is_only_voter());
        rehearsal.note(Step::Sasl, sasl);
        if let Some(location) = config.remote_store().filter(|_| config.roles.broker) {
            rehearsal.note(Step::Store, store::check(&location, config));
        }
        rehearsal
    }

    /// Checks the options against the directories, and reads the metadata. Returns `None` if the
    /// check fails.
    fn read_directories(&mut self, config: &BrokerConfig) -> Option<Membership> {
        let dir = Disk.absolute(config.metadata_dir().unwrap_or_default().as_ref());
        let is_formatted = Disk.exists(&dir.join(META_PROPERTIES));
        let checked = preflight::check(config);
        if let Err(preflight::Fault::Misspelled(misspelling, _)) = &checked {
            self.refused_misspelling = Some(misspelling.written.clone());
        }
        let plan = match checked {
            // The file may be checked on another machine than that of its node.
            Err(fault) if !is_formatted && is_about_formatting(&fault) => {
                self.cannot_format = true;
                return None;
            }
            checked => self.note(Step::Directories, checked)?,
        };
        if is_formatted {
            self.read_metadata(&plan);
        }
        Some(plan.membership)
    }

    fn read_metadata(&mut self, plan: &StartPlan) {
        let read = || MetadataCopy::read(Disk, &plan.metadata_dir);
        // A running node may have been writing a batch, or deleting a segment, so a failed or
        // damaged read is repeated once.
        let intact = read().ok().filter(|copy| copy.damage.is_empty());
        let copy = intact.map_or_else(read, Ok);
        let Some(mut copy) = self.note(Step::Directories, copy) else {
            return;
        };
        // `format` may have written its records into every directory. Beside partitions they are no
        // sign of a new node, and would hide that the metadata log is missing.
        let has_run = plan
            .log_dirs
            .iter()
            .any(|dir| preflight::has_partitions(dir));
        if !has_run && copy.image.features.enabled_levels().next().is_none() {
            for record in plan.bootstrap_records.iter().flatten() {
                // Replaying feature levels and users cannot fail in an empty image.
                let _ = copy.image.replay(record);
            }
        }
        self.metadata = Some(copy.image);
        self.damage = copy.damage;
    }

    /// Returns the value of `result`, or records its error as a refusal of `step`.
    fn note<T>(&mut self, step: Step, result: Result<T, impl ToString>) -> Option<T> {
        let refuse = |fault| self.refusals.push((step, ToString::to_string(&fault)));
        result.map_err(refuse).ok()
    }
}

/// The refusal for misspelled options, which needs neither the files nor the directories of a node.
pub fn check_option_names(config: &BrokerConfig) -> Result<(), String> {
    preflight::check_names(config, membership::presume(config)).map_err(|fault| fault.to_string())
}

/// Whether a start is refused only because it would have to format its directories.
fn is_about_formatting(fault: &preflight::Fault) -> bool {
    use preflight::Fault;
    matches!(
        fault,
        Fault::NoClusterId(None)
            | Fault::FormattingDisabled(_)
            | Fault::Membership(membership::Fault::NotFormattedAsVoter(None))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_metadata::bootstrap::feature_records;
    use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
    use barnabas_os::testkit::TempDir;
    use barnabas_quorum::{PARTITION_DIR, write_bootstrap_records};

    #[test]
    fn the_records_of_format_do_not_stand_in_for_the_metadata_of_partitions() {
        let scratch = TempDir::new();
        let version = MetadataVersion::DEFAULT;
        let dir = scratch.path();
        let identity = b"version=1\nnode.id=1\ncluster.id=AAAAAAAAAAAAAAAAAAAAAg\n";
        Disk.write_atomically(&dir.join(META_PROPERTIES), identity)
            .unwrap();
        let records = feature_records(&[(METADATA_VERSION, version.0)]);
        write_bootstrap_records(Disk, dir, version, &records).unwrap();
        let pairs = [("log.dirs".to_owned(), dir.display().to_string())];
        let (config, _) = BrokerConfig::from_properties(&pairs).unwrap();
        for (log, has_levels) in [(PARTITION_DIR, true), ("orders-0", false)] {
            Disk.create_dir_all(&dir.join(log)).unwrap();
            let mut rehearsal = Rehearsal::default();
            rehearsal.read_directories(&config);
            assert!(rehearsal.refusals.is_empty(), "{:?}", rehearsal.refusals);
            let image = rehearsal.metadata.unwrap();
            assert_eq!(image.features.enabled_levels().next().is_some(), has_levels);
        }
    }
}
