//! The query of a request. A mistyped parameter is refused: ignoring `?tll=30s` would store a value for ever.

use super::parameters::{CONSISTENCY, Kind, Parameter};
use super::problem::ProblemDetails;
use bytes::Bytes;
use dtkv_contract::v1::Consistency;
use dtkv_text::text::parse_duration;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// Parameters that have been checked against their kinds.
pub struct Query(Vec<(&'static str, Value)>);

enum Value {
    /// A number, a flag as 0 or 1, or a duration in ms.
    Number(u64),
    Text(Bytes),
}

/// Percent-decodes text. Keys contain no spaces, so a plus sign is not decoded as one.
pub fn decode(text: &str) -> Bytes {
    percent_decode_str(text).collect()
}

pub fn encode(bytes: &[u8]) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_').remove(b'~');
    percent_encode(bytes, RESERVED).to_string()
}

pub fn milliseconds(text: &str) -> Result<u64, String> {
    parse_duration(text).map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

impl Value {
    /// Parses a value of this kind. The error says what to use instead.
    fn read(kind: Kind, bytes: Bytes) -> Result<Value, String> {
        let text = String::from_utf8_lossy(&bytes).to_ascii_lowercase();
        match kind {
            Kind::Flag => match text.as_str() {
                "" | "true" | "1" => Ok(Value::Number(1)),
                "false" | "0" => Ok(Value::Number(0)),
                _ => Err("use no value, true or false".to_owned()),
            },
            Kind::Number(from, to) => match text.parse() {
                Ok(number) if (from..=to).contains(&number) => Ok(Value::Number(number)),
                _ => Err(format!("use a number from {from} to {to}")),
            },
            Kind::Time => milliseconds(&text).map(Value::Number),
            Kind::Choice(words) if words.contains(&text.as_str()) => Ok(Value::Text(text.into())),
            Kind::Choice(words) => Err(format!("use one of {}", words.join(", ").trim_start_matches(", "))),
            Kind::Text | Kind::Texts | Kind::Prose | Kind::Header => Ok(Value::Text(bytes)),
        }
    }
}

impl Query {
    pub fn parse(text: &str, parameters: impl Iterator<Item = Parameter>) -> Result<Query, ProblemDetails> {
        let known: Vec<Parameter> = parameters.filter(|parameter| parameter.kind != Kind::Header).collect();
        let mut query = Query(Vec::new());
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(parameter) = known.iter().find(|parameter| parameter.name == name) else {
                let names: Vec<&str> = known.iter().map(|parameter| parameter.name).collect();
                return Err(ProblemDetails::invalid(format!(
                    "this call has no such parameter; it takes {}",
                    names.join(", ")
                ))
                .at(name));
            };
            if parameter.kind != Kind::Texts && query.get(*parameter).is_some() {
                return Err(ProblemDetails::invalid("give this parameter only once").at(name));
            }
            let bytes =
                if parameter.kind == Kind::Prose { decode(&value.replace('+', " ")) } else { decode(value) };
            let value = Value::read(parameter.kind, bytes)
                .map_err(|advice| ProblemDetails::invalid(advice).at(pair))?;
            query.0.push((parameter.name, value));
        }
        match known.iter().find(|parameter| parameter.is_required && query.get(**parameter).is_none()) {
            Some(missing) => Err(ProblemDetails::invalid(format!("this call needs ?{}=", missing.name))),
            None => Ok(query),
        }
    }

    fn get(&self, parameter: Parameter) -> Option<&Value> {
        self.0.iter().find(|(name, _)| *name == parameter.name).map(|(_, value)| value)
    }

    pub fn flag(&self, parameter: Parameter) -> bool {
        self.number(parameter) == Some(1)
    }

    /// A number, or a time in ms.
    pub fn number(&self, parameter: Parameter) -> Option<u64> {
        if let Value::Number(number) = self.get(parameter)? { Some(*number) } else { None }
    }

    pub fn text(&self, parameter: Parameter) -> Option<Bytes> {
        if let Value::Text(text) = self.get(parameter)? { Some(text.clone()) } else { None }
    }

    pub fn texts(&self, parameter: Parameter) -> impl Iterator<Item = &Bytes> {
        let values = self.0.iter().filter(move |(name, _)| *name == parameter.name);
        values.filter_map(|(_, value)| if let Value::Text(text) = value { Some(text) } else { None })
    }

    pub fn consistency(&self) -> i32 {
        match self.text(CONSISTENCY).as_deref() {
            Some(b"lease") => Consistency::Lease.into(),
            Some(b"stale") => Consistency::Stale.into(),
            _ => Consistency::Linearizable.into(),
        }
    }

    /// Refuses parameters that would have no effect.
    pub fn refuse(&self, parameters: &[Parameter], when: &str) -> Result<(), ProblemDetails> {
        match parameters.iter().find(|parameter| self.get(**parameter).is_some()) {
            Some(parameter) => {
                Err(ProblemDetails::invalid(format!("{} cannot be used {when}", parameter.name)))
            }
            None => Ok(()),
        }
    }
}
