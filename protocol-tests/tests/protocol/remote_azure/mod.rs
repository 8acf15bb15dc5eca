//! Tiered storage and the backup in a container of Azurite, the emulator of Azure Blob Storage.

mod second {
    mod a_container_holds_segments_and_backups;
    mod identities_get_tokens;
    mod wrong_options_are_named;
}

const URL: &str = "remote.log.storage.url";
const READY: &str = "tiered storage is ready";
const UNUSABLE: &str = "remote storage cannot be used yet";
