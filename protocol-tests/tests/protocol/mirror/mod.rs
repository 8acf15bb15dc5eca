//! `barnabas mirror`, with its promotion and the way back.

mod acls_follow_the_source;
mod copies_keep_their_offsets;
mod hostile_requests_do_no_harm;
mod metrics_and_console_show_the_copies;
mod pair;
mod rights_are_checked;
mod schemas_keep_their_ids;
mod the_way_back_copies_what_is_new;
mod topics_are_promoted;
mod trouble_stops_only_what_it_must;

#[cfg(feature = "later-tiers")]
mod second {
    mod stock_clients_move_from_kafka;
}

#[cfg(feature = "later-tiers")]
mod release {
    mod mirror_maker_leads_to_kafka;
    mod older_sources_arrive_whole;
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    mod the_mirror_is_cheap;
}
