//! What a new user meets: README, the first pages of the manual, and the usual mistakes.

mod first_mistakes_are_explained;
mod links_resolve;
mod tiered_storage_works_as_printed;

#[cfg(feature = "later-tiers")]
mod second {
    mod first_steps_work_as_printed;
}
