//! `dtkv txn`: runs a transaction from a file or from standard input.

use crate::args::TxnArgs;
use crate::context::Context;
use crate::input::source;
use crate::input::txn::{Input, Item};
use crate::output::keys::NodeView;
use crate::output::{Report, table};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::{OpAnswer, TxnDone, input};
use serde::Serialize;

#[derive(Serialize)]
struct TxnReport {
    succeeded: bool,
    index: u64,
    results: Vec<OpResult>,
}

#[derive(Serialize)]
struct OpResult {
    op: String,
    key: String,
    code: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<NodeView>,
}

impl TxnReport {
    fn new(done: TxnDone, ops: Vec<Item>) -> TxnReport {
        let result = |(item, answer): (Item, OpAnswer)| {
            let code = answer.code().as_str_name();
            let node = match answer {
                OpAnswer::Node(node) => Some(node.into()),
                _ => None,
            };
            OpResult { op: item.verb, key: item.key, code, node }
        };
        let results = ops.into_iter().zip(done.results).map(result).collect();
        TxnReport { succeeded: done.succeeded, index: done.index, results }
    }
}

impl Report for TxnReport {
    fn text(&self) -> String {
        let held = if self.succeeded { "the conditions held" } else { "the conditions did not hold" };
        let head = format!("{held} (index {})\n", self.index);
        if self.results.is_empty() {
            return head;
        }
        let row = |result: &OpResult| {
            let value = result.node.as_ref().map(NodeView::summary).unwrap_or_default();
            [result.op.clone(), result.key.clone(), result.code.to_string(), value]
        };
        head + &table(&["OP", "KEY", "CODE", "VALUE"], &[], self.results.iter().map(row))
    }

    fn values(&self) -> Vec<&[u8]> {
        self.results.iter().filter_map(|result| result.node.as_ref()).map(NodeView::value).collect()
    }
}

pub async fn run(context: &Context, args: TxnArgs) -> Result<Exit, CommandError> {
    let text = input::read_with_encoding(source::open(&args.file)?, args.encoding)
        .map_err(|error| source::invalid(&args.file, source::explain(error)))?;
    let input = Input::parse(&text).map_err(|what| source::invalid(&args.file, what))?;
    let mut txn = context.writing(&args.guarded, args.allow_empty).txn();
    for compare in input.compares {
        txn = txn.when(compare);
    }
    for item in &input.then_ops {
        txn = txn.then(item.op.clone());
    }
    for item in &input.else_ops {
        txn = txn.or_else(item.op.clone());
    }
    let done = txn.commit().await?;
    let exit = if done.succeeded { Exit::Done } else { Exit::Refused };
    let ops = if done.succeeded { input.then_ops } else { input.else_ops };
    context.print(&TxnReport::new(done, ops))?;
    Ok(exit)
}
