//! The formats that have a JSON object for each key: JSON Lines, Consul's and etcd's.

use super::detect::ETCD_2;
use super::json::{Token, Tokens, has_more};
use super::sink::Sink;
use super::text::{Text, check_item};
use crate::error::{Error, Result};
use crate::{Format, key};
use base64::prelude::{BASE64_STANDARD, Engine};

const FIELDS_MAX: usize = 64;
const LEASED: &str = "keys with a lease or session are left out, unless you add --keep-leased";

/// An object without nesting.
struct Record {
    line: u32,
    fields: Vec<(String, String)>,
}

impl Record {
    fn read(first: &Token, tokens: &mut Tokens) -> Result<Record> {
        let malformed =
            r#"expected an object like {"key": "a.b", "value": "text"}, without nested or repeated fields"#;
        if *first != Token::Object {
            return Err(tokens.error(malformed));
        }
        let mut record = Record { line: tokens.line(), fields: Vec::new() };
        let mut bytes = 0;
        while let Some(name) = tokens.name()? {
            let (Token::Text(text), None) = (tokens.next()?, record.take(&name)) else {
                return Err(tokens.error(malformed));
            };
            if record.fields.len() == FIELDS_MAX {
                return Err(tokens
                    .error(format!("an entry has more than {FIELDS_MAX} fields; keep only key and value")));
            }
            bytes += name.len() + text.len();
            check_item(bytes, record.line)?;
            record.fields.push((name, text));
        }
        Ok(record)
    }

    /// Removes and returns a field. Case is ignored, because Consul's HTTP API capitalizes the names.
    fn take(&mut self, name: &str) -> Option<String> {
        let at = self.fields.iter().position(|(field, _)| field.eq_ignore_ascii_case(name))?;
        Some(self.fields.swap_remove(at).1)
    }

    fn is_set(&mut self, name: &str) -> bool {
        self.take(name).is_some_and(|text| !matches!(text.as_str(), "" | "0" | "false"))
    }

    fn base64(&mut self, name: &str) -> Result<Option<Vec<u8>>> {
        let decoded = self.take(name).map(|text| BASE64_STANDARD.decode(text)).transpose();
        decoded.map_err(|_| Error::at(self.line, format!("the field \"{name}\" is not valid Base64")))
    }

    fn bytes(&mut self, name: &str) -> Result<Vec<u8>> {
        match self.take(name) {
            Some(text) => Ok(text.into_bytes()),
            None => self.base64(&format!("{name}_base64"))?.ok_or_else(|| self.missing(name)),
        }
    }

    fn missing(&self, name: &str) -> Error {
        Error::at(self.line, format!("an entry has no field \"{name}\""))
    }

    /// Refuses an entry that was taken out of etcd's answer, because its key and value would stay in Base64.
    fn refuse_etcd(&mut self) -> Result<()> {
        if self.take("mod_revision").is_some() {
            let cause =
                "the entry seems to be etcd's, in Base64; import the whole output of etcdctl get -w json";
            return Err(Error::at(self.line, cause));
        }
        Ok(())
    }

    /// The admin partition and the namespace of Consul Enterprise, each of which has keys of its own.
    fn scope(&mut self) -> [Option<String>; 2] {
        ["partition", "namespace"]
            .map(|name| self.take(name).filter(|it| !matches!(it.as_str(), "" | "default")))
    }

    fn add_plain(mut self, sink: &mut Sink) -> Result<()> {
        if self.take("flags").is_some() {
            let cause = "the entry seems to be Consul's, with a value in Base64; import the whole list with --format \
                         consul, or remove the field \"flags\"";
            return Err(Error::at(self.line, cause));
        }
        self.refuse_etcd()?;
        let path = sink.child(&sink.root(self.line), self.bytes("key")?, self.line)?;
        if self.is_set("dir") {
            sink.dir(&path)?
        } else {
            sink.value(&path, &self.bytes("value")?)?
        }
        if !self.fields.is_empty() {
            sink.note("fields other than key and value are ignored", self.line);
        }
        Ok(())
    }

    /// Adds an entry of Consul or etcd. Returns whether it has a value.
    fn add_foreign(mut self, sink: &mut Sink) -> Result<bool> {
        let key = match sink.document.format {
            Format::Etcd => self.base64("key")?.ok_or_else(|| self.missing("key"))?,
            _ => self.bytes("key")?,
        };
        let value = self.base64("value")?;
        if self.is_set("flags") {
            sink.document.notes.key("Consul's flags are not imported", &key);
        }
        if (self.is_set("lease") || self.is_set("session")) && !sink.options.keep_leased {
            sink.document.notes.key(LEASED, &key);
        } else {
            sink.pair(key, value.as_deref().unwrap_or_default(), self.line)?;
        }
        Ok(value.is_some())
    }
}

/// Reads JSON Lines. Our own exports have a header and a trailer line, which show whether the file is complete.
pub fn read_lines(text: &mut Text, sink: &mut Sink) -> Result<()> {
    let cut =
        |line| Error::at(line, "the export was cut: its last line, with dtkv_end, is missing; export again");
    let mut count = 0u64;
    while has_more(text)? {
        let mut tokens = Tokens::new(text);
        let mut record = match Record::read(&tokens.next()?, &mut tokens) {
            Err(_) if sink.is_export && text.is_at_end() && !text.rest().contains('\n') => {
                return Err(cut(text.line()));
            }
            record => record?,
        };
        if let Some(version) = record.take("dtkv_export") {
            if version != "1" {
                return Err(Error::at(
                    record.line,
                    "a later version of dtkv wrote this export; import it with that",
                ));
            }
            if sink.is_export {
                return Err(cut(record.line));
            }
            let separator = sink.options.separator.clone().or(record.take("separator"));
            sink.separator = Format::Jsonl.separator(separator.as_deref());
            sink.is_export = true;
            count = 0;
        } else if let Some(exported) = record.take("dtkv_end") {
            let exported: u64 =
                exported.parse().map_err(|_| Error::at(record.line, "dtkv_end is not a number"))?;
            if exported != count {
                let cause =
                    format!("the export was cut or edited: it had {exported} keys, and now has {count}");
                sink.document.incomplete = Some(Error::at(record.line, cause));
            }
            sink.is_export = false;
        } else {
            record.add_plain(sink)?;
            count += 1;
        }
    }
    if sink.is_export { Err(cut(text.line())) } else { Ok(()) }
}

/// Reads a list of entries: Consul's, or plain ones.
pub fn read_list(text: &mut Text, sink: &mut Sink) -> Result<()> {
    let mut tokens = Tokens::new(text);
    if tokens.next()? != Token::List {
        return Err(tokens.error("expected a list, as consul kv export prints it"));
    }
    sink.has_keys = true;
    let mut first_scope = None;
    while let Some(first) = tokens.item()? {
        let mut record = Record::read(&first, &mut tokens)?;
        if sink.document.format != Format::Consul {
            record.add_plain(sink)?;
            continue;
        }
        record.refuse_etcd()?;
        let scope = record.scope();
        if *first_scope.get_or_insert_with(|| scope.clone()) != scope {
            let cause = "the keys are from several namespaces or partitions of Consul, and would be mixed; export each \
                         separately, and import it with its own --under";
            return Err(Error::at(record.line, cause));
        }
        for name in scope.iter().flatten() {
            sink.document
                .notes
                .key("Consul's namespace and partition are no part of the keys", name.as_bytes());
        }
        record.add_foreign(sink)?;
    }
    tokens.finish()
}

pub fn read_etcd(text: &mut Text, sink: &mut Sink) -> Result<()> {
    let mut tokens = Tokens::new(text);
    if tokens.next()? != Token::Object {
        return Err(tokens.error("expected an object, as etcdctl get -w json prints it"));
    }
    let mut has_values = false;
    while let Some(name) = tokens.name()? {
        match (name.as_str(), tokens.next()?) {
            ("header", first) => drop(Record::read(&first, &mut tokens)?),
            ("kvs", Token::List) => {
                while let Some(first) = tokens.item()? {
                    has_values |= Record::read(&first, &mut tokens)?.add_foreign(sink)?;
                }
            }
            ("more", Token::Text(more)) if more == "true" => {
                sink.document.incomplete = Some(tokens.error("etcd has more keys than --limit let it print"));
            }
            ("more" | "count" | "kvs", Token::Text(_)) => {}
            ("action" | "node", _) => return Err(Error::new(ETCD_2)),
            _ => {
                let name = key::show(name.as_bytes());
                return Err(tokens
                    .error(format!("etcdctl get prints no such field as \"{name}\"; try --format json")));
            }
        }
    }
    if !has_values && !sink.document.entries.is_empty() && sink.options.format.is_none() {
        return Err(
            tokens.error("no key has a value; export without --keys-only, or confirm with --format etcd")
        );
    }
    tokens.finish()
}
