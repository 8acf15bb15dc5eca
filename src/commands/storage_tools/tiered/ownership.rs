//! Makes the cluster the owner of the store, and removes the segments that the operator gives up.
//!
//! The owner is an object in the store. Its fencing token identifies a record in the owning
//! cluster's `__remote_log_metadata`, which no other cluster has.

use std::time::Duration;

use super::adoption::Adoption;
use super::survey::Survey;
use barnabas_base::NodeId;
use barnabas_os::{clock, random};
use barnabas_tiered_storage::objects;
use barnabas_tiered_storage::owner::{FencingToken, Owner, TOKEN_PARTITION, Usage, token_record};

const REPLACE_ATTEMPTS: usize = 20;
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The keys of all objects of the segments that are given up. Manifests come first, so that none
/// describes a segment whose records are gone.
fn keys_to_give_up(plan: &[Adoption]) -> Vec<String> {
    let mut keys = Vec::new();
    for suffix in objects::SUFFIXES.into_iter().rev() {
        for adoption in plan {
            let segments = adoption.of_other_cluster.iter().chain(&adoption.abandoned);
            keys.extend(segments.map(|it| objects::key(&adoption.partition, it, suffix)));
        }
    }
    keys
}

/// Deletes the segments that are given up, because a later restore would otherwise adopt them as
/// records of this cluster. `former` is the owner as the survey has read it.
pub(super) async fn delete_given_up_segments(
    survey: &mut Survey,
    former: &Owner,
    plan: &[Adoption],
) -> Result<(), String> {
    let keys = keys_to_give_up(plan);
    if !keys.is_empty() {
        read_owner_again(survey, former).await?;
        let deleted = survey.objects.delete(keys).await;
        deleted.map_err(|why| format!("the deletion failed, and may be incomplete: {why}"))?;
    }
    Ok(())
}

/// Writes a new fencing token to `__remote_log_metadata`, and replaces the owner object with one
/// that has this token. `former` is the owner as the survey has read it.
pub(super) async fn take_over(survey: &mut Survey, former: &Owner) -> Result<(), String> {
    let usage = match survey.cluster.find_list().await? {
        None => Usage::Unused,
        Some((list, _)) => {
            let id = random::random_uuid();
            let record = token_record(list, id, NodeId(-1), "");
            Usage::InUse(FencingToken {
                topic_id: list,
                offset: survey.cluster.append(TOKEN_PARTITION, &[record]).await?,
                id,
                written_ms: clock::wall_ms(),
            })
        }
    };
    // The replacement fails if the owner object has changed since it was read. The brokers of this
    // cluster may renew it meanwhile, so retry.
    for _ in 0..REPLACE_ATTEMPTS {
        let current = read_owner_again(survey, former).await?;
        let has_token = |it| survey.list.has_token(it);
        let places = current
            .clusters
            .after_take_over(current.usage.token(), &has_token);
        let replaced = current.replace(&survey.objects, usage, places).await;
        if replaced.map_err(|why| format!("{} cannot be taken over: {why}", survey.store))? {
            return Ok(());
        }
        clock::sleep(RETRY_DELAY).await;
    }
    Err(format!(
        "{} cannot be taken over, because its owner object keeps changing; repeat the command",
        survey.store
    ))
}

/// Reads the current owner. Fails if another cluster has written to the store since the survey.
async fn read_owner_again(survey: &mut Survey, former: &Owner) -> Result<Owner, String> {
    let store = &survey.store;
    let current = Owner::read(&survey.objects).await;
    let current = current.map_err(|why| format!("{store} cannot be read: {why}"))?;
    let current = current
        .filter(|it| it.store_id == former.store_id)
        .ok_or_else(|| format!("{store} is no longer the store of the plan; check its mount"))?;
    survey.cluster.read_list(&mut survey.list).await?;
    let is_known =
        |it: FencingToken| survey.list.has_token(it) || former.tokens().any(|old| old == it);
    if !current.tokens().all(is_known) {
        return Err(format!(
            "the other cluster still writes to {store}: stop it first"
        ));
    }
    Ok(current)
}
