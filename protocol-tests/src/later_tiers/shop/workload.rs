//! The applications and the checker of the shop, for a cluster that the caller runs.

use super::applications::{self, Addresses, Applications};
use super::checker;

pub struct Workload {
    pub(super) applications: Applications,
    addresses: Addresses,
}

impl Workload {
    /// The cluster must have the topics and users of `fixtures/shop`.
    pub fn start(addresses: Addresses) -> Self {
        Self {
            applications: Applications::start_at(&addresses),
            addresses,
        }
    }

    /// Fails if anything acknowledged is damaged, or an application got an error since the last check.
    #[track_caller]
    pub fn expect_intact(&mut self, step: &str) {
        let (acknowledged, journal) = self.applications.catch_up();
        let audit = applications::audit_at(&self.addresses, &acknowledged);
        let report = checker::check(&acknowledged, &journal, &audit);
        println!("== {step}: {report}");
        assert!(
            report.faults.is_empty() && report.errors.is_empty(),
            "{step}: {report}"
        );
    }
}
