//! `dtkv bench`: measures puts and gets, at full speed or at a given rate, and watches. `dtkv bench suite`
//! measures a set of such loads on clusters of its own.
//!
//! Generating the load must cost less than the operations. So keys and values are made beforehand, one
//! producer thread for each connection passes operations to the client without waiting for answers, and
//! callbacks record the answers on the threads where they arrive.

mod flood;
mod gate;
mod issue;
mod load;
mod nodes;
mod record;
mod report;
mod store;
pub mod suite;
mod unoptimized;
mod watch;
mod work;

use crate::args::{Api, BenchArgs, BenchCommand, Operation};
use crate::context::{self, Context};
use crate::output::count;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::{BatchWritten, Client, Group};
use futures::stream::{self, StreamExt, TryStreamExt};
use issue::{Awaited, Connection, Submitted, Unary};
use report::{BenchReport, Run};
use std::sync::Arc;
use store::Store;
use work::Work;

/// Number of concurrent batches that write the keys before reads are measured.
const PREFILL_BATCHES: usize = 16;
/// Bytes of values in one of these batches.
const PREFILL_BYTES: usize = 1 << 20;
/// Directory of the keys.
const DIRECTORY: &str = "bench";

pub async fn run(context: &Context, args: BenchArgs) -> Result<Exit, CommandError> {
    match &args.command {
        // This arm is reached only from `dtkv shell`. Otherwise the suite starts before any cluster is connected.
        Some(BenchCommand::Suite(args)) => return suite::run(&context.settings, args).await,
        Some(BenchCommand::Flood(args)) => return flood::run(context, args).await,
        None => {}
    }
    unoptimized::check_self();
    unoptimized::check_nodes(context).await;
    if args.operation == Operation::Watch {
        return watch::run(context, &args).await;
    }
    let store = Store::chosen(context, &args).await?;
    let runs = measure(context, &args, &store, None).await?;
    let report =
        BenchReport::new(&args, context.settings.freshness, store.ids(), runs).in_keyspace(store.keyspace());
    let exit = if report.is_all_failed() { Exit::Failed } else { Exit::Done };
    context.print(&report)?;
    Ok(exit)
}

/// Measures puts and gets. `nodes` is the process of the nodes, if it is known.
async fn measure(
    context: &Context,
    args: &BenchArgs,
    store: &Store,
    nodes: Option<&nodes::Nodes>,
) -> Result<Vec<Run>, CommandError> {
    let work = Arc::new(store.work(args));
    let connections = connect(context, args, store, &work).await?;
    prepare(&store.open(&context.client), &work, args).await?;
    let mut runs: Vec<Run> = Vec::new();
    for number in 1..=args.runs {
        runs.push(load::measure(&connections, &work, args, number, nodes).await?);
    }
    Ok(runs)
}

/// Creates independent clients with their own connections to the nodes.
async fn connect(
    context: &Context,
    args: &BenchArgs,
    store: &Store,
    work: &Arc<Work>,
) -> Result<Vec<Connection>, CommandError> {
    let targets = match args.api {
        Api::Unary | Api::Forwarded | Api::Balanced => issue::targets(context, store, args.api).await?,
        Api::Async | Api::Await => issue::Targets::default(),
    };
    let mut connections = Vec::new();
    for number in 0..args.connections as usize {
        connections.push(match args.api {
            Api::Async => {
                Connection::Submitted(Submitted::new(client_groups(context, args, store).await?, work))
            }
            Api::Await => Connection::Awaited(Awaited::new(client_groups(context, args, store).await?, work)),
            Api::Unary | Api::Forwarded | Api::Balanced => {
                Connection::Unary(Unary::connect(&targets, number, context, work)?)
            }
        });
    }
    Ok(connections)
}

/// The groups of a new client. It gets twice the capacity that the load needs, because the client frees
/// capacity only after the callback.
async fn client_groups(
    context: &Context,
    args: &BenchArgs,
    store: &Store,
) -> Result<Vec<Group>, CommandError> {
    let in_flight = args.max_in_flight.div_ceil(args.connections) as usize;
    let op_bytes = args.value_bytes as usize + 64;
    let mut builder = Client::builder()
        .in_flight_ops_max(2 * in_flight + 1024)
        .in_flight_bytes_max((2 * in_flight + 1024) * op_bytes + (64 << 20));
    if let Some(ops) = args.frame_ops {
        builder = builder.frame_ops_max(ops as usize);
    }
    let client = context::connect(builder, &context.settings).await?;
    Ok(store.open(&client))
}

/// Creates the directory, and the keys if they will be read.
async fn prepare(groups: &[Group], work: &Work, args: &BenchArgs) -> Result<(), CommandError> {
    let place = |group: &Group| format!("preparing {group}");
    let with_directory = if work.depth == 0 { groups } else { &[] };
    stream::iter(with_directory.iter().map(Ok))
        .try_for_each_concurrent(PREFILL_BATCHES, |group| async move {
            group.mkdir(DIRECTORY).await.map(drop).map_err(|e| CommandError::from(e).at(place(group)))
        })
        .await?;
    if args.read_percent() == 0 || args.no_prefill {
        return Ok(());
    }
    if !args.quiet {
        let all =
            if let [only] = groups { only.to_string() } else { format!("each of {} groups", groups.len()) };
        eprintln!("writing {} to {all}", count(work.key_count, "key"));
    }
    let items = (PREFILL_BYTES / work.value.len()).clamp(1, 1000);
    let firsts = || (0..work.key_count).step_by(items);
    let batches = groups.iter().flat_map(|group| firsts().map(move |first| (group, first)));
    let writes = batches.map(|(group, first)| async move {
        let numbers = first..work.key_count.min(first + items);
        let written = group.batch_put(numbers.map(|number| (work.key(number), &work.value))).await;
        match written.or_else(BatchWritten::from_error).map_err(|e| CommandError::from(e).at(place(group)))? {
            written if written.is_all_done() => Ok(()),
            written => Err(refused(group, &written.codes)),
        }
    });
    let mut writes = stream::iter(writes.collect::<Vec<_>>()).buffer_unordered(PREFILL_BATCHES);
    while let Some(written) = writes.next().await {
        written?;
    }
    Ok(())
}

fn refused(group: &Group, codes: &[dtkv_client::v1::Code]) -> CommandError {
    let code = codes.iter().find(|code| **code as i32 > 2).map_or("a code", |code| code.as_str_name());
    CommandError::refused(format!(
        "{group} refused a key below {DIRECTORY}: {code}; try dtkv rm -r {DIRECTORY}"
    ))
}
