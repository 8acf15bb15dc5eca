//! Tiered storage with a store in a directory.

mod a_copy_of_a_cluster_only_reads;
mod a_lost_list_reuses_no_offsets;
mod a_moved_cluster_spares_its_original;
mod a_short_log_reuses_no_offsets;
mod a_tiered_topic_reads_like_a_local_one;
mod backup;
mod mirrored_topics_are_tiered;
mod numbered;
mod reads;
mod replicas_skip_the_remote_part;
mod retention_spans_disk_and_store;
mod store;
mod stored_objects_stay_readable;
mod the_store_outlasts_disks_and_lists;
mod trouble_with_the_store_loses_nothing;

#[cfg(feature = "later-tiers")]
mod second {
    mod uploads_empty_a_full_disk;
}

#[cfg(feature = "later-tiers")]
pub(crate) use self::backup::site::wait_for_cut;
pub(crate) use self::store::settle_mark;
#[cfg(feature = "later-tiers")]
pub(crate) use self::store::{command_of, expect_of};
