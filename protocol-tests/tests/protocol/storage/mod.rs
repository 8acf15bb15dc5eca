//! Logs and log directories: crashes, retention, compaction and Kafka's file format.

mod acknowledged_records_survive_kills;
mod built_in_dump_log_matches_kafka;
mod compaction_matches_kafka;
mod deleted_files_are_closed;
mod kafka_dump_log_finds_no_error;
mod kafka_log_directories_are_usable;
mod log_directory_tools_match_kafka;
mod lost_writes_leave_no_holes;
mod missing_partition_directories_are_created;
mod replicas_move_between_log_directories;
mod reported_storage_bugs_are_absent;
mod retention_deletes_old_segments;
mod storage_is_correct_under_load;
mod unsuitable_log_directories_are_rejected;
