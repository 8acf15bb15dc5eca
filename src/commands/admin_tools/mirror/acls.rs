//! Copies ACLs: reads both sides, and makes the changes that `acl_plan` decides.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::acl_plan::{Chosen, Plan, closes_topics, describe, may_be_freeze};
use super::scope::{Scope, cluster_id, connect, fail_on};
use barnabas_admin::acls::AclFilter;
use barnabas_admin::groups::GroupFilter;
use barnabas_admin::{Admin, Outcome};
use barnabas_base::logging::{info, warn};
use barnabas_base::units::counted;
use barnabas_client::{ClientError, ClusterOptions};
use barnabas_mirror::{MirrorHandle, Selection};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::{Acl, PatternType, Permission, ResourceType};

const LOGGER: &str = "barnabas::mirror";

/// The ACLs in one request, which is well below the controller's limit on records.
const CHANGES_MAX: usize = 1000;
/// The ACLs of one kind that the log names.
const NAMED_MAX: usize = 20;

pub(super) struct AclCopier {
    source: Admin,
    target: Admin,
    source_cluster_id: Option<String>,
    groups: Selection,
    with_subjects: bool,
    /// The ACLs that this run has chosen at the source. Only these are ever deleted.
    copied: BTreeSet<Acl>,
    /// When each DENY among them was first found revoked.
    revoked_at: BTreeMap<Acl, Instant>,
    /// The remarks that the log has already.
    remarks: BTreeSet<String>,
}

impl AclCopier {
    /// Fails if a side has no authorizer, or if a right is missing.
    pub(super) async fn connect(
        source: ClusterOptions,
        target: ClusterOptions,
        groups: Selection,
        with_subjects: bool,
    ) -> Result<Self, String> {
        let mut source = connect("the source", source).await?;
        let mut target = connect("the target", target).await?;
        read("the source", "Describe", &mut source).await?;
        check_right_to_alter(&mut target).await?;
        read("the target", "Alter", &mut target).await?;
        Ok(Self {
            source_cluster_id: cluster_id("the source", &mut source).await?,
            source,
            target,
            groups,
            with_subjects,
            copied: BTreeSet::new(),
            revoked_at: BTreeMap::new(),
            remarks: BTreeSet::new(),
        })
    }

    async fn plan(&mut self, scope: &Scope) -> Result<Plan, String> {
        let at_source = read("the source", "Describe", &mut self.source).await?;
        // An empty cluster in place of a lost one would seem to have revoked everything.
        if cluster_id("the source", &mut self.source).await? != self.source_cluster_id {
            return Err("another cluster has taken the address of the source".to_owned());
        }
        let at_target = read("the target", "Alter", &mut self.target).await?;
        let chosen = Chosen {
            scope,
            groups: &self.groups,
            known_groups: list_groups(&mut self.source, &self.groups, &at_source).await?,
            with_subjects: self.with_subjects,
        };
        let plan = Plan::new(&chosen, &at_source, &at_target, &self.copied);
        self.copied
            .retain(|it| at_source.contains(it) || at_target.contains(it));
        self.copied.extend(plan.wanted.iter().cloned());
        Ok(plan)
    }

    /// What differs between the two sides now. It changes nothing.
    pub(super) async fn compare(&mut self, scope: &Scope) -> Result<Vec<String>, String> {
        let plan = self.plan(scope).await?;
        let mut remarks = remarks_on_move(&plan, scope);
        remarks.extend(plan.missing.first().map(|first| {
            format!(
                "the target lacks {}, such as {}. With --execute, they are copied first",
                counted(plan.missing.len(), "ACL"),
                describe(first)
            )
        }));
        Ok(remarks)
    }

    /// Copies the changes, and holds back the records of topics that a failure may leave exposed.
    /// `grace` is how long a DENY stays after the source has revoked it.
    pub(super) async fn copy(
        &mut self,
        scope: &Scope,
        grace: Duration,
        mirror: &MirrorHandle,
    ) -> Result<(), String> {
        let hold_all = |_: &String| mirror.acls_compared(&scope.copied, &scope.copied);
        let mut plan = self.plan(scope).await.inspect_err(hold_all)?;
        self.log_remarks(&plan);
        let applied = self.apply(&plan, grace).await;
        // After a failure, the next plan shows which of the changes have had their effect.
        if applied.is_ok() {
            plan.exposed.clear();
        }
        mirror.acls_compared(&scope.copied, &plan.exposed);
        applied
    }

    /// Copies what is missing, and returns what still differs.
    pub(super) async fn copy_once(&mut self, scope: &Scope) -> Result<Vec<String>, String> {
        let plan = self.plan(scope).await?;
        self.apply(&plan, Duration::ZERO).await?;
        Ok(remarks_on_move(&plan, scope))
    }

    async fn apply(&mut self, plan: &Plan, grace: Duration) -> Result<(), String> {
        // Whatever restricts comes first, and a failure ends the round. So the target never allows
        // more than it did before, or than the source does.
        let only = |acls: &[Acl], permission| {
            Vec::from_iter(
                acls.iter()
                    .filter(|it| it.permission == permission)
                    .cloned(),
            )
        };
        let denials = self.create(&only(&plan.missing, Permission::DENY)).await;
        self.delete(&only(&plan.revoked, Permission::ALLOW)).await?;
        denials.map_err(|why| format!("{why}\nso no ALLOW is copied either"))?;
        let grants = self.create(&only(&plan.missing, Permission::ALLOW)).await;
        let due = self.after_grace(only(&plan.revoked, Permission::DENY), grace);
        self.delete(&due).await?;
        grants
    }

    /// Those of the revoked ACLs that have been so for this long. A tool often deletes the ACLs of a
    /// topic a moment before the topic, whose copy stays and must not be opened.
    fn after_grace(&mut self, mut revoked: Vec<Acl>, grace: Duration) -> Vec<Acl> {
        let now = clock::now();
        let since = |acl: &Acl| self.revoked_at.get(acl).copied().unwrap_or(now);
        self.revoked_at = revoked.iter().map(|it| (it.clone(), since(it))).collect();
        revoked.retain(|it| now - self.revoked_at[it] >= grace);
        revoked
    }

    /// Logs once what differs between the sides on purpose.
    fn log_remarks(&mut self, plan: &Plan) {
        let remarks = BTreeSet::from_iter(remarks_on(plan));
        for remark in remarks.difference(&self.remarks) {
            warn!("{remark}");
        }
        self.remarks = remarks;
    }

    async fn create(&mut self, acls: &[Acl]) -> Result<(), String> {
        let mut problems = Vec::new();
        for chunk in acls.chunks(CHANGES_MAX) {
            let outcomes = self.target.create_acls(chunk).await;
            problems.extend(refusals("created", chunk, outcomes)?);
        }
        fail_on(problems)
    }

    async fn delete(&mut self, acls: &[Acl]) -> Result<(), String> {
        let mut problems = Vec::new();
        for chunk in acls.chunks(CHANGES_MAX) {
            let filters = Vec::from_iter(chunk.iter().map(AclFilter::only));
            let outcomes = self.target.delete_acls(&filters).await;
            problems.extend(refusals("deleted", chunk, outcomes)?);
        }
        fail_on(problems)
    }
}

/// Like [`remarks_on`], with the ACLs that may stop the applications after their move.
fn remarks_on_move(plan: &Plan, scope: &Scope) -> Vec<String> {
    let freezes = plan
        .wanted
        .iter()
        .filter(|it| may_be_freeze(it, &scope.copied));
    let freezes = freezes.take(NAMED_MAX).map(|it| {
        format!(
            "the target gets the ACL {}, and keeps it after the promotion. If it only freezes the \
             source, delete it at the target then",
            describe(it)
        )
    });
    freezes.chain(remarks_on(plan)).collect()
}

/// One sentence for each of the first ACLs that differ between the sides on purpose.
fn remarks_on(plan: &Plan) -> Vec<String> {
    let withheld = plan.withheld.iter().take(NAMED_MAX).map(|it| {
        let why = if closes_topics(it) {
            "it would lock out an operator of the target. So only Read and Delete are denied there"
        } else if it.permission == Permission::DENY {
            "it would lock out an operator of the target. So it restricts nobody there"
        } else {
            "the target lacks a DENY that overrides it at the source"
        };
        format!("the ACL {} is not copied: {why}", describe(it))
    });
    let foreign = plan.foreign.iter().take(NAMED_MAX).map(|it| {
        let acl = describe(it);
        format!("only the target has the ACL {acl}. It stays; delete it if it was revoked")
    });
    withheld.chain(foreign).collect()
}

/// `right` is the one that the mirror needs on this side's cluster.
async fn read(side: &str, right: &str, admin: &mut Admin) -> Result<BTreeSet<Acl>, String> {
    match admin.describe_acls(AclFilter::ALL).await {
        Ok(acls) => Ok(acls.into_iter().collect()),
        Err(ClientError::Refused {
            code: ErrorCode::SecurityDisabled,
            ..
        }) => Err(no_authorizer(side)),
        Err(ClientError::Refused {
            code: ErrorCode::ClusterAuthorizationFailed,
            ..
        }) => Err(format!("--acls needs {right} on the cluster at {side}")),
        Err(why) => Err(format!("{side} does not list its ACLs: {why}")),
    }
}

fn no_authorizer(side: &str) -> String {
    format!("--acls needs an authorizer, and {side} has none")
}

/// No topic can have the name in this filter, so the request only tests the right.
async fn check_right_to_alter(target: &mut Admin) -> Result<(), String> {
    let nothing = AclFilter {
        resource_type: ResourceType::TOPIC,
        resource_name: Some("a test of the mirror's rights"),
        pattern_type: PatternType::LITERAL,
        ..AclFilter::ALL
    };
    let outcomes = target.delete_acls(&[nothing]).await;
    let outcomes = outcomes.map_err(|why| format!("the target: {why}"))?;
    match outcomes.into_iter().find_map(Result::err) {
        None => Ok(()),
        Some(why) if why.code == ErrorCode::ClusterAuthorizationFailed => {
            Err("--acls needs Alter on the cluster at the target".to_owned())
        }
        Some(why) if why.code == ErrorCode::SecurityDisabled => Err(no_authorizer("the target")),
        Some(why) => Err(format!("the target: {}", why.message_or_default())),
    }
}

/// The chosen groups that exist. They are listed only if the prefix of an ACL needs them.
async fn list_groups(
    source: &mut Admin,
    chosen: &Selection,
    acls: &BTreeSet<Acl>,
) -> Result<BTreeSet<String>, String> {
    let is_undecided = |it: &Acl| {
        it.resource_type == ResourceType::GROUP
            && it.pattern_type == PatternType::PREFIXED
            && !chosen.contains(&it.resource_name)
    };
    if !acls.iter().any(is_undecided) {
        return Ok(BTreeSet::new());
    }
    let listed = source.list_groups(GroupFilter::default()).await;
    let listed = listed.map_err(|why| format!("the source does not list its groups: {why}"))?;
    let ids = listed.into_iter().map(|it| it.id);
    Ok(ids.filter(|it| chosen.contains(it)).collect())
}

/// Logs the changes that were made, and returns a sentence for each other one.
fn refusals(
    verb: &str,
    acls: &[Acl],
    outcomes: Result<Vec<Outcome>, ClientError>,
) -> Result<Vec<String>, String> {
    let outcomes = outcomes.map_err(|why| format!("the target: {why}"))?;
    let mut problems = Vec::new();
    for (acl, outcome) in acls.iter().map(describe).zip(outcomes) {
        match outcome {
            Ok(()) => info!("{verb} the ACL {acl}"),
            Err(why) => problems.push(format!(
                "the ACL {acl} cannot be {verb} at the target: {}",
                why.message_or_default()
            )),
        }
    }
    Ok(problems)
}
