//! Tests of how voter 1 takes and gives up the leadership, and changes the voters while it leads.

use std::future::{Ready, ready};
use std::sync::Arc;

use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::protocol::Request;
use tokio::sync::watch;

use crate::rpc::wire::{PreVoteRequest, PreVoteResponse, VoterRequest, encode_response};
use crate::testkit::{KafkaControllers, ScriptedVoters, TIMEOUT, settings};
use crate::voters_test::append_option;
use crate::{PARTITION_DIR, Quorum, VoterChange, VoterKey, write_initial_voters};
use barnabas_base::{LeaderEpoch, NodeId, Uuid};
use barnabas_client::HostAndPort;
use barnabas_metadata::record::Record;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::private_apis::{PrivateResponse, VoterMessageRequest};
use barnabas_protocol::records::control::{Voter, VoterEndpoint};
use barnabas_state_machine::journal::{Journal, NotAppended};

/// Starts the only one of dynamic voters, whose appends reach no other controller.
async fn start_alone(dir: &TempDir, controllers: &KafkaControllers) -> Quorum {
    let voter = Voter {
        id: 1,
        directory: Uuid::ONE,
        ..Voter::default()
    };
    write_initial_voters(Disk, &dir.path().join(PARTITION_DIR), &[voter]).unwrap();
    let mut settings = settings(dir.path());
    settings
        .bootstrap_servers
        .clone_from(&controllers.addresses);
    settings.timeouts.fetch = 10 * TIMEOUT;
    settings.timeouts.request = TIMEOUT;
    let others = Arc::new(ScriptedVoters::default());
    let started = Quorum::start(settings, Disk, &Tasks::new(), Some(others)).await;
    started.unwrap()
}

/// Waits until the voter leads in an epoch after this one.
async fn leadership_after(quorum: &Quorum, epoch: i32) -> LeaderEpoch {
    let mut leadership = quorum.leadership();
    let leads = leadership.wait_for(|it| it.leader == Some(NodeId(1)) && it.epoch.0 > epoch);
    let leads = clock::timeout(TIMEOUT, leads).await;
    leads.expect("the voter leads").unwrap().epoch
}

#[tokio::test]
async fn a_leader_moves_beyond_the_epoch_that_a_former_voter_reports() {
    let dir = TempDir::new();
    let controllers = KafkaControllers::start(1);
    let quorum = start_alone(&dir, &controllers).await;
    leadership_after(&quorum, 0).await;
    let report = VoterRequest::PreVote(PreVoteRequest {
        candidate: 4,
        is_probe: true,
        later_epoch: 70,
        ..Default::default()
    });
    let peer = ([127, 0, 0, 1], 1).into();
    let (_connection, is_open) = watch::channel(());
    let handled = quorum.handle_voter_request(report.encode(), peer, is_open);
    handled.await.unwrap();
    let epoch = leadership_after(&quorum, 70).await;
    append_option(&quorum, epoch, 1).await;
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn a_voter_stands_in_the_epoch_after_that_of_a_voter_of_apache_kafka() {
    for epoch_of_kafka in [1, 40] {
        let dir = TempDir::new();
        let controllers = KafkaControllers::start(2);
        let mut settings = settings(dir.path());
        settings.voters = [1, 2, 3].map(NodeId).into();
        let ids = [2, 3].map(NodeId).into_iter();
        settings.voter_addresses = ids.zip(controllers.addresses.iter().cloned()).collect();
        let others = Arc::new(ScriptedVoters::default());
        let started = Quorum::start(settings, Disk, &Tasks::new(), Some(others.clone())).await;
        let quorum = started.unwrap();
        quorum.shared.kafka_voters.insert(NodeId(2), epoch_of_kafka);
        let approval = encode_response(&PreVoteResponse {
            granted: true,
            epoch: 0,
            ..Default::default()
        });
        others.respond_with(move |request| {
            matches!(request, VoterRequest::PreVote(_)).then(|| approval.clone())
        });
        let epoch = clock::timeout(TIMEOUT, others.epoch_of_first_election()).await;
        assert_eq!(epoch.expect("the voter stands"), epoch_of_kafka + 1);
        quorum.stop().await.unwrap();
    }
}

/// The listener of a controller that runs Barnabas.
fn start_newcomer() -> KafkaControllers {
    let api = ApiVersion::default().with_api_key(VoterMessageRequest::KEY);
    KafkaControllers::with_versions(1, &ApiVersionsResponse::default().with_api_keys(vec![api]))
}

fn addition(id: u8, address: &HostAndPort) -> VoterChange {
    let key = VoterKey {
        id: NodeId(id.into()),
        directory: Uuid([id; 16]),
    };
    let endpoint = VoterEndpoint {
        name: "CONTROLLER".to_owned(),
        host: address.host.clone(),
        port: address.port,
    };
    VoterChange::Add(key, vec![endpoint])
}

fn has_log_until(end_offset: i64, is_catching_up: bool) -> PrivateResponse {
    PrivateResponse {
        error_code: 0,
        content: encode_response(&PreVoteResponse {
            end_offset,
            is_catching_up,
            follows_voter_changes: true,
            ..Default::default()
        }),
    }
}

async fn expect_change_in_progress(quorum: &Quorum, change: &VoterChange) {
    let commit = |_: Record| -> Ready<Result<(), Refusal>> { panic!("two changes overlap") };
    let refusal = quorum.change_voters(change, commit).await.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::RequestTimedOut);
    let message = refusal.message_or_default();
    assert!(message.contains("previous voter change"), "{message}");
}

#[tokio::test]
async fn a_new_voter_is_added_once_it_has_the_log_and_no_other_change_overlaps_with_that() {
    let dir = TempDir::new();
    let mut newcomer = start_newcomer();
    let quorum = start_alone(&dir, &newcomer).await;
    let epoch = leadership_after(&quorum, 0).await;
    append_option(&quorum, epoch, 1).await;
    let committed = *quorum.high_watermark().borrow();
    let first = addition(2, &newcomer.addresses[0]);
    let second = addition(3, &newcomer.addresses[0]);

    let mut records = Vec::new();
    let change = quorum.change_voters(&first, |record| {
        records.push(record);
        ready(Ok(()))
    });
    let catch_up = async {
        for response in [
            has_log_until(committed - 1, false),
            has_log_until(committed, true),
            has_log_until(committed, false),
        ] {
            let probe = newcomer.receive::<VoterMessageRequest>().await;
            expect_change_in_progress(&quorum, &second).await;
            probe.respond(&response);
        }
    };
    let (outcome, ()) = tokio::join!(Box::pin(change), Box::pin(catch_up));
    outcome.unwrap();

    // The new voter never acknowledges its record, so the change stays open.
    let (mut journal, _) = quorum.open_journal(epoch).unwrap();
    assert_eq!(journal.append(&records, false).await, Ok(1));
    expect_change_in_progress(&quorum, &second).await;

    // A record that was computed from the former voters is not appended.
    let stale = journal.append(&records, false).await;
    assert_eq!(stale, Err(NotAppended::Refused(ErrorCode::RequestTimedOut)));
    assert_eq!(journal.end_offset(), committed + 1);
    quorum.stop().await.unwrap();
}
