//! Reads nested and flat JSON from a stream of tokens. Numbers keep their original text.

use super::names::Names;
use super::sink::{Path, Sink};
use super::text::Text;
use crate::error::{Error, Result};
use json_event_parser::{JsonEvent, LowLevelJsonParser};

#[derive(PartialEq)]
pub enum Token {
    Object,
    List,
    End,
    /// A name, string, number or boolean. `null` is empty.
    Text(String),
}

/// The tokens of one JSON value.
pub struct Tokens<'t, 'a> {
    text: &'t mut Text<'a>,
    parser: LowLevelJsonParser,
    first_line: u32,
}

impl<'t, 'a> Tokens<'t, 'a> {
    pub fn new(text: &'t mut Text<'a>) -> Self {
        Tokens { first_line: text.line(), text, parser: LowLevelJsonParser::new() }
    }

    pub fn line(&self) -> u32 {
        self.text.line()
    }

    pub fn error(&self, cause: impl Into<String>) -> Error {
        Error::at(self.line(), cause)
    }

    pub fn next(&mut self) -> Result<Token> {
        loop {
            let parsed = self.parser.parse_next(self.text.rest().as_bytes(), self.text.is_at_end());
            // Tolerate trailing commas: after this error, the parser continues with the closing bracket.
            if matches!(&parsed.event, Some(Err(error)) if error.message().starts_with("Trailing commas")) {
                let consumed = parsed.consumed_bytes;
                self.text.consume(consumed);
                continue;
            }
            let event = parsed.event.transpose().map_err(|error| {
                let start = error.location().start;
                let cause = format!("not valid JSON at column {}: {}", start.column + 1, error.message());
                Error::at(self.first_line.saturating_add(start.line as u32), cause)
            })?;
            let token = event.map(|event| match event {
                JsonEvent::StartObject => Token::Object,
                JsonEvent::StartArray => Token::List,
                JsonEvent::EndObject | JsonEvent::EndArray => Token::End,
                JsonEvent::ObjectKey(text) | JsonEvent::String(text) | JsonEvent::Number(text) => {
                    Token::Text(text.into_owned())
                }
                JsonEvent::Boolean(value) => Token::Text(value.to_string()),
                JsonEvent::Null => Token::Text(String::new()),
            });
            let consumed = parsed.consumed_bytes;
            self.text.consume(consumed);
            if let Some(token) = token {
                return Ok(token);
            }
            if !self.text.fill()? {
                return Err(self.error("the JSON ends too early"));
            }
        }
    }

    /// The next name in an object.
    pub fn name(&mut self) -> Result<Option<String>> {
        Ok(if let Token::Text(name) = self.next()? { Some(name) } else { None })
    }

    /// The first token of the next item in a list.
    pub fn item(&mut self) -> Result<Option<Token>> {
        Ok(Some(self.next()?).filter(|token| *token != Token::End))
    }

    /// Checks that nothing follows the value.
    pub fn finish(self) -> Result<()> {
        if has_more(self.text)? {
            return Err(self.error("text follows the end of the JSON; remove it, or import it separately"));
        }
        Ok(())
    }
}

/// Skips white space, and returns whether anything follows.
pub fn has_more(text: &mut Text) -> Result<bool> {
    loop {
        text.consume(text.rest().len() - text.rest().trim_start().len());
        if !text.rest().is_empty() || !text.fill()? {
            return Ok(!text.rest().is_empty());
        }
    }
}

pub fn read(text: &mut Text, sink: &mut Sink) -> Result<()> {
    let mut tokens = Tokens::new(text);
    let first = tokens.next()?;
    let root = sink.root(tokens.line());
    node(first, &mut tokens, &root, sink)?;
    tokens.finish()
}

fn node(first: Token, tokens: &mut Tokens, path: &Path, sink: &mut Sink) -> Result<()> {
    match first {
        Token::Text(value) => sink.value(path, value.as_bytes()),
        Token::Object => sink.nest(path, |sink| {
            let mut names = Names::default();
            while let Some(name) = tokens.name()? {
                let line = tokens.line();
                let child = sink.child(path, &name, line)?;
                let first = tokens.next()?;
                names.check(name.as_bytes(), !matches!(first, Token::Text(_)), line)?;
                node(first, tokens, &child, sink)?;
            }
            Ok(())
        }),
        Token::List => sink.list(path, |sink| {
            for position in 0u64.. {
                let Some(first) = tokens.item()? else { break };
                let child = sink.child(path, position.to_string(), tokens.line())?;
                node(first, tokens, &child, sink)?;
            }
            Ok(())
        }),
        Token::End => Ok(()),
    }
}
