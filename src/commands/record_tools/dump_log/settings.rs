//! The options of the tool.

use std::process::ExitCode;

use super::decoders::{Decoder, Plain};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;

pub(super) const FILES: &str = "files";

pub(super) const SYNTAX: Syntax = Syntax {
    purpose: "This tool helps to parse a log file and dump its contents to the console, useful for \
              debugging a seemingly corrupt log segment.",
    options: &[
        OptionSpec::with_value(
            FILES,
            "String: file1,file2,...",
            "REQUIRED: files with the extension log, index, timeindex, txnindex, snapshot or \
             checkpoint, separated by commas.",
        ),
        OptionSpec::flag("deep-iteration", "Print a line for each record of a batch."),
        OptionSpec::flag(
            "print-data-log",
            "Print each record with its key and value. Every decoder implies this option.",
        ),
        OptionSpec::flag(
            "skip-record-metadata",
            "Omit the offset, timestamp, sizes and header keys of each record.",
        ),
        OptionSpec::with_value(
            "max-bytes",
            "Integer: size",
            "Print only the batches within this many bytes from the start of each file.",
        ),
        OptionSpec::with_value(
            "max-message-size",
            "Integer: size",
            "The size of the largest batch after decompression, if that is above 64 MiB.",
        ),
        OptionSpec::flag(
            "verify-index-only",
            "Compare indexes with their log without printing their entries.",
        ),
        OptionSpec::flag(
            "index-sanity-check",
            "Check only the size and the last entry of indexes.",
        ),
        OptionSpec::flag(
            "cluster-metadata-decoder",
            "Print the records of __cluster_metadata as JSON.",
        ),
        OptionSpec::flag(
            "offsets-decoder",
            "Print the records of __consumer_offsets as JSON.",
        ),
        OptionSpec::flag(
            "transaction-log-decoder",
            "Print the records of __transaction_state as JSON.",
        ),
        OptionSpec::flag(
            "remote-log-metadata-decoder",
            "Print the records of __remote_log_metadata.",
        ),
        OptionSpec::flag(
            "share-group-state-decoder",
            "Print the records of __share_group_state as JSON.",
        ),
        OptionSpec::with_optional_value(
            "key-decoder-class",
            "String",
            "StringDecoder (the default), IntegerDecoder or LongDecoder, with the package \
             org.apache.kafka.tools.api.",
        ),
        OptionSpec::with_optional_value(
            "value-decoder-class",
            "String",
            "The same classes as for --key-decoder-class.",
        ),
    ],
};

/// The memory for the records of one batch, unless `--max-message-size` is larger.
pub(super) const BATCH_BYTES_MAX: u64 = 64 << 20;

/// What is printed of each file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) prints_records: bool,
    pub(super) prints_record_metadata: bool,
    /// `None` if keys and values are not printed.
    pub(super) decoder: Option<Decoder>,
    pub(super) file_bytes_max: Option<u64>,
    pub(super) batch_bytes_max: u64,
    pub(super) prints_index_entries: bool,
    pub(super) checks_sanity_only: bool,
}

impl Settings {
    /// Prints an error and returns the exit code if an option has an invalid value.
    pub(super) fn parse(options: &Options) -> Result<Self, ExitCode> {
        let decoder = decoder(options)?;
        let batch_bytes_max = size(options, "max-message-size")?.unwrap_or(0);
        // `i32::MAX` is Kafka's default for `--max-bytes`, and stands for the whole file.
        let whole_file = u64::from(i32::MAX.unsigned_abs());
        Ok(Self {
            prints_records: decoder.is_some() || options.has("deep-iteration"),
            prints_record_metadata: !options.has("skip-record-metadata"),
            decoder,
            file_bytes_max: size(options, "max-bytes")?.filter(|size| *size != whole_file),
            batch_bytes_max: batch_bytes_max.max(BATCH_BYTES_MAX),
            prints_index_entries: !options.has("verify-index-only"),
            checks_sanity_only: options.has("index-sanity-check"),
        })
    }
}

fn size(options: &Options, name: &str) -> Result<Option<u64>, ExitCode> {
    let unsigned = |size: i32| {
        u64::try_from(size).map_err(|_| {
            let message = format!("Invalid size: {size} for --{name}");
            outcome::report(Exception::illegal_argument(message));
            ExitCode::FAILURE
        })
    };
    options.number(name)?.map(unsigned).transpose()
}

/// The decoder that the options select, or `None` if keys and values are not printed.
fn decoder(options: &Options) -> Result<Option<Decoder>, ExitCode> {
    let plain = ["print-data-log", "key-decoder-class", "value-decoder-class"];
    Ok(if options.has("offsets-decoder") {
        Some(Decoder::Offsets)
    } else if options.has("transaction-log-decoder") {
        Some(Decoder::Transactions)
    } else if options.has("cluster-metadata-decoder") {
        Some(Decoder::Metadata)
    } else if options.has("remote-log-metadata-decoder") {
        Some(Decoder::RemoteSegments)
    } else if options.has("share-group-state-decoder") {
        Some(Decoder::ShareState)
    } else if plain.iter().any(|name| options.has(name)) {
        Some(Decoder::Plain {
            key: decoder_class(options, "key-decoder-class")?,
            value: decoder_class(options, "value-decoder-class")?,
        })
    } else {
        None
    })
}

fn decoder_class(options: &Options, name: &str) -> Result<Plain, ExitCode> {
    match options.value(name) {
        None | Some("org.apache.kafka.tools.api.StringDecoder") => Ok(Plain::Text),
        Some("org.apache.kafka.tools.api.IntegerDecoder") => Ok(Plain::Integer),
        Some("org.apache.kafka.tools.api.LongDecoder") => Ok(Plain::Long),
        Some(class) => {
            outcome::report(format_args!(
                "--{name} {class} is not supported by this tool, which has only StringDecoder, \
                 IntegerDecoder and LongDecoder of org.apache.kafka.tools.api; Apache Kafka's own \
                 tool loads other classes and reads these files"
            ));
            Err(ExitCode::FAILURE)
        }
    }
}
