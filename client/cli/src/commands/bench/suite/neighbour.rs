//! `dtkv bench suite --neighbour`: the noisy-neighbour benchmark. It measures how a quiet keyspace and a flood in
//! another keyspace affect each other, with and without a rate limit.

mod report;
mod trial;

use super::cluster::Cluster;
use super::program::Program;
use super::settings_for;
use crate::args::{Flood, SuiteArgs};
use crate::commands::bench::flood::Retry;
use crate::commands::bench::unoptimized;
use crate::context::Context;
use crate::output;
use crate::settings::Settings;
use clap::ValueEnum;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use report::{Results, name};
use trial::{Outcome, Trial};

/// The flood that also runs against its rate limit without backing off. It suits because its backlog is long enough to
/// cause refusals, and it does not use the client library, which always backs off.
const WITHOUT_BACKOFF: Flood = Flood::LargeGets;

pub async fn measure(settings: &Settings, args: &SuiteArgs, program: &Program) -> Result<Exit, CommandError> {
    let mut measured: Vec<(Trial, Vec<Outcome>)> =
        trials(&args.floods).into_iter().map(|trial| (trial, Vec::new())).collect();
    for round in 1..=args.rounds {
        for (trial, outcomes) in &mut measured {
            if !args.quiet {
                eprintln!("round {round}  {}", describe(*trial));
            }
            // Start a new cluster for each trial, so that no flood leaves background work for the next.
            let mut cluster = Cluster::start(program, 1, args.port).await?;
            let context = Context::connect(settings_for(&cluster, settings), false).await?;
            if round == 1 && *trial == Trial::QuietAlone {
                unoptimized::check_program(&context, &program.path).await;
            }
            let nodes = cluster.nodes();
            let outcome = tokio::select! {
                biased;
                error = cluster.ended() => return Err(error),
                outcome = trial.run(&context, args, &nodes) => outcome?,
            };
            outcomes.push(outcome);
        }
    }
    output::print(&Results::new(program.clone(), args.rounds, &measured), settings.layout)?;
    let mut outcomes = measured.iter().flat_map(|(_, outcomes)| outcomes);
    let is_harmed = outcomes.any(|it| it.quiet.failed > 0 || it.quiet.lost_locks > 0);
    Ok(if is_harmed { Exit::Failed } else { Exit::Done })
}

/// The trials for the chosen floods, or for all floods if none is chosen.
fn trials(chosen: &[Flood]) -> Vec<Trial> {
    let mut trials = vec![Trial::QuietAlone];
    for &flood in Flood::value_variants() {
        if !chosen.is_empty() && !chosen.contains(&flood) {
            continue;
        }
        trials.push(Trial::FloodAlone(flood));
        trials.push(Trial::Unlimited(flood));
        trials.push(Trial::Limited(flood, Retry::AsAdvised));
        if flood == WITHOUT_BACKOFF {
            trials.push(Trial::Limited(flood, Retry::AtOnce));
        }
    }
    trials
}

fn describe(trial: Trial) -> String {
    match trial {
        Trial::QuietAlone => "the quiet keyspace alone".to_owned(),
        Trial::FloodAlone(flood) => format!("{} alone", name(flood)),
        Trial::Unlimited(flood) => format!("{} without a limit", name(flood)),
        Trial::Limited(flood, Retry::AsAdvised) => format!("{} with a limit", name(flood)),
        Trial::Limited(flood, Retry::AtOnce) => format!("{} with a limit, not backing off", name(flood)),
    }
}
