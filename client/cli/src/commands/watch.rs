//! `dtkv watch`: prints states or events as they arrive, one on each line.

use crate::args::{Layout, WatchArgs, WatchKind};
use crate::context::Context;
use crate::output::{self, JsonBytes, count, show};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{
    Change, Client, Event, EventKind, EventWatch, Presence, Resync, State, StateWatch, StateWatchOptions,
};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::time::Duration;

/// The shortest time between two reports of refused credentials.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);

impl From<WatchKind> for EventKind {
    fn from(kind: WatchKind) -> EventKind {
        match kind {
            WatchKind::Put => EventKind::Put,
            WatchKind::Remove => EventKind::Remove,
            WatchKind::Expire => EventKind::Expire,
            WatchKind::Mkdir => EventKind::Mkdir,
        }
    }
}

pub async fn run(context: &Context, args: WatchArgs) -> Result<Exit, CommandError> {
    tokio::select! {
        exit = follow(context, args) => exit,
        never = report_refusals(&context.client) => match never {},
    }
}

/// A watch outlasts refused credentials, because their files may be replaced. Without a report, that would look like a
/// key that does not change.
async fn report_refusals(client: &Client) -> Infallible {
    loop {
        let refusal = client.next_refusal().await;
        // Other refusals end the watch.
        if refusal.reason() == Reason::Unauthenticated {
            eprintln!("dtkv: the watch is refused, and keeps trying: {}", refusal.message());
            tokio::time::sleep(REFUSAL_INTERVAL).await;
        }
    }
}

async fn follow(context: &Context, args: WatchArgs) -> Result<Exit, CommandError> {
    let group = context.group();
    let wanted = args.count.unwrap_or(u64::MAX);
    if args.events {
        let mut builder = group.watch_events(&args.key.0).kinds(args.kinds.iter().copied().map(Into::into));
        if let Some(index) = args.from {
            builder = builder.from(index);
        }
        if let Some(cursor) = args.cursor {
            builder = builder.after(cursor);
        }
        if args.with_state {
            builder = builder.with_state();
        }
        if args.keys_only {
            builder = builder.keys_only();
        }
        if context.settings.layout == Layout::Json {
            builder = builder.marking_writes();
        }
        events(context, builder.start(), wanted, args.with_state).await
    } else {
        let options = StateWatchOptions { keys_only: args.keys_only, known_index: args.from };
        states(context, group.watch_with(&args.key.0, options), wanted).await
    }
}

async fn states(context: &Context, mut watch: StateWatch, wanted: u64) -> Result<Exit, CommandError> {
    for _ in 0..wanted {
        let state = watch.next().await?;
        match context.settings.layout {
            Layout::Table => output::write(state_line(&state))?,
            Layout::Json => output::write(format!("{}\n", state_json(&state)))?,
        }
    }
    Ok(Exit::Done)
}

async fn events(
    context: &Context,
    mut watch: EventWatch,
    wanted: u64,
    with_state: bool,
) -> Result<Exit, CommandError> {
    let mut missing = watch.missing_shards();
    for line in 0..wanted {
        let change = loop {
            tokio::select! {
                change = watch.next() => break change?,
                Ok(()) = missing.changed() => eprintln!("dtkv: {}", missing_line(&missing.borrow())),
            }
        };
        let with_cursor = |mut object: Value| {
            if let Some(cursor) = watch.cursor() {
                object["cursor"] = dtkv_client::url_token::write(&cursor).into();
            }
            format!("{object}\n")
        };
        output::write(match (context.settings.layout, &change) {
            (Layout::Table, Change::Event(event)) => event_line(event),
            (Layout::Table, Change::Resynced(resync)) => resync_lines(resync, with_state && line == 0),
            (Layout::Json, Change::Event(event)) => with_cursor(event_json(event, watch.has_more())),
            (Layout::Json, Change::Resynced(resync)) => with_cursor(resync_json(resync)),
        })?;
    }
    Ok(Exit::Done)
}

fn missing_line(shards: &[u32]) -> String {
    if shards.is_empty() {
        return "all shards answer again".to_owned();
    }
    let numbers = Vec::from_iter(shards.iter().map(u32::to_string)).join(", ");
    format!("the events of {} ({numbers}) are held up; see dtkv status", count(shards.len(), "shard"))
}

fn state_line(state: &State) -> String {
    match &state.presence {
        Presence::NotExists => format!("{:>10}  does not exist\n", state.index),
        Presence::Directory => format!("{:>10}  directory\n", state.index),
        Presence::Value(value) => format!("{:>10}  value      {}\n", state.index, show(value)),
    }
}

fn kind_name(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Put => "put",
        EventKind::Remove => "remove",
        EventKind::Expire => "expire",
        EventKind::Mkdir => "mkdir",
    }
}

fn event_line(event: &Event) -> String {
    let time = output::time(event.time_ms);
    let what = kind_name(event.kind);
    let key = show(&event.key);
    let line = match &event.value {
        Some(value) => format!("{:>10}  {time}  {what:<6}  {key}  {}", event.index, show(value)),
        None => format!("{:>10}  {time}  {what:<6}  {key}", event.index),
    };
    line + "\n"
}

fn resync_lines(resync: &Resync, is_asked_for: bool) -> String {
    let why = if is_asked_for { "" } else { "the event history no longer has the next events; " };
    let mut lines =
        format!("{:>10}  {why}current state: {}\n", resync.index, count(resync.nodes.len(), "node"));
    for node in &resync.nodes {
        let value = node.value.as_ref().map(|value| format!("  {}", show(value))).unwrap_or_default();
        lines += &format!("{:>10}  exists  {}{value}\n", node.update_index, show(&node.key));
    }
    lines
}

fn bytes(bytes: &[u8]) -> Value {
    serde_json::to_value(JsonBytes(bytes)).unwrap_or_default()
}

fn state_json(state: &State) -> Value {
    let (what, value) = match &state.presence {
        Presence::NotExists => ("not_exists", None),
        Presence::Directory => ("directory", None),
        Presence::Value(value) => ("value", Some(bytes(value))),
    };
    json!({"index": state.index, "state": what, "value": value})
}

fn event_json(event: &Event, has_more: bool) -> Value {
    json!({
        "index": event.index,
        "time_ms": event.time_ms,
        "event": kind_name(event.kind),
        "key": bytes(&event.key),
        "value": event.value.as_ref().map(|value| bytes(value)),
        "dir": event.dir,
        "prev_index": event.prev_index,
        "more": has_more,
    })
}

fn resync_json(resync: &Resync) -> Value {
    let node = |node: &dtkv_client::Node| {
        let value = node.value.as_ref().map(|value| bytes(value));
        json!({"key": bytes(&node.key), "value": value, "dir": node.dir, "update_index": node.update_index})
    };
    json!({"index": resync.index, "event": "resynced", "nodes": resync.nodes.iter().map(node).collect::<Vec<_>>()})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put() -> Event {
        Event {
            kind: EventKind::Put,
            key: "a.b".into(),
            value: Some("v".into()),
            dir: false,
            index: 42,
            time_ms: 1000,
            prev_index: 7,
        }
    }

    #[test]
    fn lines_show_index_time_kind_key_and_value() {
        assert_eq!(event_line(&put()), "        42  1970-01-01 00:00:01.000  put     a.b  v\n");
        let gone = State { index: 5, presence: Presence::NotExists };
        assert_eq!(state_line(&gone), "         5  does not exist\n");
    }

    #[test]
    fn json_is_one_object_a_line() {
        let line = event_json(&put(), false).to_string();
        assert!(!line.contains('\n'));
        let read: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(
            (&read["event"], &read["key"], &read["prev_index"]),
            (&json!("put"), &json!("a.b"), &json!(7))
        );
        let state = state_json(&State { index: 1, presence: Presence::Value(vec![255].into()) });
        assert_eq!(state["value"], json!({"hex": "ff"}));
    }
}
