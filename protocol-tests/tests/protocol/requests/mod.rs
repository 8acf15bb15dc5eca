//! Raw requests of every API and version, valid and hostile, and the connections that carry them.

mod every_api_version_is_supported;
mod fetch_sessions_return_only_changes;
mod fetch_waits_as_in_kafka;
mod fetches_of_one_partition_are_like_others;
mod hostile_bytes_do_no_harm;
mod listeners_enforce_connection_limits;
mod no_request_exhausts_a_node;
mod pipelined_requests_are_answered_in_order;
mod recorded_requests_get_the_responses_of_kafka;
mod reported_protocol_bugs_are_absent;
mod stored_state_is_listed_in_pieces;

#[cfg(feature = "later-tiers")]
mod second {
    mod crowds_are_served_by_a_small_node;
    mod mutated_requests_do_no_harm;
    mod records_fit_a_small_node;
    mod stored_state_is_bounded;
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    mod crowds_of_stock_clients_are_not_delayed;
}
