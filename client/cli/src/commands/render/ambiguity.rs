//! Handles the uses of a text that can mean two things, like `no` in a condition. Guessing could write a wrong file,
//! because `no` is also Norway, so the template fails until it converts the text or applies the filter `text`.

use super::leaves;
use super::printing::printable;
use super::typed::invalid;
use minijinja::{Error, State, Value};
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The line of a use. It is unknown for filters and tests, because the engine does not pass it to them.
pub type Line = Option<usize>;
/// The uses that would fail with other values. Their texts are fixed, so they quote no value, and the size of a template
/// bounds their number.
pub type Risks = BTreeSet<(Line, &'static str)>;

/// The bytes of memory that one step of a template may take.
const BYTES_PER_STEP: u64 = 64;

thread_local! {
    /// The risks of the running template.
    static RISKS: RefCell<Risks> = const { RefCell::new(Risks::new()) };
    /// The results of the filter `text`, by their address. The engine's strings have no flag for this, and its filters
    /// would not accept a type of our own. Keeping a result prevents the reuse of its address.
    static MARKED: RefCell<HashMap<*const u8, Arc<str>>> = RefCell::default();
}

/// Runs a template on this thread, and returns its risks.
pub fn capture<T>(render: impl FnOnce() -> T) -> (T, Risks) {
    let result = render();
    MARKED.take();
    (result, RISKS.take())
}

/// Fails if the two meanings give different results for the present value. Otherwise records the risk.
pub fn check(line: Line, meanings_differ: bool, advice: &'static str) -> Result<(), Error> {
    if meanings_differ {
        return Err(invalid(advice));
    }
    RISKS.with_borrow_mut(|risks| risks.insert((line, advice)));
    Ok(())
}

/// The text of a value that may be meant as a number or a boolean: any that the filter `text` has not returned.
pub fn untyped(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !MARKED.with_borrow(|marked| marked.contains_key(&text.as_ptr())))
}

/// The filter `text`. In a list or a map it applies to every text, so that `sort(attribute=...)` can use it too.
pub fn text(state: &State, value: &Value) -> Result<Value, Error> {
    let value = if value.as_object().is_some() {
        value.clone()
    } else {
        minijinja::filters::string(state, &printable(state, value)?)?
    };
    leaves::replace(state, &value, &|leaf| leaf.as_str().map(|text| mark(state, text)).transpose())
}

fn mark(state: &State, text: &str) -> Result<Value, Error> {
    state.consume_fuel(text.len() as u64 / BYTES_PER_STEP)?;
    let copy = Arc::<str>::from(text);
    MARKED.with_borrow_mut(|marked| marked.insert(copy.as_ptr(), copy.clone()));
    Ok(copy.into())
}
