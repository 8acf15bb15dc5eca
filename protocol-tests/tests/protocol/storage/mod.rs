//! Logs and log directories: crashes, retention, compaction and Kafka's file format.

mod a_start_neither_harms_nor_hides_data;
mod deleted_files_are_closed;
mod lost_tails_mislead_no_client;
mod missed_deletions_are_completed;
mod missing_partition_directories_are_created;
mod offsets_beyond_a_loss_are_lowered;
mod ordinary_restarts_change_nothing;
mod reported_storage_bugs_are_absent;
mod retention_deletes_old_segments;
mod unsuitable_log_directories_are_rejected;

#[cfg(feature = "later-tiers")]
mod second {
    mod a_full_disk_can_be_left;
    mod a_hanging_disk_costs_only_its_partitions;
    mod a_power_loss_spares_what_is_synced;
    mod acknowledged_records_survive_kills;
    mod all_disks_start_and_stop_together;
    mod built_in_dump_log_matches_kafka;
    mod clients_leave_descriptors_to_the_node;
    mod compaction_matches_kafka;
    mod disks_share_the_node;
    mod kafka_dump_log_finds_no_error;
    mod kafka_log_directories_are_usable;
    mod lost_writes_leave_no_holes;
    mod metadata_outlasts_a_full_disk;
    mod replicas_move_between_log_directories;
    mod storage_is_correct_under_load;
}

#[cfg(feature = "later-tiers")]
mod release {
    mod cuts_after_rolls_take_only_tails;
    mod log_directory_tools_match_kafka;
}
