//! Reports to each broker of the target how far the copies are behind.

use std::sync::Arc;
use std::time::Duration;

use crate::copies::Shared;
use crate::side::open;
use barnabas_admin::Admin;
use barnabas_client::Target;
use barnabas_os::clock;

const INTERVAL: Duration = Duration::from_secs(1);

/// Reports to one broker until it is no longer listed. Failures are not logged: the copiers meet
/// them too, and the broker shows the age of its last report.
pub(crate) async fn report_to(shared: Arc<Shared>, broker: i32) -> i32 {
    let mut admin = None;
    let mut pause = INTERVAL / 4;
    loop {
        clock::sleep(std::mem::replace(&mut pause, INTERVAL)).await;
        let Some(address) = shared.copies.lock().target_brokers.get(&broker).cloned() else {
            return broker;
        };
        if admin.is_none() {
            admin = open(&address, &shared.settings.target)
                .await
                .ok()
                .map(Admin::new);
        }
        let mut reports = shared.copies.lock().reports(clock::wall_ms());
        for report in &mut reports {
            let options = shared.settings.topic_options.iter();
            report.own_options = options.map(|it| it.0.clone()).collect();
        }
        if let Some(connected) = &mut admin
            && connected
                .report_mirrors_at(Target::Any, &reports)
                .await
                .is_err()
        {
            admin = None;
        }
    }
}
