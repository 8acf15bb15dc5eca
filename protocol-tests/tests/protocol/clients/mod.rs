//! Stock clients that write and read records.

mod rskafka_reads_its_records;

#[cfg(feature = "later-tiers")]
mod second {
    mod clients_read_each_others_records;
    mod confluent_python_reads_its_records;
    mod kcat_returns_every_byte;
}
