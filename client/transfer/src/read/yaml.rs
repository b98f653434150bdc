//! Reads YAML from parser events, so that scalars keep their original text. Aliases expand within a budget, which stops
//! a "billion laughs" file.

use super::names::Names;
use super::sink::{Path, Sink, too_deep};
use super::text::{Text, check_item};
use crate::error::{Error, Result};
use crate::{NESTING_MAX, key};
use base64::prelude::{BASE64_STANDARD, Engine};
use granit_parser::{ErrorKind, Event, ParseResult, Parser, ScalarStyle, ScanError, Tag};
use std::cell::Cell;
use std::collections::HashMap;

/// Limits all copies for anchors, aliases and merges together.
const COPIED_BYTES_MAX: usize = 32 << 20;
/// The memory overhead of a copied token, besides its text.
const TOKEN_BYTES: usize = 64;
const STANDARD_TAGS: [&str; 13] = [
    "binary",
    "bool",
    "float",
    "int",
    "map",
    "merge",
    "null",
    "omap",
    "pairs",
    "seq",
    "set",
    "str",
    "timestamp",
];

#[derive(Clone)]
enum Token {
    Map,
    List,
    End,
    /// Only a plain scalar can mean null or a merge.
    Scalar {
        text: Vec<u8>,
        is_plain: bool,
        /// The line on which the scalar was written. When an alias replays it, the reader is on another line.
        line: u32,
    },
}

impl Token {
    /// The change in nesting depth that this token causes.
    fn opens(&self) -> i32 {
        match self {
            Token::Map | Token::List => 1,
            Token::End => -1,
            Token::Scalar { .. } => 0,
        }
    }
}

struct Reader<'a> {
    events: &'a mut dyn Iterator<Item = ParseResult<'static>>,
    line: u32,
    anchors: HashMap<usize, Vec<Token>>,
    /// A stack of tokens to return before the next parser event.
    pending: Vec<Token>,
    copied_bytes: usize,
    /// Whether the current document is imported. The others may have any tags.
    is_importing: bool,
}

pub fn read(text: &mut Text, sink: &mut Sink) -> Result<()> {
    let mut failure = None;
    let since_event = Cell::new(0);
    let chars = std::iter::from_fn(|| {
        since_event.update(|chars| chars + 1);
        let next = check_item(since_event.get(), text.line()).and_then(|()| text.next_char());
        next.map_err(|error| failure = Some(error)).ok()?
    });
    let options = granit_parser::options! {
        emit_comments: false,
        block_nesting_limit: NESTING_MAX + 2,
        flow_nesting_limit: NESTING_MAX + 2,
    };
    let result = Reader {
        events: &mut Parser::new_from_iter_with_options(chars.fuse(), options)
            .inspect(|_| since_event.set(0)),
        line: 1,
        anchors: HashMap::new(),
        pending: Vec::new(),
        copied_bytes: 0,
        is_importing: true,
    }
    .documents(sink);
    // Prefer a decoding error, which the parser sees only as the end of the input.
    failure.map_or(result, Err)
}

fn invalid(error: &ScanError) -> Error {
    let line = error.marker().line() as u32;
    match error.kind() {
        ErrorKind::RecursionLimitExceeded => too_deep(line),
        ErrorKind::UnexpectedCharacter { character: '@' } => Error::at(
            line,
            "not valid YAML: text that begins with @ needs quotes; quote it, or let Maven fill in its @placeholder@ first",
        ),
        _ => Error::at(line, format!("not valid YAML: {}", error.info())),
    }
}

/// The name of a tag of YAML itself. Any other tag is refused: it makes the file's program compute the value, as
/// `!ENV` or `!vault` do.
fn standard_tag(tag: &Tag, line: u32) -> Result<&'static str> {
    if tag.original() == "!" {
        return Ok("str");
    }
    let name = tag.suffix_in_namespace("tag:yaml.org,2002:");
    STANDARD_TAGS.into_iter().find(|standard| name.as_deref() == Some(standard)).ok_or_else(|| {
        // Do not quote the tag: it may be a password that begins with `!`.
        let cause = "only the file's own program knows what a tag like !ENV means; write the value itself, or keep the \
                     tag as text by quoting it";
        Error::at(line, cause)
    })
}

fn is_null(text: &[u8]) -> bool {
    matches!(text, b"" | b"~" | b"null" | b"Null" | b"NULL")
}

/// Whether the text would be a map or a list if its no-break spaces were blanks.
fn hides_structure(text: &[u8]) -> bool {
    str::from_utf8(text).is_ok_and(|text| text.contains(":\u{a0}") || text.starts_with("-\u{a0}"))
}

/// Refuses a name that an earlier `<<` of the same map has also merged, because some programs take the first and others
/// the last.
fn check_merges(earlier: &mut Names, maps: &[Token], line: u32) -> Result<()> {
    let mut names = Vec::new();
    let mut open = 0;
    let mut is_name = true;
    for token in maps {
        if let (1, true, Token::Scalar { text, .. }) = (open, is_name, token) {
            names.push(text);
        }
        // Names and values alternate.
        is_name = open == 0 || is_name != (open == 1);
        open += token.opens();
    }
    if let Some((name, first)) = names.iter().find_map(|name| Some((name, earlier.line_of(name)?))) {
        let cause = format!(
            "{} is also merged on line {first}; use one << with a list, as in <<: [*a, *b], where the first wins",
            key::show(name)
        );
        return Err(Error::at(line, cause));
    }
    for name in names.into_iter().filter(|name| *name != b"<<") {
        earlier.insert(name, false, line);
    }
    Ok(())
}

impl Reader<'_> {
    fn documents(mut self, sink: &mut Sink) -> Result<()> {
        let mut count = 0;
        loop {
            self.is_importing = sink.options.document.is_none_or(|wanted| wanted == count + 1);
            let Some(first) = self.item()? else { break };
            if matches!(&first, Token::Scalar { text, is_plain: true, .. } if is_null(text)) {
                continue;
            }
            count += 1;
            if self.is_importing {
                sink.begin_document(self.line);
                self.node(first, &sink.root(self.line), sink)?;
            } else {
                self.skip(&first)?;
            }
        }
        sink.check_document(count)
    }

    fn node(&mut self, first: Token, path: &Path, sink: &mut Sink) -> Result<()> {
        match first {
            Token::Scalar { text, is_plain: true, .. } if is_null(&text) => sink.value(path, b""),
            Token::Scalar { text, is_plain, .. } => {
                if is_plain && hides_structure(&text) {
                    sink.note("a no-break space after : or - makes a text, not a map or a list", self.line);
                }
                sink.value(path, &text)
            }
            Token::Map => sink.nest(path, |sink| self.map(path, sink, &mut Names::default(), 0)),
            Token::List => sink.list(path, |sink| {
                for position in 0u64.. {
                    let Some(first) = self.item()? else { break };
                    self.node(first, &sink.child(path, position.to_string(), self.line)?, sink)?;
                }
                Ok(())
            }),
            Token::End => Ok(()),
        }
    }

    /// Reads a map, and then the maps that it merges with `<<`. Those add only names that are not yet `seen`.
    fn map(&mut self, path: &Path, sink: &mut Sink, seen: &mut Names, merges: usize) -> Result<()> {
        let mut merged = Vec::new();
        let mut own = Names::default();
        let mut merged_names = Names::default();
        while let Some(name) = self.item()? {
            let line = self.line;
            let Token::Scalar { text: name, is_plain, line: written } = name else {
                return Err(Error::at(line, "a name is a map or a list; quote it, or fill in the template"));
            };
            let first = self.next()?;
            if is_plain && name == b"<<" {
                let tokens = self.collect(first)?;
                let ([Token::List, maps @ .., _] | maps) = &tokens[..];
                check_merges(&mut merged_names, maps, written)?;
                merged.extend_from_slice(maps);
                continue;
            }
            let is_nested = first.opens() > 0;
            let names = if merges == 0 { &mut *seen } else { &mut own };
            names.check(&name, is_nested, written)?;
            if merges == 0 || seen.insert(&name, is_nested, line) {
                self.node(first, &sink.child(path, name, line)?, sink)?;
            } else {
                self.skip(&first)?;
            }
        }
        self.pending.push(Token::End);
        self.pending.extend(merged.into_iter().rev());
        while let Some(first) = self.item()? {
            match first {
                Token::Map if merges == NESTING_MAX => return Err(too_deep(self.line)),
                Token::Map => self.map(path, sink, seen, merges + 1)?,
                _ => return Err(Error::at(self.line, "<< needs a map or a list of maps")),
            }
        }
        Ok(())
    }

    fn item(&mut self) -> Result<Option<Token>> {
        Ok(Some(self.next()?).filter(|token| !matches!(token, Token::End)))
    }

    fn next(&mut self) -> Result<Token> {
        loop {
            if let Some(token) = self.pending.pop() {
                return Ok(token);
            }
            let Some(event) = self.events.next() else { return Ok(Token::End) };
            let (event, span) = event.map_err(|error| invalid(&error))?;
            self.line = span.start.line() as u32;
            if let Event::Alias { anchor_id, .. } = event {
                self.expand(anchor_id)?;
            } else if let Some(token) = self.token(&event)? {
                let Some(anchor) = event.anchor_id() else { return Ok(token) };
                let tokens = self.collect(token)?;
                self.pending.extend(tokens.iter().rev().cloned());
                self.anchors.insert(anchor, tokens);
                self.line = span.start.line() as u32;
            }
        }
    }

    fn token(&mut self, event: &Event) -> Result<Option<Token>> {
        let tag =
            event.tag().filter(|_| self.is_importing).map(|tag| standard_tag(tag, self.line)).transpose()?;
        Ok(Some(match event {
            Event::MappingStart { .. } => Token::Map,
            Event::SequenceStart { .. } => Token::List,
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => Token::End,
            Event::Scalar { value: text, .. } if tag == Some("binary") => {
                let decoded = BASE64_STANDARD.decode(text.split_whitespace().collect::<String>());
                let text =
                    decoded.map_err(|_| Error::at(self.line, "a !!binary value is not valid Base64"))?;
                Token::Scalar { text, is_plain: false, line: self.line }
            }
            Event::Scalar { value: text, style, .. } => {
                let is_plain = matches!(style, ScalarStyle::Plain { .. }) && tag != Some("str");
                Token::Scalar { text: text.as_bytes().to_vec(), is_plain, line: self.line }
            }
            _ => return Ok(None),
        }))
    }

    fn expand(&mut self, anchor: usize) -> Result<()> {
        let Some(tokens) = self.anchors.get(&anchor).cloned() else {
            return Err(Error::at(self.line, "an alias is inside its own anchor, so it expands without end"));
        };
        tokens.iter().try_for_each(|token| self.charge(token))?;
        self.pending.extend(tokens.into_iter().rev());
        Ok(())
    }

    fn skip(&mut self, first: &Token) -> Result<()> {
        let mut open = first.opens();
        while open > 0 {
            open += self.next()?.opens();
        }
        Ok(())
    }

    /// Collects all tokens of the node that begins with `token`.
    fn collect(&mut self, mut token: Token) -> Result<Vec<Token>> {
        let mut tokens = Vec::new();
        let mut open = 0;
        loop {
            self.charge(&token)?;
            open += token.opens();
            tokens.push(token);
            if open <= 0 {
                return Ok(tokens);
            }
            token = self.next()?;
        }
    }

    fn charge(&mut self, token: &Token) -> Result<()> {
        self.copied_bytes +=
            TOKEN_BYTES + if let Token::Scalar { text, .. } = token { text.len() } else { 0 };
        if self.copied_bytes > COPIED_BYTES_MAX {
            let cause =
                format!("anchors and aliases expand to more than {} MiB; use fewer", COPIED_BYTES_MAX >> 20);
            return Err(Error::at(self.line, cause));
        }
        Ok(())
    }
}
