//! The loads of the suite, and the order in which they run.

use crate::args::{BenchArgs, Load, SuiteArgs};
use dtkv_cli::error::CommandError;
use std::time::Duration;

/// Loads that run one after the other on the same cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub groups: u32,
    /// Whether all keys are written before the first load.
    pub is_filled: bool,
    pub loads: Vec<Load>,
}

/// The options of `dtkv bench` for a load.
pub fn options(load: Load) -> &'static str {
    match load {
        Load::OneGroup | Load::ThousandGroups => "put --groups all --rate 1000 -k 10 -s 500",
        Load::AfterImport | Load::Rate2000 => "put --rate 2000 -s 1000 -k 200000",
        Load::Rate5000 => "put --rate 5000 -s 1000 -k 200000",
        Load::Rate20000 => "put --rate 20000 -s 1000 -k 200000",
        Load::PutLarge => "put -s 1000 -k 200000",
        Load::Put => "put",
        Load::Get => "get",
        Load::PlainPut => "put --api balanced -c 9 -p 288",
        Load::PlainPutOneKey => "put --api balanced -c 9 -p 288 -k 1",
        Load::PlainGet => "get --api balanced -c 9 -p 288",
        Load::SixteenGroups => "put --groups all -k 625",
        Load::ManyGroups => "put --groups all -k 40",
    }
}

/// The arguments of `dtkv bench` for a load of this suite.
pub fn arguments(load: Load, suite: &SuiteArgs) -> Result<BenchArgs, CommandError> {
    let args = BenchArgs::read(options(load)).map_err(|e| CommandError::failed(e.to_string()))?;
    // The suite reports its progress itself.
    Ok(BenchArgs { duration: suite.duration, warm_up: suite.warm_up, quiet: true, ..args })
}

/// The stages with the chosen loads; all loads if none is chosen.
pub fn stages(only: &[Load]) -> Vec<Stage> {
    use Load::{Get, OneGroup, Put, PutLarge, Rate2000, Rate5000, Rate20000, ThousandGroups};
    let stage = |groups, is_filled, loads: &[Load]| {
        let is_chosen = |load: &Load| only.is_empty() || only.contains(load);
        Stage { groups, is_filled, loads: loads.iter().copied().filter(is_chosen).collect() }
    };
    let mut stages = vec![
        stage(1, false, &[OneGroup]),
        stage(1000, false, &[ThousandGroups]),
        stage(1, true, &[Load::AfterImport, Rate2000, Rate5000, Rate20000, PutLarge]),
        stage(1, false, &[Put, Get, Load::PlainPut, Load::PlainPutOneKey, Load::PlainGet]),
        stage(16, false, &[Load::SixteenGroups]),
        stage(256, false, &[Load::ManyGroups]),
    ];
    stages.retain(|stage| !stage.loads.is_empty());
    stages
}

/// One step of the suite: one program runs one stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// Counted from 1.
    pub round: u32,
    pub stage: usize,
    pub program: usize,
}

/// All steps in order. The programs alternate in going first, so that neither always runs on the warmer machine.
pub fn steps(rounds: u32, stages: usize, programs: usize) -> Vec<Step> {
    let order = |round: u32| -> Vec<usize> {
        if round % 2 == 1 { (0..programs).collect() } else { (0..programs).rev().collect() }
    };
    let in_round = |round| {
        (0..stages).flat_map(move |stage| {
            order(round).into_iter().map(move |program| Step { round, stage, program })
        })
    };
    (1..=rounds).flat_map(in_round).collect()
}

/// About how long a stage takes.
pub fn estimate(stage: &Stage, suite: &SuiteArgs) -> Duration {
    const START: Duration = Duration::from_secs(2);
    const START_OF_GROUP: Duration = Duration::from_millis(15);
    const FILL: Duration = Duration::from_secs(5);
    let fill = if stage.is_filled { FILL } else { Duration::ZERO };
    let load = suite.warm_up + suite.duration;
    START + START_OF_GROUP * stage.groups + fill + load * stage.loads.len() as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::BenchCommand;
    use clap::ValueEnum;

    fn suite(line: &str) -> SuiteArgs {
        let Some(BenchCommand::Suite(args)) = BenchArgs::read(&format!("suite {line}")).unwrap().command
        else {
            panic!()
        };
        args
    }

    #[test]
    fn every_load_is_in_one_stage_and_has_valid_options() {
        let loads: Vec<Load> = stages(&[]).into_iter().flat_map(|stage| stage.loads).collect();
        assert_eq!(loads, Load::value_variants());
        for load in loads {
            let args = arguments(load, &suite("-d 1s -w 0s")).unwrap();
            assert!(args.quiet && args.duration == Duration::from_secs(1) && args.warm_up.is_zero());
        }
    }

    #[test]
    fn stages_without_chosen_loads_are_left_out() {
        let chosen = stages(&[Load::Get, Load::Rate5000]);
        let loads: Vec<&[Load]> = chosen.iter().map(|stage| stage.loads.as_slice()).collect();
        assert_eq!(loads, [[Load::Rate5000], [Load::Get]]);
    }

    #[test]
    fn programs_take_turns() {
        let order = |steps: Vec<Step>| -> Vec<(u32, usize, usize)> {
            steps.iter().map(|step| (step.round, step.stage, step.program)).collect()
        };
        let two = [(1, 0, 0), (1, 0, 1), (1, 1, 0), (1, 1, 1), (2, 0, 1), (2, 0, 0), (2, 1, 1), (2, 1, 0)];
        assert_eq!(order(steps(2, 2, 2)), two);
        assert_eq!(order(steps(2, 1, 1)), [(1, 0, 0), (2, 0, 0)]);
    }

    #[test]
    fn the_estimate_counts_every_load() {
        let time = |line: &str| {
            let args = suite(line);
            stages(&args.only).iter().map(|stage| estimate(stage, &args)).sum::<Duration>()
        };
        assert_eq!(time("-d 10s -w 0s") - time("-d 1s -w 0s"), Duration::from_secs(14 * 9));
        assert_eq!(
            time("-d 1s -w 3s --only put get") - time("-d 1s -w 3s --only put"),
            Duration::from_secs(4)
        );
    }
}
