//! Transactions and exactly-once processing.

mod reported_transaction_bugs_are_absent;

#[cfg(feature = "later-tiers")]
mod second {
    mod clients_use_transactions;
    mod many_transactions_share_requests;
    mod transactions_survive_crashes;
}
