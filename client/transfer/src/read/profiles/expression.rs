//! Spring's expressions over profiles, like `prod & (eu | !us)`.

use crate::NESTING_MAX;
use std::collections::BTreeSet;
use std::iter::Peekable;

const SIGNS: [char; 5] = ['(', ')', '&', '|', '!'];

/// Names and signs.
pub fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let pieces = text.split_inclusive(SIGNS).flat_map(|piece| {
        let name = piece.strip_suffix(SIGNS).unwrap_or(piece);
        [name.trim(), &piece[name.len()..]]
    });
    pieces.filter(|token| !token.is_empty())
}

/// `None` if the expression is malformed.
pub fn holds(text: &str, active: &BTreeSet<String>) -> Option<bool> {
    let mut parser = Parser { tokens: tokens(text).peekable(), active };
    let result = parser.chain(0)?;
    parser.tokens.next().is_none().then_some(result)
}

struct Parser<'a, I: Iterator> {
    tokens: Peekable<I>,
    active: &'a BTreeSet<String>,
}

impl<'a, I: Iterator<Item = &'a str>> Parser<'a, I> {
    /// Operands with the same operator between them, because neither operator binds more tightly.
    fn chain(&mut self, depth: usize) -> Option<bool> {
        let mut result = self.operand(depth)?;
        let operator = self.tokens.peek().copied().filter(|token| matches!(*token, "&" | "|"));
        while self.tokens.next_if(|token| Some(*token) == operator).is_some() {
            let next = self.operand(depth)?;
            result = if operator == Some("&") { result && next } else { result || next };
        }
        Some(result)
    }

    fn operand(&mut self, depth: usize) -> Option<bool> {
        match self.tokens.next().filter(|_| depth < NESTING_MAX)? {
            "!" => self.operand(depth + 1).map(|result| !result),
            "(" => self.chain(depth + 1).filter(|_| self.tokens.next() == Some(")")),
            ")" | "&" | "|" => None,
            name => Some(self.active.contains(name)),
        }
    }
}
