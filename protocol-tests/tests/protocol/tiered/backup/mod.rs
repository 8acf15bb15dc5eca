//! The backup and the restore, with a store in a directory.

mod a_cluster_comes_back;
mod a_topic_comes_back;
mod site;
mod trouble_spares_the_backup;

#[cfg(feature = "later-tiers")]
mod second {
    mod mistakes_can_be_undone;
    mod uploads_are_paced;
}
