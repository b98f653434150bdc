//! Collects warnings about uses of a text that are probably mistakes. They may be intended, so the result is not
//! changed.

use std::cell::RefCell;
use std::collections::BTreeSet;

/// The line of a note. It is unknown for filters and tests, because the engine does not pass it to them.
pub type Line = Option<usize>;
/// The texts are fixed, so they quote no value, and the size of a template bounds their number.
pub type Notes = BTreeSet<(Line, &'static str)>;

thread_local! {
    /// The notes of the running template.
    static NOTES: RefCell<Notes> = const { RefCell::new(Notes::new()) };
}

pub fn add(line: Line, text: &'static str) {
    NOTES.with_borrow_mut(|notes| notes.insert((line, text)));
}

/// Runs a template on this thread, and returns the notes that it caused.
pub fn capture<T>(render: impl FnOnce() -> T) -> (T, Notes) {
    let result = render();
    (result, NOTES.take())
}
