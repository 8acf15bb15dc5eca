//! Which requests are repeated, and that no gap in a response passes for a success.

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsResponse, BrokerId, DeleteGroupsResponse, DeleteTopicsResponse,
    FindCoordinatorResponse, ListGroupsResponse, UnregisterBrokerResponse,
};

use super::client::Admin;
use super::groups::GroupFilter;
use super::retry::Attempts;
use super::testkit::Script;
use barnabas_client::Target::{Any, Broker, Controller};
use barnabas_protocol::error::ErrorCode;

fn coordinator(id: i32) -> FindCoordinatorResponse {
    let found = Coordinator::default().with_node_id(BrokerId(id));
    FindCoordinatorResponse::default().with_coordinators(vec![found])
}

fn deleted(code: ErrorCode) -> DeleteGroupsResponse {
    let result = DeletableGroupResult::default().with_error_code(code.code());
    DeleteGroupsResponse::default().with_results(vec![result])
}

fn unregistered(code: ErrorCode) -> UnregisterBrokerResponse {
    UnregisterBrokerResponse::default().with_error_code(code.code())
}

#[tokio::test(start_paused = true)]
async fn a_request_follows_a_coordinator_that_moves_or_fails() {
    let script = Script::default()
        .respond(&coordinator(1))
        .respond(&deleted(ErrorCode::NotCoordinator))
        .respond(&coordinator(2))
        .time_out()
        .respond(&coordinator(1))
        .respond(&deleted(ErrorCode::None));
    let mut admin = Admin::new(script);
    admin.delete_group("g").await.unwrap();
    let targets = [Any, Broker(1), Any, Broker(2), Any, Broker(1)];
    assert_eq!(admin.transport.targets, targets);
}

#[tokio::test(start_paused = true)]
async fn a_change_is_repeated_for_another_controller_but_not_after_its_timeout() {
    let script = Script::default()
        .respond(&unregistered(ErrorCode::NotController))
        .respond(&unregistered(ErrorCode::RequestTimedOut));
    let mut admin = Admin::new(script);
    let error = admin.unregister_broker(3).await.unwrap_err();
    assert_eq!(error.to_string(), ErrorCode::RequestTimedOut.message());
    assert_eq!(admin.transport.targets, [Controller; 2]);
}

#[tokio::test(start_paused = true)]
async fn repetitions_end_at_the_time_limit_and_a_single_attempt_has_none() {
    let mut admin = Admin::new(Script::default());
    assert!(admin.unregister_broker(3).await.is_err());
    assert!(std::mem::take(&mut admin.transport.targets).len() > 10);
    admin.set_attempts(Attempts::Single);
    assert!(admin.unregister_broker(3).await.is_err());
    assert_eq!(admin.transport.targets, [Any]);
}

#[tokio::test(start_paused = true)]
async fn a_list_starts_anew_if_one_broker_fails() {
    let empty = ListGroupsResponse::default();
    let script = Script::default().respond(&empty).time_out();
    let mut admin = Admin::new(script.respond(&empty).respond(&empty));
    admin.list_groups(GroupFilter::default()).await.unwrap();
    assert_eq!(admin.transport.targets, [1, 2, 1, 2].map(Broker));
}

#[tokio::test]
async fn what_a_response_omits_has_failed() {
    let script = Script::default()
        .respond(&DeleteTopicsResponse::default())
        .respond(&AlterPartitionReassignmentsResponse::default())
        .respond(&coordinator(1))
        .respond(&DeleteGroupsResponse::default());
    let mut admin = Admin::new(script);
    let partition = ("t".to_owned(), 0);
    assert!(admin.delete_topics(&["t".to_owned()]).await.unwrap()[0].is_err());
    let moved = admin.reassign(&[(partition.clone(), None)], true).await;
    assert!(moved.unwrap()[&partition].is_err());
    assert!(admin.delete_group("g").await.is_err());
}
