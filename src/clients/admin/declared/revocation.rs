//! Extends a plan so that it revokes the passwords, ACLs and quotas that earlier declarations have
//! created, and the present one lacks. What anybody else has created stays.
//!
//! A claim is stored before its resource is created, and released only by a later plan that finds
//! the resource gone. So a broker may stop at any point without leaving a resource behind.

use std::collections::BTreeSet;

use super::plan::{Change, Plan};
use super::resources::Resources;
use barnabas_metadata::claims::{self, ADOPTION_MARK};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_security::acl::Acl;
use barnabas_security::scram::Mechanism;

/// A resource that a declaration can revoke.
#[derive(Clone, Debug)]
pub enum Revocable {
    Password(String, Mechanism),
    /// One limit of an entity.
    Quota(QuotaEntity, String),
    Acl(Box<Acl>),
}

impl Revocable {
    fn claim(&self) -> String {
        match self {
            Self::Password(user, mechanism) => claims::of_password(user, *mechanism as i8),
            Self::Quota(entity, limit) => claims::of_quota(entity, limit),
            Self::Acl(acl) => claims::of_acl(acl),
        }
    }
}

impl Plan {
    /// Adds the changes of claims, and the revocations. The plan must be of the same image.
    pub fn add_revocations(&mut self, resources: &Resources, image: &MetadataImage) {
        let declared: BTreeSet<_> = declared(resources).map(|it| it.claim()).collect();
        let mut claimed = claims::of_image(image);
        let adopts = !claimed.remove(ADOPTION_MARK);
        let mut existing = BTreeSet::new();
        for resource in existing_in(image) {
            let claim = resource.claim();
            if claimed.contains(&claim) && !declared.contains(&claim) {
                self.changes.push(Change::Revoke(resource));
            }
            existing.insert(claim);
        }
        let is_claimed = |claim: &String| claimed.contains(claim);
        self.kept
            .retain(|it| !it.claim.as_ref().is_some_and(is_claimed));
        let unclaimed = declared.difference(&claimed);
        let new = unclaimed.filter(|it| adopts || !existing.contains(*it));
        self.changes.extend(new.cloned().map(Change::Claim));
        if adopts {
            self.changes.push(Change::Claim(ADOPTION_MARK.to_owned()));
        }
        let gone = claimed.difference(&declared);
        let gone = gone.filter(|it| !existing.contains(*it));
        self.changes.extend(gone.cloned().map(Change::Release));
    }
}

/// The revocations that will not happen although the resources have left the file, since they have no
/// claim.
pub fn staying(former: &Resources, present: &Resources, image: &MetadataImage) -> Vec<Change> {
    let mut left: BTreeSet<_> = declared(former).map(|it| it.claim()).collect();
    let claimed = claims::of_image(image).into_iter();
    for claim in declared(present).map(|it| it.claim()).chain(claimed) {
        left.remove(&claim);
    }
    if left.is_empty() {
        return Vec::new();
    }
    let staying = existing_in(image).filter(|it| left.contains(&it.claim()));
    staying.map(Change::Revoke).collect()
}

fn declared(resources: &Resources) -> impl Iterator<Item = Revocable> {
    let passwords = resources.users.iter().flat_map(|user| {
        let mechanisms = user.mechanisms.iter();
        mechanisms.map(|it| Revocable::Password(user.name.clone(), *it))
    });
    let quotas = resources.quotas.iter().flat_map(|quota| {
        let limits = quota.values.keys();
        limits.map(|it| Revocable::Quota(quota.entity.clone(), it.clone()))
    });
    let acls = resources.users.iter().flat_map(|user| user.acls.keys());
    let acls = acls.map(|it| Revocable::Acl(Box::new(it.clone())));
    passwords.chain(quotas).chain(acls)
}

fn existing_in(image: &MetadataImage) -> impl Iterator<Item = Revocable> {
    let passwords = image.scram.iter().filter_map(|record| {
        let mut known = Mechanism::ALL.into_iter();
        let mechanism = known.find(|it| *it as i8 == record.mechanism)?;
        Some(Revocable::Password(record.name.clone(), mechanism))
    });
    let quotas = image.quotas.sorted().into_iter();
    let quotas = quotas.flat_map(|(entity, values)| {
        let limits = values.keys();
        limits.map(|it| Revocable::Quota(entity.clone(), it.clone()))
    });
    let acls = image.acls.iter();
    let acls = acls.map(|(_, it)| Revocable::Acl(Box::new(it.clone())));
    passwords.chain(quotas).chain(acls)
}
