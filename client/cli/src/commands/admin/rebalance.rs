//! `cluster rebalance`: shows a plan, asks for confirmation, and executes it.

mod display;
mod follow;
mod remove;
mod run;

pub use remove::remove;

use super::admin_for_changes;
use super::confirm::confirm;
use super::keyspace::explained;
use crate::args::RebalanceArgs;
use crate::context::Context;
use crate::output::count;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::rebalance::Cause;

pub async fn rebalance(context: &Context, args: &RebalanceArgs) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    if args.follow {
        return follow::follow(context, &admin, args).await;
    }
    let plan = admin.plan_rebalance(&[], args.plan.replicas.map(usize::from)).await.map_err(explained)?;
    for id in plan.absent_nodes() {
        eprintln!("n{id} does not answer, or is empty; if it is gone for good, run dtkv node remove {id}");
    }
    if args.plan.dry_run {
        return display::report(context, &plan, &plan.steps, display::steps(&plan), &[]);
    }
    confirm(args.plan.yes || plan.steps.is_empty(), &display::with_remarks(&plan, display::steps(&plan)))?;

    let run = run::execute(context, &admin, plan).await?;
    // Ignore remaining balance moves: writes can shift the balance while the command runs, so there may always be
    // another one.
    let is_needed = run.rest.steps.iter().any(|step| step.change.cause != Cause::Balance);
    run.check_finished(is_needed || run.failure.is_some() && !run.rest.steps.is_empty())?;
    let text = match run.done.len() {
        0 if run.rest.obstacles.is_empty() => "nothing to move".into(),
        0 => "nothing can move".into(),
        done => format!("{} done", count(done, "step")),
    };
    display::report(context, &run.rest, &run.done, text, &[])
}
