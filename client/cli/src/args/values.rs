//! Argument values with their own syntax.

use bytes::Bytes;
use clap::ValueEnum;
use dtkv_client::LockToken;
pub use dtkv_client::text::{parse_duration, parse_size};
use dtkv_client::v1::Consistency;
use serde::{Deserialize, Deserializer};
use std::convert::Infallible;
use std::str::FromStr;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Freshness {
    /// Sees every write that was acknowledged before the read began
    #[default]
    Linearizable,
    /// The same as long as clocks run at nearly the same rate; saves a round trip
    Lease,
    /// Sees what any replica has applied
    Stale,
}

impl From<Freshness> for Consistency {
    fn from(freshness: Freshness) -> Consistency {
        match freshness {
            Freshness::Linearizable => Consistency::Linearizable,
            Freshness::Lease => Consistency::Lease,
            Freshness::Stale => Consistency::Stale,
        }
    }
}

impl Freshness {
    /// The value of `--consistency`.
    pub fn word(self) -> &'static str {
        match self {
            Freshness::Linearizable => "linearizable",
            Freshness::Lease => "lease",
            Freshness::Stale => "stale",
        }
    }
}

/// Reads `ADVERTISED=REACHABLE`: the address that a node advertises, and the one where clients reach it.
pub fn parse_mapped(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((advertised, reachable)) if !advertised.is_empty() && !reachable.is_empty() => {
            Ok((advertised.to_string(), reachable.to_string()))
        }
        _ => Err("use ADVERTISED=REACHABLE, for example n1.store:9332=127.0.0.1:19332".to_string()),
    }
}

/// Reads `ID=HOST:PORT`: a node and its address for clients outside the nodes' network.
pub fn parse_external(text: &str) -> Result<(u64, String), String> {
    let parts = text.split_once('=').and_then(|(id, address)| Some((id.parse().ok()?, address)));
    match parts {
        Some((id, address)) if id > 0 && address.contains(':') => Ok((id, address.to_string())),
        _ => Err("use ID=HOST:PORT, for example 1=kv1.example.com:9334".to_string()),
    }
}

/// A key, or `.` for the root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rooted(pub String);

impl FromStr for Rooted {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Rooted, Infallible> {
        Ok(Rooted(if text == "." { String::new() } else { text.to_string() }))
    }
}

/// Parses a key, and refuses an empty one: an unset variable in a script must not make a command change or clear the
/// root.
pub fn parse_named_key(text: &str) -> Result<Rooted, String> {
    if text.is_empty() {
        return Err("the key is empty; write . for the root".to_owned());
    }
    let Ok(key) = text.parse::<Rooted>();
    Ok(key)
}

/// Writes a duration so that [`parse_duration`] can read it.
pub fn write_duration(time: Duration) -> String {
    format!("{}s", time.as_secs_f64())
}

/// An owner: a client id of 32 hex digits, with or without dashes, or a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    Id([u8; 16]),
    Name(String),
}

impl FromStr for Owner {
    type Err = String;

    fn from_str(text: &str) -> Result<Owner, String> {
        let digits = text.replace('-', "");
        let is_like_an_id =
            digits.len().abs_diff(32) <= 4 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let bytes = parse_hex(&digits).ok();
        match bytes.and_then(|bytes| bytes.as_ref().try_into().ok()) {
            Some(id) => Ok(Owner::Id(id)),
            None if text.is_empty() => {
                Err("the owner is empty; give a name, or an id of 32 hex digits".into())
            }
            None if is_like_an_id => Err(format!("an owner's id has 32 hex digits, not {}", digits.len())),
            None => Ok(Owner::Name(text.to_owned())),
        }
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Owner::Id(id) => write!(f, "{:032x}", u128::from_be_bytes(*id)),
            Owner::Name(name) => f.write_str(name),
        }
    }
}

/// `LOCK:TOKEN`: the grant of a lock that guards a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GuardBy(pub LockToken);

impl FromStr for GuardBy {
    type Err = String;

    fn from_str(text: &str) -> Result<GuardBy, String> {
        let token = dtkv_client::url_token::read_guard(text.as_bytes());
        let (lock, token) = token.ok_or("use LOCK:TOKEN: the key of the lock and the fencing token")?;
        Ok(GuardBy(LockToken::new(lock, token)))
    }
}

/// Reads a duration from the configuration file.
pub fn deserialize_duration<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(from)?;
    parse_duration(&text).map(Some).map_err(serde::de::Error::custom)
}

pub fn parse_hex(text: &str) -> Result<Bytes, String> {
    let bad = || "expected an even number of hex digits, as printed by a listing with --limit".to_string();
    if !text.len().is_multiple_of(2) || !text.is_ascii() {
        return Err(bad());
    }
    let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).map_err(|_| bad());
    (0..text.len()).step_by(2).map(byte).collect::<Result<Vec<u8>, String>>().map(Bytes::from)
}

pub fn parse_keyspace(name: &str) -> Result<String, String> {
    dtkv_client::keyspace::check_name(name).map(|()| name.to_owned())
}

pub fn parse_cursor(text: &str) -> Result<bytes::Bytes, String> {
    let cursor = text.starts_with('.').then(|| dtkv_client::url_token::read(text.as_bytes())).flatten();
    cursor.map(Into::into).ok_or_else(|| "copy the cursor from a line of dtkv watch --events -o json".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_number_and_a_unit() {
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(parse_duration("1d1h30m"), Ok(Duration::from_secs(91_800)));
        assert_eq!(parse_duration("1h"), Ok(Duration::from_secs(3600)));
        assert_eq!(parse_duration("2w"), Ok(Duration::from_secs(1_209_600)));
        assert_eq!(
            parse_duration(&write_duration(Duration::from_millis(1500))),
            Ok(Duration::from_millis(1500))
        );
        for bad in ["", "5", "s", "5 s", "5y", "1h30", "-1s", "1.2.3s"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn hex_tokens_are_read_or_refused() {
        assert_eq!(parse_hex("00ff61"), Ok(Bytes::from_static(&[0, 255, b'a'])));
        for bad in ["0", "zz", "é1"] {
            assert!(parse_hex(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn owners_and_guards_are_read_or_refused() {
        let id = "000102030405060708090a0b0c0d0e0f";
        let Ok(Owner::Id(bytes)) = id.parse() else { panic!("{id} is an id") };
        assert_eq!((bytes[1], bytes[15]), (1, 15));
        assert_eq!("00010203-0405-0607-0809-0a0b0c0d0e0f".parse(), Ok(Owner::Id(bytes)));
        assert_eq!(
            ["00", "", &id[1..]].map(|text| text.parse().ok()),
            [Some(Owner::Name("00".into())), None, None]
        );
        assert_eq!("a:b:7".parse(), Ok(GuardBy(LockToken::new("a:b", 7))));
        assert!("a".parse::<GuardBy>().is_err() && "a:x".parse::<GuardBy>().is_err());
    }

    #[test]
    fn dot_is_the_root() {
        assert_eq!(".".parse(), Ok(Rooted(String::new())));
        assert_eq!("a.b".parse(), Ok(Rooted("a.b".into())));
    }
}
