//! The types of settings, and how each is read and shown.

use super::LogFilter;
pub use dtkv_text::ByteSize;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use toml::Value;

/// A type of setting. Values from the environment and from flags arrive as strings.
pub(super) trait SettingValue: Sized {
    /// Reads a value; the error says what was expected.
    fn read(value: &Value) -> Result<Self, String>;
    /// The value as written in a file; `None` if it is not set.
    fn show(&self) -> Option<String>;
}

/// When a write counts as stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Once it is synced to disk.
    Fsync,
    /// Once it is passed to the operating system. The sync follows without being waited for, so a power
    /// failure can lose acknowledged writes.
    Os,
}

impl Durability {
    /// The name in a configuration file.
    pub fn name(self) -> &'static str {
        match self {
            Durability::Fsync => "fsync",
            Durability::Os => "os",
        }
    }
}

/// Where a node speaks TLS, from the weakest to the strictest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsMode {
    /// Nowhere.
    Off,
    /// Wherever the other side does.
    Optional,
    /// Always between nodes, and with clients that do.
    Peers,
    /// Always.
    Required,
}

impl TlsMode {
    /// The name in a configuration file.
    pub fn name(self) -> &'static str {
        match self {
            TlsMode::Off => "off",
            TlsMode::Optional => "optional",
            TlsMode::Peers => "peers",
            TlsMode::Required => "required",
        }
    }
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// For log collectors: one JSON object per line.
    Json,
}

fn whole_number<T: TryFrom<i64> + FromStr>(value: &Value) -> Result<T, String> {
    let number = match value {
        Value::Integer(number) => T::try_from(*number).ok(),
        Value::String(text) => text.replace('_', "").parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| "expected a whole number, 0 or more".to_owned())
}

fn text(value: &Value) -> Result<&str, String> {
    value.as_str().ok_or_else(|| "expected a string in quotes".to_owned())
}

fn choice<T: Copy>(value: &Value, choices: &[(&str, T)]) -> Result<T, String> {
    let name = text(value)?;
    let found = choices.iter().find(|(choice, _)| *choice == name);
    let names: Vec<_> = choices.iter().map(|(choice, _)| format!("{choice:?}")).collect();
    found.map(|(_, value)| *value).ok_or_else(|| format!("expected {}", names.join(" or ")))
}

fn quoted(text: impl fmt::Display) -> Option<String> {
    Some(shown(&Value::String(text.to_string())))
}

/// A value as written in a file. Strings, numbers and lists look the same in TOML and JSON.
pub(super) fn shown(value: &Value) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

impl SettingValue for u64 {
    fn read(value: &Value) -> Result<u64, String> {
        whole_number(value)
    }
    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl SettingValue for u32 {
    fn read(value: &Value) -> Result<u32, String> {
        whole_number(value)
    }
    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl SettingValue for bool {
    fn read(value: &Value) -> Result<bool, String> {
        match value {
            Value::Boolean(flag) => Ok(*flag),
            Value::String(text) => text.parse().map_err(|_| "expected true or false".to_owned()),
            _ => Err("expected true or false".to_owned()),
        }
    }
    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl SettingValue for String {
    fn read(value: &Value) -> Result<String, String> {
        text(value).map(str::to_owned)
    }
    fn show(&self) -> Option<String> {
        quoted(self)
    }
}

impl SettingValue for PathBuf {
    fn read(value: &Value) -> Result<PathBuf, String> {
        text(value).map(PathBuf::from)
    }
    fn show(&self) -> Option<String> {
        quoted(self.display())
    }
}

impl SettingValue for SocketAddr {
    fn read(value: &Value) -> Result<SocketAddr, String> {
        text(value)?
            .parse()
            .map_err(|_| "expected IP:PORT, like \"127.0.0.1:9332\" or \"[::1]:9332\"".to_owned())
    }
    fn show(&self) -> Option<String> {
        quoted(self)
    }
}

impl SettingValue for ByteSize {
    fn read(value: &Value) -> Result<ByteSize, String> {
        match value {
            Value::String(text) => text.parse(),
            _ => whole_number::<u64>(value).map(|bytes| ByteSize(bytes as usize)),
        }
    }
    fn show(&self) -> Option<String> {
        quoted(self)
    }
}

impl SettingValue for TlsMode {
    fn read(value: &Value) -> Result<TlsMode, String> {
        let all = [TlsMode::Off, TlsMode::Optional, TlsMode::Peers, TlsMode::Required];
        choice(value, &all.map(|mode| (mode.name(), mode)))
    }
    fn show(&self) -> Option<String> {
        quoted(self.name())
    }
}

impl SettingValue for Durability {
    fn read(value: &Value) -> Result<Durability, String> {
        choice(value, &[("fsync", Durability::Fsync), ("os", Durability::Os)])
    }
    fn show(&self) -> Option<String> {
        quoted(self.name())
    }
}

impl SettingValue for LogFormat {
    fn read(value: &Value) -> Result<LogFormat, String> {
        choice(value, &[("text", LogFormat::Text), ("json", LogFormat::Json)])
    }
    fn show(&self) -> Option<String> {
        quoted(if *self == LogFormat::Text { "text" } else { "json" })
    }
}

impl SettingValue for LogFilter {
    fn read(value: &Value) -> Result<LogFilter, String> {
        text(value)?.parse()
    }
    fn show(&self) -> Option<String> {
        quoted(self)
    }
}

impl<T: SettingValue> SettingValue for Option<T> {
    fn read(value: &Value) -> Result<Option<T>, String> {
        if value.as_str() == Some("") { Ok(None) } else { T::read(value).map(Some) }
    }
    fn show(&self) -> Option<String> {
        self.as_ref().and_then(T::show)
    }
}

/// A list in a file; elsewhere, strings separated by spaces.
impl SettingValue for Vec<String> {
    fn read(value: &Value) -> Result<Vec<String>, String> {
        match value {
            Value::Array(items) => items.iter().map(String::read).collect(),
            Value::String(text) => Ok(text.split_whitespace().map(str::to_owned).collect()),
            _ => Err("expected a list of strings".to_owned()),
        }
    }
    fn show(&self) -> Option<String> {
        let items: Vec<_> = self.iter().filter_map(SettingValue::show).collect();
        Some(format!("[{}]", items.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_the_wrong_type_say_what_is_expected() {
        let integer = Value::Integer(-1);
        assert_eq!(u64::read(&integer), Err("expected a whole number, 0 or more".to_owned()));
        assert_eq!(bool::read(&integer), Err("expected true or false".to_owned()));
        assert!(
            Durability::read(&Value::String("never".to_owned()))
                .is_err_and(|e| e.contains("\"fsync\" or \"os\""))
        );
        assert!(
            SocketAddr::read(&Value::String("localhost".to_owned())).is_err_and(|e| e.contains("IP:PORT"))
        );
    }
}
