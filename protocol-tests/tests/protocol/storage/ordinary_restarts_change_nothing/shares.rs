//! Share groups with records that are acknowledged, and others that are only acquired, at an event.

use protocol_tests::cluster::Cluster;
use protocol_tests::share::{
    ACCEPT, EARLIEST, Member, REJECT, Session, set_group_options, start_offset_and_lag,
};

use super::deployment::{Deployment, OFFSETS_TOPIC, connect_to_leader};
use super::patience::{Obstacle, check_code, without_delay};
use super::{Outcome, Work};

/// The offset of the last record that is written after the event.
const LAST_OFFSET: i64 = 7;

pub(super) fn begin(deployment: &Deployment, topics: &[String]) -> Vec<Work> {
    let cluster = &deployment.cluster;
    let mut cells = Vec::new();
    for topic in topics {
        let group = format!("share-{topic}");
        let mut client = cluster.connect(1);
        set_group_options(&mut client, &group, &[EARLIEST]);
        let member = Member::join(&mut client, &group, &[topic]);
        let mut session = Session::new(cluster.node(1), &group, member.assignment[0]);
        assert_eq!(session.fetch_some().acquired, [(0..=4, 1)]);
        let acknowledgements = [(0..=0, ACCEPT), (1..=1, REJECT), (3..=3, ACCEPT)];
        assert_eq!(session.acknowledge(&acknowledgements), 0);

        let name = format!("a share group has acknowledged 0, 1 and 3 of {topic}");
        let topic = topic.clone();
        cells.push(Work::new(name, move |it| finish(it, &topic, &session)));
    }
    cells
}

/// The former session has stayed open until the event, and so has kept its records acquired.
fn finish(cluster: &Cluster, topic: &str, former: &Session) -> Outcome {
    let group = &former.group;
    // The start offset is no part of the outcome, because Apache Kafka stores it only later.
    cluster.wait_for("the share coordinator has loaded its state", || {
        let mut coordinator = connect_to_leader(cluster, OFFSETS_TOPIC);
        start_offset_and_lag(&mut coordinator, group, (topic, 0))
    });
    let mut session = Session::on(connect_to_leader(cluster, topic), group, former.partition);
    let mut offsets = Vec::new();
    without_delay("ShareFetch", || {
        let fetched = session.fetch();
        check_code(fetched.error_code)?;
        offsets.extend(fetched.records.iter().map(|(offset, _)| *offset));
        if offsets.contains(&LAST_OFFSET) {
            Ok(())
        } else {
            Err(Obstacle::Pending("records that are not delivered"))
        }
    })?;
    let acknowledgements = Vec::from_iter(offsets.iter().map(|it| (*it..=*it, ACCEPT)));
    without_delay("ShareAcknowledge", || {
        check_code(session.acknowledge(&acknowledgements))
    })?;
    Ok(format!("gets and accepts {offsets:?}"))
}
