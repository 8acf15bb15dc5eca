//! `barnabas mirror`, with its promotion and the way back.

mod copies_keep_their_offsets;
mod hostile_requests_do_no_harm;
mod pair;
mod rights_are_checked;
mod the_way_back_copies_what_is_new;
mod topics_are_promoted;
mod trouble_stops_only_what_it_must;

#[cfg(feature = "later-tiers")]
mod second {
    mod stock_clients_move_from_kafka;
}
