//! Replaces comments in JSON with spaces, which preserves line and column numbers. .NET and many editors allow such
//! comments.

use crate::error::{Error, Result};

#[derive(Clone, Copy, Default, PartialEq)]
enum State {
    #[default]
    Outside,
    InString,
    AfterBackslash,
    /// The slash is held back until the next character shows whether a comment begins.
    AfterSlash,
    InLine,
    InBlock,
    AfterStar,
}

/// A state machine that is fed a file piece by piece.
#[derive(Default)]
pub struct Comments {
    state: State,
    line_ends: u32,
    /// The line on which the last comment began.
    opened_on: u32,
}

impl Comments {
    pub fn blank(&mut self, piece: &str) -> String {
        let mut plain = String::with_capacity(piece.len() + 1);
        piece.chars().for_each(|c| self.step(c, &mut plain));
        plain
    }

    /// Returns what was held back at the end of the file.
    pub fn finish(&self) -> Result<&'static str> {
        match self.state {
            State::InBlock | State::AfterStar => {
                Err(Error::at(self.opened_on, "a comment is never closed; end it with */"))
            }
            State::AfterSlash => Ok("/"),
            _ => Ok(""),
        }
    }

    fn step(&mut self, c: char, plain: &mut String) {
        use State::{AfterBackslash, AfterSlash, AfterStar, InBlock, InLine, InString, Outside};
        let before = self.state;
        self.state = match (before, c) {
            (AfterSlash, '/') => InLine,
            (AfterSlash, '*') => InBlock,
            (Outside, '/') => AfterSlash,
            (Outside | AfterSlash, '"') => InString,
            (Outside | AfterSlash, _) | (InString, '"' | '\n') | (InLine, '\n') | (AfterStar, '/') => Outside,
            (InString, '\\') => AfterBackslash,
            (InString | AfterBackslash, _) => InString,
            (InLine, _) => InLine,
            (InBlock | AfterStar, '*') => AfterStar,
            (InBlock | AfterStar, _) => InBlock,
        };
        match (before, self.state) {
            (_, AfterSlash) => {}
            (AfterSlash, InLine | InBlock) => {
                self.opened_on = self.line_ends.saturating_add(1);
                plain.push_str("  ");
            }
            (AfterSlash, _) => plain.extend(['/', c]),
            (InLine | InBlock | AfterStar, _) if c != '\n' => plain.push(' '),
            _ => plain.push(c),
        }
        self.line_ends = self.line_ends.saturating_add(u32::from(c == '\n'));
    }
}
