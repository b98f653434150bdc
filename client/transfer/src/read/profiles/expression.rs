//! A recursive-descent evaluator for Spring's profile expressions, like `prod & (eu | !us)`.

use crate::NESTING_MAX;
use std::collections::BTreeSet;
use std::iter::Peekable;

const SIGNS: [char; 5] = ['(', ')', '&', '|', '!'];

/// Splits an expression into names and operators.
pub fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let pieces = text.split_inclusive(SIGNS).flat_map(|piece| {
        let name = piece.strip_suffix(SIGNS).unwrap_or(piece);
        [name.trim(), &piece[name.len()..]]
    });
    pieces.filter(|token| !token.is_empty())
}

/// Evaluates an expression for the active profiles. Returns `None` if it is malformed.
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
    /// Evaluates operands joined by one operator. Mixing `&` and `|` needs parentheses, because neither takes
    /// precedence.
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
        let token = self.tokens.next()?;
        if depth >= NESTING_MAX {
            return None;
        }
        match token {
            "!" => self.operand(depth + 1).map(|result| !result),
            "(" => {
                let result = self.chain(depth + 1)?;
                if self.tokens.next() == Some(")") { Some(result) } else { None }
            }
            ")" | "&" | "|" => None,
            name => Some(self.active.contains(name)),
        }
    }
}
