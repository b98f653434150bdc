//! Notes on uses of a text that are probably mistakes. A template may mean them, so its result stays.

use std::cell::RefCell;
use std::collections::BTreeSet;

/// The engine tells no filter or test on which line it is.
pub type Line = Option<usize>;
/// The texts are fixed, so they quote no value, and the size of a template bounds their number.
pub type Notes = BTreeSet<(Line, &'static str)>;

thread_local! {
    /// Those of the running template.
    static NOTES: RefCell<Notes> = const { RefCell::new(Notes::new()) };
}

pub fn add(line: Line, text: &'static str) {
    NOTES.with_borrow_mut(|notes| notes.insert((line, text)));
}

/// Runs a template on this thread.
pub fn capture<T>(render: impl FnOnce() -> T) -> (T, Notes) {
    let result = render();
    (result, NOTES.take())
}
