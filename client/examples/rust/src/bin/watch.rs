//! Prints everything at and below a key, then every change.

use dtkv_client::{Update, v1};
use dtkv_examples::{Result, arguments, connect, report};
use std::process::ExitCode;

#[tokio::main]
async fn main() -> ExitCode {
    report(run().await)
}

async fn run() -> Result {
    let [key] = arguments(["KEY"])?;
    let mut watch = connect().await?.watch_writes(key);
    loop {
        match watch.next().await? {
            Update::Resynced(state) => {
                println!("LISTING");
                for node in state.nodes {
                    print("NODE", &node.key, node.value.as_deref());
                }
            }
            Update::Write(write) => {
                for event in write.events {
                    let kind = v1::EventKind::from(event.kind).as_str_name();
                    print(kind, &event.key, event.value.as_deref());
                }
            }
        }
    }
}

fn print(kind: &str, key: &[u8], value: Option<&[u8]>) {
    let key = String::from_utf8_lossy(key);
    match value {
        Some(value) => println!("{kind} {key} {}", String::from_utf8_lossy(value)),
        None => println!("{kind} {key}"),
    }
}
