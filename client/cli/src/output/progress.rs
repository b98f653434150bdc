//! Reports the progress of a long step on standard error.

use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

const TERMINAL_INTERVAL: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(2);
const CLEAR_LINE: &str = "\r\x1b[K";

pub struct Progress {
    verb: &'static str,
    done: usize,
    total: Option<usize>,
    shown_at: Instant,
    is_terminal: bool,
}

impl Progress {
    pub fn new(verb: &'static str, total: Option<usize>) -> Progress {
        Progress { verb, done: 0, total, shown_at: Instant::now(), is_terminal: stderr().is_terminal() }
    }

    pub fn add(&mut self, keys: usize) {
        self.set(self.done + keys);
    }

    pub fn set(&mut self, done: usize) {
        self.done = done;
        let (interval, start, end) =
            if self.is_terminal { (TERMINAL_INTERVAL, CLEAR_LINE, "") } else { (LOG_INTERVAL, "", "\n") };
        if self.shown_at.elapsed() >= interval {
            let total = self.total.map(|total| format!(" of {total}")).unwrap_or_default();
            eprint!("{start}{} {}{total} keys{end}", self.verb, self.done);
            self.shown_at = Instant::now();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_terminal {
            eprint!("{CLEAR_LINE}");
        }
    }
}
