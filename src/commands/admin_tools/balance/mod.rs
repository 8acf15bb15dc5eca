//! `barnabas balance`: evens out a cluster, empties brokers, or changes the replication factor.
//! `admin/planner` makes the plan.
//!
//! - `arguments`: the flags.
//! - `read`: reads the layout.
//! - `text`, `file`: the two forms of a plan.
//! - `execute`: carries a plan out.

mod arguments;
#[cfg(test)]
mod balance_test;
mod execute;
mod file;
mod read;
mod text;

use std::process::ExitCode;

pub use self::arguments::BalanceArgs;
use self::execute::{Executor, Settings};
use self::file::PlanFile;
use self::text::Pace;
use super::signals::stop_signal;
use barnabas_admin::planner::model::{Change, Layout};
use barnabas_admin::sampling::sampler::{Omissions, Sampler};
use barnabas_tool_support::output::{print_error, print_line, print_result};
use barnabas_tool_support::tool::run_to_end;

/// The number of plans after which a drain gives up, because new topics keep getting replicas on
/// the drained brokers.
const PLANS_MAX: usize = 5;

/// Runs the command and returns its exit code.
pub fn run(args: &BalanceArgs) -> ExitCode {
    run_to_end(async {
        if !args.execute {
            return print_result(Box::pin(show(args)).await);
        }
        let signalled = match stop_signal() {
            Ok(signalled) => signalled,
            Err(why) => return print_result(Err(why)),
        };
        tokio::select! {
            biased;
            code = signalled => {
                print_error(format_args!("\nInterrupted. {}", execute::HOW_TO_GO_ON));
                code
            }
            ended = Box::pin(carry_out(args)) => print_result(ended),
        }
    })
}

/// Makes the plan, and returns it as text or JSON without changing the cluster.
async fn show(args: &BalanceArgs) -> Result<String, String> {
    let mut sampler = Sampler::new(args.access().options()?, Omissions::default())?;
    let (layout, plan) = make_plan(args, &mut sampler).await?;
    if args.json {
        text::warnings(&layout, &plan).iter().for_each(print_error);
        return Ok(file::format(&layout, &plan));
    }
    let hint = if plan.is_empty() {
        ""
    } else {
        "Nothing was changed; --execute carries the plan out.\n"
    };
    Ok(text::format(&layout, &plan, pace(args)) + hint)
}

/// Executes the plan, or cancels an earlier run. A drain is planned again until the drained brokers
/// have no replica left.
async fn carry_out(args: &BalanceArgs) -> Result<String, String> {
    let settings = Settings {
        throttle: args.throttle,
        batch: args.batch.into(),
        timeout: args.timeout,
    };
    if args.cancel {
        return Executor::connect(&args.access(), settings)
            .await?
            .cancel()
            .await;
    }
    let mut sampler = Sampler::new(args.access().options()?, Omissions::default())?;
    let (mut layout, mut plan) = make_plan(args, &mut sampler).await?;
    let mut executor = Executor::connect(&args.access(), settings).await?;
    let drained = args.goal().drain;
    for _ in 0..PLANS_MAX {
        print_line(text::format(&layout, &plan, pace(args)).trim_end());
        executor.run(&layout, &plan).await?;
        if drained.is_empty() {
            return Ok("Done.\n".to_owned());
        }
        // The controller places new topics on a drained broker as on any other.
        let hidden;
        (layout, hidden) = read::read(&mut sampler, &args.topics, &drained).await?;
        hidden.check(&args.goal())?;
        let mut held = layout
            .partitions
            .iter()
            .flat_map(|it| it.replicas.iter().chain(&it.removing));
        if !held.any(|id| drained.contains(id)) {
            let which = match (args.topics.is_empty(), hidden.may_be_more) {
                (false, _) => " of these topics",
                (true, true) => return Err(UNPROVEN_DRAIN.to_owned()),
                (true, false) => "",
            };
            let ids = barnabas_admin::planner::model::id_list(drained);
            return Ok(format!(
                "Done. No replica{which} is left on the drained brokers: {ids}.\n"
            ));
        }
        print_line("\nThe drained brokers have received new replicas in the meantime.");
        plan = barnabas_admin::planner::plan(&layout, &args.goal())?;
    }
    Err("the drained brokers keep getting replicas of new topics; stop these brokers and drain them again".to_owned())
}

/// Reads the cluster's layout, and computes a plan for it or checks the one from `--plan`.
async fn make_plan(
    args: &BalanceArgs,
    sampler: &mut Sampler,
) -> Result<(Layout, Vec<Change>), String> {
    let Some(path) = &args.plan else {
        let goal = args.goal();
        let (layout, hidden) = read::read(sampler, &args.topics, &goal.drain).await?;
        hidden.check(&goal)?;
        hidden.warning().iter().for_each(print_error);
        let plan = barnabas_admin::planner::plan(&layout, &goal)?;
        return Ok((layout, plan));
    };
    let file = PlanFile::read(path)?;
    let (layout, _) = read::read(sampler, &file.topics(), &args.goal().drain).await?;
    let plan = file.changes(&layout)?;
    barnabas_admin::planner::checks::check_plan(&layout, &args.goal(), &plan)?;
    Ok((layout, plan))
}

fn pace(args: &BalanceArgs) -> Pace {
    Pace {
        throttle: args.throttle,
        batch: args.batch.into(),
    }
}

/// The error for a drain that cannot be confirmed, because topics that the user may not describe
/// could still have replicas on a drained broker.
const UNPROVEN_DRAIN: &str = "the visible topics have no replica on the drained brokers, but \
     hidden topics cannot be checked, because a drained broker is down \
     and the cluster does not list all topics; start that broker, or name \
     the topics with --topics";
