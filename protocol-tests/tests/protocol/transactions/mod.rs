//! Transactions and exactly-once processing.

mod clients_use_transactions;
mod reported_transaction_bugs_are_absent;
mod transactions_survive_crashes;
