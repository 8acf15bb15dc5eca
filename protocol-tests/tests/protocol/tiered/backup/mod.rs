//! The backup and the restore, with a store in a directory.

mod a_cluster_comes_back;
mod a_restore_is_a_job;
mod a_topic_comes_back;
mod cuts_follow_the_changes;
mod damage_costs_only_itself;
mod groups_return_with_their_topic;
pub(super) mod site;
mod the_plan_says_what_differs;
mod trouble_spares_the_backup;

#[cfg(feature = "later-tiers")]
mod second {
    mod a_restore_needs_space;
    mod applications_go_on;
    mod mistakes_can_be_undone;
    mod uploads_are_paced;
}

#[cfg(feature = "later-tiers")]
mod release {
    mod releases_share_a_backup;
}
