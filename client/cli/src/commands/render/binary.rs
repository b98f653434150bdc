//! Renders binary files. The template engine writes only text, so printing bytes writes a marker instead. If the marker
//! is the whole result, it is replaced by the bytes.

use crate::output;
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use minijinja::Value;
use minijinja::value::{Object, ObjectRepr};
use std::cell::RefCell;
use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::Arc;

const MARKER: &str = "<Binary data>";

thread_local! {
    /// The last bytes that the running template has turned into text.
    static PRINTED: RefCell<Option<Bytes>> = const { RefCell::new(None) };
    /// Whether the template has printed bytes more than once.
    static IS_REPEATED: RefCell<bool> = const { RefCell::new(false) };
}

pub struct Binary(pub Bytes);

impl Binary {
    pub fn value(bytes: impl Into<Bytes>) -> Value {
        Value::from_object(Binary(bytes.into()))
    }
}

/// Prints only the marker, because the bytes may be a secret.
impl fmt::Debug for Binary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MARKER)
    }
}

impl Object for Binary {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        IS_REPEATED.set(PRINTED.replace(Some(self.0.clone())).is_some());
        f.write_str(MARKER)
    }
}

pub enum Content {
    Text(String),
    Binary(Bytes),
    /// Bytes that are mixed with text, or were passed through a text filter.
    Mixed,
}

/// Runs a template on this thread, and classifies its result.
pub fn capture<E>(render: impl FnOnce() -> Result<String, E>) -> Result<Content, E> {
    let text = render();
    let printed = PRINTED.take();
    let is_repeated = IS_REPEATED.take();
    Ok(match (text?, printed) {
        (text, None) => Content::Text(text),
        (text, Some(bytes)) if text.trim() == MARKER && !is_repeated => Content::Binary(bytes),
        _ => Content::Mixed,
    })
}

/// Prepares a result for standard output. Refuses to write binary data to a terminal.
pub fn for_reader(content: &[u8]) -> Result<Vec<u8>, CommandError> {
    match str::from_utf8(content) {
        Ok(text) => Ok(output::for_reader(text).into_bytes()),
        Err(_) if io::stdout().is_terminal() => {
            Err(CommandError::usage("the result is binary; name a file, or redirect the output"))
        }
        Err(_) => Ok(content.to_vec()),
    }
}
