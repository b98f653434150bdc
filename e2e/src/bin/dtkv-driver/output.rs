//! Results and events as JSON.

use dtkv_client::v1::{self, Code, key_state};
use dtkv_client::{BatchWritten, Error, ErrorKind, Event, Leader, Node};
use serde_json::{Value, json};

/// Prints a line with the `ok`, the `error` or an `event` of a request.
pub fn send(id: u64, field: &str, content: Value) {
    println!("{}", json!({ "id": id, field: content }));
}

pub fn event(event: &Event) -> Value {
    json!({
        "kind": format!("{:?}", event.kind).to_uppercase(),
        "key": text(&event.key),
        "value": event.value.as_deref().map(text),
        "index": event.index,
        "prev_index": event.prev_index,
    })
}

pub fn change(change: v1::KeyChange) -> Value {
    let value = |state: Option<v1::KeyState>| {
        state.filter(|state| state.kind() == key_state::Kind::Value).map(|state| text(&state.value))
    };
    json!({
        "key": text(&change.key),
        "index": change.index,
        "time_ms": change.time_ms,
        "identity": change.author.unwrap_or_default().identity,
        "reason": change.reason,
        "before": value(change.before),
        "after": value(change.after),
    })
}

pub fn leader(leader: Option<Leader>) -> Value {
    json!({ "value": leader.map(|leader| text(&leader.value)) })
}

pub fn node(node: &Node) -> Value {
    json!({
        "key": text(&node.key),
        "value": node.value.as_deref().map(text),
        "dir": node.dir,
        "temp": node.temp,
        "update_index": node.update_index,
    })
}

pub fn codes(result: Result<BatchWritten, Error>) -> Result<Value, Error> {
    let failed = result.as_ref().err().map(|error| json!({ "unknown": !error.is_definite() }));
    let codes = result.or_else(BatchWritten::from_error)?.codes;
    Ok(json!({ "codes": Vec::from_iter(codes.iter().map(Code::as_str_name)), "failed": failed }))
}

pub fn failure(error: &anyhow::Error) -> Value {
    let (name, is_unknown) = match error.downcast_ref::<Error>() {
        Some(error) => {
            let name = error.code().map_or(error.reason().as_str_name(), |code| code.as_str_name());
            (name, error.kind() == ErrorKind::OutcomeUnknown)
        }
        None => ("DRIVER", false),
    };
    json!({ "kind": "ERROR", "name": name, "unknown": is_unknown, "message": error.to_string() })
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
