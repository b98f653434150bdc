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

/// The uses in which a result of the filter `text` counts as text.
#[derive(Clone, Copy, PartialEq)]
enum Mark {
    AllUses,
    Ordering,
}

thread_local! {
    /// The risks of the running template.
    static RISKS: RefCell<Risks> = const { RefCell::new(Risks::new()) };
    /// The results of the filter `text`, by their address. The engine's strings have no flag for this, and its filters
    /// would not accept a type of our own. Keeping a result prevents the reuse of its address.
    static MARKED: RefCell<HashMap<*const u8, (Arc<str>, Mark)>> = RefCell::default();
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

/// The text of a value that may be meant as a number or a boolean: any that the filter `text` was not applied to.
pub fn untyped(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| mark_of(text) != Some(Mark::AllUses))
}

/// The text of a sort key that may be meant as a number: neither it nor a list or map around it got the filter `text`.
pub fn untyped_key(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| mark_of(text).is_none())
}

fn mark_of(text: &str) -> Option<Mark> {
    MARKED.with_borrow(|marked| marked.get(&text.as_ptr()).map(|(_, mark)| *mark))
}

/// The filter `text`. On a list or a map it decides only the order. Otherwise, sorting by name would make each `false`
/// inside true.
pub fn text(state: &State, value: &Value) -> Result<Value, Error> {
    if value.as_object().is_some() {
        return leaves::replace(state, value, &|leaf| {
            untyped(leaf).map(|text| marked_copy(state, text, Mark::Ordering)).transpose()
        });
    }
    let printed = minijinja::filters::string(state, &printable(state, value)?)?;
    marked_copy(state, printed.as_str().unwrap_or_default(), Mark::AllUses)
}

fn marked_copy(state: &State, text: &str, mark: Mark) -> Result<Value, Error> {
    state.consume_fuel(text.len() as u64 / BYTES_PER_STEP)?;
    let copy = Arc::<str>::from(text);
    MARKED.with_borrow_mut(|marked| marked.insert(copy.as_ptr(), (copy.clone(), mark)));
    Ok(copy.into())
}
