//! What a mirror copies only on request: ACLs and schemas. Each is copied in rounds, beside the
//! records and independently of the other.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use clap::Args;

use super::acls::AclCopier;
use super::arguments::{SourceArgs, TargetArgs};
use super::registry::Registry;
use super::schemas::SchemaCopier;
use super::scope::{Scope, ScopeReader, cluster_id, connect};
use barnabas_admin::Mode;
use barnabas_base::logging::warn;
use barnabas_mirror::{CopiedTopics, MirrorHandle, Selection};
use barnabas_os::clock;

const LOGGER: &str = "barnabas::mirror";

/// The pause after a round is at least this many times its duration, which spares a slow source.
const PAUSE_FACTOR: u32 = 4;
/// The longest such pause, so that a timeout does not delay the next round for long.
const ADDED_PAUSE_MAX: Duration = Duration::from_secs(30);
/// A DENY that the source has revoked stays for this many intervals.
const GRACE_INTERVALS: u32 = 15;

#[derive(Debug, Args)]
pub(super) struct ExtraArgs {
    /// Also copy the ACLs of the topics, of the groups and of transactional ids.
    #[arg(long)]
    pub(super) acls: bool,
    /// Also copy the schemas of this registry, with their ids. Its credentials are in --source-config.
    #[arg(long, value_name = "URL", requires = "registry")]
    source_registry: Option<String>,
    /// The schema registry of the target. Its credentials are in --command-config.
    #[arg(long, alias = "schema-registry", value_name = "URL")]
    registry: Option<String>,
}

/// The requested copiers, which have passed the checks of their start.
pub(super) struct Extras {
    acls: Option<(AclCopier, ScopeReader)>,
    schemas: Option<(SchemaCopier, ScopeReader)>,
}

impl ExtraArgs {
    /// Checks addresses, rights and the ids of schemas, and changes nothing.
    pub(super) async fn connect(
        &self,
        source: &SourceArgs,
        target: &TargetArgs,
        groups: &Selection,
    ) -> Result<Extras, String> {
        let mut extras = Extras {
            acls: None,
            schemas: None,
        };
        if let Some(url) = &self.registry {
            let source_url = self.source_registry.as_deref();
            let source_url = source_url.ok_or("--registry needs --source-registry")?;
            if source_url.trim_end_matches('/') == url.trim_end_matches('/') {
                return Err("--source-registry and --registry are the same".to_owned());
            }
            let original =
                Registry::new("the source's registry", source_url, &source.properties()?)?;
            let copy = Registry::new("the target's registry", url, &target.properties()?)?;
            check_side(&copy, source, target).await?;
            let copier = SchemaCopier::connect(original, copy).await?;
            extras.schemas = Some((copier, ScopeReader::connect(target.options()?).await?));
        }
        if self.acls {
            let with_subjects = extras.schemas.is_some();
            let copier = AclCopier::connect(
                source.options()?,
                target.options()?,
                groups.clone(),
                with_subjects,
            );
            let copier = copier.await?;
            extras.acls = Some((copier, ScopeReader::connect(target.options()?).await?));
        }
        Ok(extras)
    }
}

impl Extras {
    /// Copies until the future is dropped, which is safe at any time.
    pub(super) async fn run(self, mirror: MirrorHandle, interval: Duration) -> Infallible {
        let acls = async {
            let Some((mut copier, scopes)) = self.acls else {
                return pending().await;
            };
            let grace = interval * GRACE_INTERVALS;
            let round = async |scope: &Scope| copier.copy(scope, grace, &mirror).await;
            repeat("ACLs", scopes, &mirror, interval, round).await
        };
        let schemas = async {
            let Some((mut copier, scopes)) = self.schemas else {
                return pending().await;
            };
            let round = async |scope: &Scope| copier.copy_changes(scope, interval).await;
            repeat("schemas", scopes, &mirror, interval, round).await
        };
        tokio::select! {
            biased;
            never = acls => never,
            never = schemas => never,
        }
    }

    /// Copies everything once before these topics are promoted, or only compares it. Returns a
    /// sentence for each remaining difference.
    pub(super) async fn finish(
        self,
        names: Vec<String>,
        mode: Mode,
    ) -> Result<Vec<String>, String> {
        let topics = CopiedTopics {
            copied: names.into_iter().collect(),
            ..CopiedTopics::default()
        };
        let mut remarks = Vec::new();
        if let Some((mut copier, mut scopes)) = self.schemas {
            let scope = scopes.read(topics.clone()).await?;
            match mode {
                Mode::Execute => copier.copy_all(&scope).await?,
                Mode::Validate => remarks.extend(copier.remark(&scope)),
            }
        }
        if let Some((mut copier, mut scopes)) = self.acls {
            let scope = scopes.read(topics).await?;
            remarks.extend(match mode {
                Mode::Execute => copier.copy_once(&scope).await?,
                Mode::Validate => copier.compare(&scope).await?,
            });
        }
        Ok(remarks)
    }
}

/// Fails if the registry that is to be written belongs to the source.
async fn check_side(
    registry: &Registry,
    source: &SourceArgs,
    target: &TargetArgs,
) -> Result<(), String> {
    let Some(own) = registry.cluster_id().await? else {
        return Ok(());
    };
    let mut source = connect("the source", source.options()?).await?;
    let mut target = connect("the target", target.options()?).await?;
    // Images and guides hand out the same cluster id, so that of the source alone proves nothing.
    if cluster_id("the source", &mut source).await?.as_ref() == Some(&own)
        && cluster_id("the target", &mut target).await?.as_ref() != Some(&own)
    {
        return Err(
            "--registry names the registry of the source, and not that of the target".to_owned(),
        );
    }
    Ok(())
}

async fn repeat(
    what: &'static str,
    mut scopes: ScopeReader,
    mirror: &MirrorHandle,
    interval: Duration,
    mut round: impl AsyncFnMut(&Scope) -> Result<(), String>,
) -> Infallible {
    loop {
        let started = clock::now();
        let result = match scopes.read(mirror.copied_topics()).await {
            Ok(scope) if scope.is_move_over() => Ok(()),
            Ok(scope) => round(&scope).await,
            Err(why) => Err(why),
        };
        let lines = result.as_ref().err().into_iter().flat_map(|it| it.lines());
        let problems = Vec::from_iter(lines.map(|it| format!("not all {what} are copied: {it}")));
        for problem in &problems {
            warn!("{problem}");
        }
        mirror.report(what, problems.into_iter().next());
        let sparing = (clock::now() - started) * PAUSE_FACTOR;
        clock::sleep(interval.max(sparing.min(ADDED_PAUSE_MAX))).await;
    }
}
