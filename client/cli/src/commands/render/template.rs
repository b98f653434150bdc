//! Renders templates from a consistent snapshot of their keys.
//!
//! Only rendering shows which keys a template reads, so it is repeated until a fixed point. A pass that meets new keys
//! reads them one by one, and its result is discarded. The next pass starts with one snapshot of all of them.

use super::adapt::adapt;
use super::ambiguity::{self, Line, Risks};
use super::binary::{self, Content};
use super::functions::{self, Keys, Request};
use super::mask::mask;
use super::store::Store;
use super::{filters, order, printing, typed};
use crate::args::RenderArgs;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::selection::{Nodes, Selection};
use minijinja::syntax::SyntaxConfig;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Bounds the steps of a pass, and its memory to about 64 bytes for each.
const FUEL: u64 = 5_000_000;
const PASSES_MAX: usize = 20;

/// A template without the functions that read keys.
pub struct Template {
    name: String,
    environment: Environment<'static>,
    allows_empty: bool,
}

pub struct Rendered {
    /// The result of each template.
    pub contents: Vec<Vec<u8>>,
    pub snapshot: Nodes,
    /// The uses of texts that would fail with other values, for the log.
    pub risks: Vec<String>,
}

pub fn compile(path: &Path, text: &str, args: &RenderArgs) -> Result<Template, CommandError> {
    let name = path.display().to_string();
    let explained = |error: Error| explain(&name, &error, &Nodes::default());
    let syntax =
        SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).keep_trailing_newline(true).build();
    let syntax = syntax.map_err(explained)?;
    let mut environment = Environment::new();
    environment.set_syntax(syntax.clone());
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    // By default, the extension of the template would decide whether values are quoted.
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    // Debug mode makes errors name the undefined variable, in optimized builds too.
    environment.set_debug(true);
    environment.set_fuel(Some(FUEL));
    for (name, value) in &args.var {
        environment.add_global(name.clone(), value.clone());
    }
    filters::add(&mut environment);
    typed::add(&mut environment);
    order::add(&mut environment);
    printing::add(&mut environment);
    // Compile the original first, so that syntax errors describe the text as it was written.
    environment.template_from_named_str(&name, text).map_err(explained)?;
    let adapted = adapt(text, syntax).map_err(explained)?;
    environment.add_template_owned(name.clone(), adapted).map_err(explained)?;
    Ok(Template { name, environment, allows_empty: args.allow_empty })
}

/// Renders the templates. `wanted` holds the keys that they are expected to read, and is updated to those that they did
/// read.
pub async fn render(
    templates: &[Template],
    store: &Store,
    wanted: &mut Selection,
) -> Result<Rendered, CommandError> {
    for _ in 0..PASSES_MAX {
        let (known, snapshot) = match store.read(wanted).await {
            Ok(snapshot) => (wanted.clone(), snapshot),
            // The template may no longer read the key that was refused. If it does, the pass fails with its line.
            Err(error) if error.exit == Exit::Refused && wanted.iter().len() > 0 => Default::default(),
            Err(error) => return Err(error),
        };
        let (requester, mut requests) = mpsc::unbounded_channel::<Request>();
        let keys = Arc::new(Mutex::new(Keys::new(known, snapshot, requester)));
        let mut results = Vec::new();
        let mut risks = Vec::new();
        for template in templates {
            let (result, own) = run(template, store, &keys, &mut requests).await?;
            results.push(result);
            risks.extend(own.into_iter().map(|(line, advice)| {
                format!("note: {} can fail with other values: {advice}", place(&template.name, line))
            }));
            if results.last().is_some_and(Result::is_err) {
                break;
            }
        }
        let mut keys = std::mem::take(&mut *keys.lock());
        *wanted = std::mem::take(&mut keys.wanted);
        if keys.is_mixed && !keys.has_failed_to_read {
            continue;
        }
        let contents =
            templates.iter().zip(results).map(|(template, result)| template.content(result, &keys));
        return Ok(Rendered {
            contents: contents.collect::<Result<_, _>>()?,
            snapshot: keys.snapshot,
            risks,
        });
    }
    // If the keys exceed a limit only when read together, this read reports that.
    store.read(wanted).await?;
    Err(CommandError::failed(format!(
        "the template read other keys in each of {PASSES_MAX} passes; read their directory with ls or tree first"
    )))
}

/// Runs the template on a thread of its own, and reads the keys that it asks for.
async fn run(
    template: &Template,
    store: &Store,
    keys: &Arc<Mutex<Keys>>,
    requests: &mut mpsc::UnboundedReceiver<Request>,
) -> Result<(Result<Content, Error>, Risks), CommandError> {
    let name = template.name.clone();
    let mut environment = template.environment.clone();
    functions::add(&mut environment, keys);
    let render = move || binary::capture(|| environment.get_template(&name)?.render(()));
    let mut thread = tokio::task::spawn_blocking(|| ambiguity::capture(render));
    let result = loop {
        tokio::select! {
            result = &mut thread => break result,
            Some((wanted, answer)) = requests.recv() => {
                let _ = answer.send(store.read(&wanted).await);
            }
        }
    };
    result.map_err(|_| CommandError::failed("the template engine failed; please report it"))
}

impl Template {
    fn content(&self, result: Result<Content, Error>, keys: &Keys) -> Result<Vec<u8>, CommandError> {
        let (is_empty, content) = match (result, &keys.failure) {
            (Ok(Content::Text(text)), _) => (text.trim().is_empty(), text.into_bytes()),
            (Ok(Content::Binary(bytes)), _) => (bytes.is_empty(), bytes.into()),
            (Ok(Content::Mixed), _) => {
                let message = "bytes must be the whole result; print them alone, or apply b64encode";
                return Err(CommandError::usage(message).at(&self.name));
            }
            (Err(error), Some(CommandError { exit, message })) => {
                // Mask the message, because the template may have used a secret value as a key.
                let message = mask(message, &keys.snapshot);
                return Err(CommandError { exit: *exit, message }.at(place(&self.name, error.line())));
            }
            (Err(error), None) => return Err(explain(&self.name, &error, &keys.snapshot)),
        };
        if is_empty && !self.allows_empty {
            let message = "the result is empty; if that is right, add --allow-empty";
            return Err(CommandError::refused(message).at(&self.name));
        }
        Ok(content)
    }
}

fn place(name: &str, line: Line) -> String {
    line.map_or_else(|| name.to_owned(), |line| format!("{name}, line {line}"))
}

/// Converts an engine error, without the engine's list of variables, and with any quoted values masked.
fn explain(name: &str, error: &Error, snapshot: &Nodes) -> CommandError {
    let mut what = match error.kind() {
        ErrorKind::OutOfFuel => format!("the template exceeds the limit of {FUEL} steps; let it do less"),
        kind => kind.to_string(),
    };
    let cause = std::error::Error::source(error).map(ToString::to_string);
    for detail in error.detail().into_iter().chain(cause.as_deref()) {
        what += &format!(": {}", mask(detail, snapshot));
    }
    CommandError::usage(what).at(place(name, error.line()))
}
