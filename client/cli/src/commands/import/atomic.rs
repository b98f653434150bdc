//! `dtkv import --atomic`: writes the whole import in one step.

use super::{Comparison, compare, read};
use crate::args::ImportArgs;
use crate::commands::step::UNCHANGED;
use crate::input::source;
use crate::output::size;
use dtkv_cli::error::CommandError;
use dtkv_client::plan::{OTHERS_MAX, Plan, WRITES_MAX};
use dtkv_client::{Group, Node};
use std::io::Read;

/// The file is kept in memory, because it is compared again after the confirmation, and a pipe can be read only once.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// The most nodes to keep from the comparison. This is far more than one step takes, because parents are compared too.
const NODES_MAX: usize = 4 * (WRITES_MAX + OTHERS_MAX);

pub fn read_file(args: &ImportArgs) -> Result<Vec<u8>, CommandError> {
    let mut bytes = Vec::new();
    let read = source::open(&args.file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| source::invalid(&args.file, format!("cannot read the file: {error}")))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(beyond_one_step(format!("the file has more than {}", size(FILE_BYTES_MAX))));
    }
    Ok(bytes)
}

/// Keeps a node of the store for [`plan`].
pub fn keep(seen: &mut Vec<Node>, node: &Node) -> Result<(), CommandError> {
    if seen.len() == NODES_MAX {
        return Err(beyond_one_step(format!("the import concerns more than {NODES_MAX} keys of the store")));
    }
    seen.push(node.clone());
    Ok(())
}

pub fn plan(comparison: &Comparison, partition_depth: u32) -> Result<Plan, CommandError> {
    comparison.plan.atomic(&comparison.seen, partition_depth).map_err(beyond_one_step)
}

/// Whether the step does not grow the data. Both estimates are needed: only the import's counts new parents, but it
/// omits the space that is freed after a value has moved.
pub fn shrinks(import: &dtkv_transfer::Plan, step: &Plan) -> bool {
    let sizes = import.sizes();
    step.growth_bytes() <= 0 && (sizes.added <= sizes.freed || import.counts().moved > 0)
}

pub async fn plan_again(
    group: &Group,
    file: &[u8],
    partition_depth: u32,
    args: &ImportArgs,
) -> Result<Plan, CommandError> {
    plan(&compare(group, read(args, file)?, partition_depth, args).await?, partition_depth)
}

fn beyond_one_step(why: impl ToString) -> CommandError {
    CommandError::refused(why.to_string()).with_advice(format!(
        "{UNCHANGED} Without --atomic, the import goes in batches, and readers may see a part of it."
    ))
}
