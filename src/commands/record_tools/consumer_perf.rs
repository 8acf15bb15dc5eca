//! `barnabas consumer-perf-test`: measures how fast a member of a group reads, as
//! `kafka-consumer-perf-test.sh`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use crate::consumer_settings::{self as settings, cluster_of, exception_of};
use crate::printer::{ReadError, TOPIC};
use barnabas_base::logging::warn;
use barnabas_client::consumer::{Consumer, GroupMember, Subscriber};
use barnabas_os::{clock, random};
use barnabas_tool_support::client_options::ClientKind;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax, key_values};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::time::format_datetime;
use barnabas_tool_support::tool::{Running, Tool};

const LOGGER: &str = "barnabas::tools::consumer_perf";

pub const TOOL: Tool = Tool::with_options(
    "consumer-perf-test",
    Syntax {
        purpose: "This tool is used to verify the consumer performance.",
        options: &[
            BOOTSTRAP_SERVER,
            OptionSpec::former_name("broker-list", BOOTSTRAP_SERVER.name),
            TOPIC,
            OptionSpec::with_value("include", "String: regex", "Read all topics that match."),
            OptionSpec::with_value(
                "num-records",
                "Long: count",
                "REQUIRED: The number of records to read.",
            ),
            OptionSpec::with_value(
                "messages",
                "Long: count",
                "The older name of --num-records.",
            ),
            OptionSpec::with_value(
                "group",
                "String: group id",
                "The consumer group; a new one by default.",
            ),
            OptionSpec::flag("from-latest", "Start with new records, not with the first."),
            OptionSpec::with_value(
                "fetch-size",
                "Integer: bytes",
                "The most bytes of a partition in one fetch.",
            ),
            OptionSpec::with_optional_value(
                "timeout",
                "Long: ms",
                "End after this time without a record; 10000 by default.",
            ),
            OptionSpec::flag("show-detailed-stats", "Print a line for each interval."),
            OptionSpec::with_value(
                "reporting-interval",
                "Long: ms",
                "The time between detailed reports; 5000 by default.",
            ),
            OptionSpec::with_value(
                "date-format",
                "String: pattern",
                "The form of times, in UTC; yyyy-MM-dd HH:mm:ss:SSS by default.",
            ),
            OptionSpec::flag("hide-header", "Leave out the names of the columns."),
            OptionSpec::with_value(
                "command-property",
                "String: key=value",
                "An option of the consumer.",
            )
            .repeatable(),
            COMMAND_CONFIG,
            OptionSpec::with_value(
                "consumer.config",
                "String: file",
                "The older name of --command-config.",
            ),
            OptionSpec::with_value(
                "socket-buffer-size",
                "Integer: bytes",
                "No effect: the kernel chooses the size.",
            ),
            OptionSpec::flag(
                "print-metrics",
                "No effect: these are the metrics of Java's client.",
            ),
        ],
    },
    start,
);

const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, \
                       fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
/// The time allowed at the end to commit offsets and leave the group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The entry point of `TOOL`. It is a function because a closure there would be compiled as part of
/// the binary crate, which is not optimized.
fn start(options: Options) -> Running {
    Box::pin(async move {
        if let Err(exit_code) = check(&options) {
            return exit_code;
        }
        let ended = run(&options)
            .await
            .inspect_err(|error| outcome::report(error));
        ExitCode::from(u8::from(ended.is_err()))
    })
}

fn check(options: &Options) -> Result<(), ExitCode> {
    options.require(&[BOOTSTRAP_SERVER.name])?;
    for [one, other] in [["topic", "include"], ["messages", "num-records"]] {
        if options.has(one) == options.has(other) {
            return Err(options.reject(&format!(
                "Exactly one of the following arguments is required: [{one}], [{other}]"
            )));
        }
    }
    options.forbid("consumer.config", &[COMMAND_CONFIG.name])?;
    for (old, new) in [
        ("messages", "num-records"),
        ("consumer.config", COMMAND_CONFIG.name),
    ] {
        if options.has(old) {
            print_line(format_args!(
                "Warning: --{old} is deprecated. Use --{new} instead."
            ));
        }
    }
    Ok(())
}

/// What was read up to a certain time.
#[derive(Clone, Copy)]
struct Progress {
    time: Instant,
    records: usize,
    bytes: usize,
    rebalance_time: Duration,
}

impl Progress {
    /// Formats the `COLUMNS` of a report: the totals so far, and the rates and times since
    /// `before`.
    fn columns(&self, before: &Self) -> String {
        let mib = |bytes: usize| bytes as f64 / f64::from(1 << 20);
        let time = self.time - before.time;
        let rebalance = self.rebalance_time - before.rebalance_time;
        let fetch = time.saturating_sub(rebalance);
        let read = [
            mib(self.bytes - before.bytes),
            (self.records - before.records) as f64,
        ];
        let rates = |span: Duration| read.map(|it| it / span.as_secs_f64().max(1e-6));
        let [mib_rate, rate] = rates(time);
        let [fetch_mib_rate, fetch_rate] = rates(fetch);
        format!(
            "{:.4}, {mib_rate:.4}, {}, {rate:.4}, {}, {}, {fetch_mib_rate:.4}, {fetch_rate:.4}",
            mib(self.bytes),
            self.records,
            rebalance.as_millis(),
            fetch.as_millis()
        )
    }
}

async fn run(options: &Options) -> Result<(), ReadError> {
    let count = options
        .parsed::<usize>("num-records")?
        .or(options.parsed("messages")?)
        .unwrap_or(0);
    let timeout_ms = options.parsed("timeout")?.unwrap_or(10_000);
    let interval = Duration::from_millis(options.parsed("reporting-interval")?.unwrap_or(5000));
    let pattern = options
        .value("date-format")
        .unwrap_or("yyyy-MM-dd HH:mm:ss:SSS");
    let generated = || format!("perf-consumer-{}", random::random_below(100_000));
    let group_id = options.value("group").map_or_else(generated, str::to_owned);
    let mut subscriber = subscribe(options, &group_id).await?;
    let is_detailed = options.has("show-detailed-stats");
    let start_time = format_datetime(pattern, clock::wall_ms())?;
    if !options.has("hide-header") {
        let first = if is_detailed {
            "time, threadId"
        } else {
            "start.time, end.time"
        };
        print_line(format_args!("{first}, {COLUMNS}"));
    }
    let first = Progress {
        time: clock::now(),
        records: 0,
        bytes: 0,
        rebalance_time: Duration::ZERO,
    };
    let mut progress = first;
    let mut reported = first;
    while progress.records < count {
        let polled = clock::timeout(Duration::from_millis(timeout_ms), subscriber.poll()).await;
        progress.time = clock::now();
        progress.rebalance_time = subscriber.rebalance_time;
        let Ok(polled) = polled else {
            let message = format!(
                "only {} of {count} records were read, and then none for {timeout_ms} ms (--timeout)",
                progress.records
            );
            outcome::report_or(message, || {
                print_line(format_args!(
                    "WARNING: Exiting before consuming the expected number of records: timeout ({timeout_ms} ms) \
                 exceeded. You can use the --timeout option to increase the timeout."
                ));
            });
            break;
        };
        polled.map_err(|error| exception_of(error, &group_id))?;
        let records = subscriber.consumer.records();
        let records = &records[..records.len().min(count - progress.records)];
        progress.records += records.len();
        progress.bytes += records
            .iter()
            .flat_map(|it| [&it.key, &it.value])
            .flatten()
            .map(Vec::len)
            .sum::<usize>();
        subscriber.consumer.advance(records.len());
        if is_detailed && progress.time - reported.time >= interval {
            let time = format_datetime(pattern, clock::wall_ms())?;
            // The 0 is the column `threadId`.
            print_line(format_args!("{time}, 0, {}", progress.columns(&reported)));
            reported = progress;
        }
    }
    if !is_detailed && (progress.records > 0 || !outcome::has_failed()) {
        let end_time = format_datetime(pattern, clock::wall_ms())?;
        print_line(format_args!(
            "{start_time}, {end_time}, {}",
            progress.columns(&first)
        ));
    }
    // Without a broker, the commit would be repeated for a minute.
    let _ = clock::timeout(CLOSE_TIMEOUT, subscriber.close()).await;
    Ok(())
}

/// Creates the consumer as a member of the group, with the options of the command line.
async fn subscribe(options: &Options, group_id: &str) -> Result<Subscriber, Exception> {
    let file = options
        .value("consumer.config")
        .or_else(|| options.value(COMMAND_CONFIG.name));
    let mut properties = ClientProperties::read(file)?;
    for (name, value) in key_values(options.values("command-property")) {
        properties.set(&name, &value);
    }
    let reset = if options.has("from-latest") {
        "latest"
    } else {
        "earliest"
    };
    for (name, value) in [("group.id", group_id), ("auto.offset.reset", reset)] {
        if properties.get(name).is_some_and(|given| given != value) {
            warn!("As in Kafka, this tool replaces {name} by {value}");
        }
        properties.set(name, value);
    }
    properties.merge(
        "max.partition.fetch.bytes",
        options.value("fetch-size"),
        "1048576",
    );
    properties.merge(
        "receive.buffer.bytes",
        options.value("socket-buffer-size"),
        "-1",
    );
    if options.has("print-metrics") {
        warn!("--print-metrics has no effect: these are the metrics of Java's client");
    }
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let cluster = cluster_of(
        &properties,
        ClientKind::Consumer,
        servers,
        "perf-consumer-client",
    )
    .await?;
    let mut subscriber = Subscriber::new(
        cluster,
        Consumer::new(settings::consumer_options(&properties)?),
    );
    let group = settings::group_options(&properties, group_id.to_owned())?;
    let member = GroupMember::new(group, settings::subscription(options, &properties)?);
    subscriber.join(member, settings::commit_interval(&properties, true));
    Ok(subscriber)
}
