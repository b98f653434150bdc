//! The moments that a request names, and the pages of a read of the past.

use super::exchange::Exchange;
use super::parameters::{AFTER, Parameter};
use super::problem::ProblemDetails;
use bytes::Bytes;
use dtkv_contract::v1::Moment;
use dtkv_contract::v1::moment::At;
use dtkv_text::url_token;
use jiff::Timestamp;

/// Begins the token of a page of the past. No key has this byte, so no token of the present has it.
const TOKEN_MARK: u8 = 0;

/// One request of a read of the past. Its token carries the time of the first request, so that an age means the same
/// moment on every page.
pub struct PastRead<'a> {
    exchange: &'a Exchange,
    began_ms: u64,
    /// Empty for the first page.
    pub continuation: Bytes,
}

impl<'a> PastRead<'a> {
    pub fn of(exchange: &'a Exchange) -> Result<PastRead<'a>, ProblemDetails> {
        let token = exchange.after()?;
        if token.is_empty() {
            let began_ms = exchange.service.now_ms();
            return Ok(PastRead { exchange, began_ms, continuation: token });
        }
        let (began, rest) =
            token.strip_prefix(&[TOKEN_MARK]).and_then(<[u8]>::split_first_chunk).ok_or_else(|| {
                ProblemDetails::invalid("in the past, it must be `next` of the previous page").at(AFTER.name)
            })?;
        Ok(PastRead { exchange, began_ms: u64::from_be_bytes(*began), continuation: token.slice_ref(rest) })
    }

    /// The moment in a parameter, if the request has it.
    pub fn moment(&self, parameter: Parameter) -> Result<Option<Moment>, ProblemDetails> {
        let Some(text) = self.exchange.query.text(parameter) else { return Ok(None) };
        let at = read(&String::from_utf8_lossy(&text), self.began_ms).ok_or_else(|| {
            let advice = "give an age like 2h, a time with its zone like 2027-03-01T09:00:00Z, or an index";
            ProblemDetails::invalid(advice).at([parameter.name.as_bytes(), &text[..]].join(&b'='))
        })?;
        Ok(Some(Moment { at: Some(at) }))
    }

    /// The token of the page after this continuation; None if that is empty.
    pub fn next_token(&self, continuation: &[u8]) -> Option<String> {
        let token = [&[TOKEN_MARK][..], &self.began_ms.to_be_bytes(), continuation].concat();
        (!continuation.is_empty()).then(|| url_token::write(&token))
    }
}

/// Parses an index, an age or a time. A time without a zone is refused, because the node cannot know its caller's zone.
fn read(text: &str, now_ms: u64) -> Option<At> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok().map(At::Index);
    }
    if let Ok(age_ms) = super::query::milliseconds(text) {
        return Some(At::TimeMs(now_ms.saturating_sub(age_ms)));
    }
    let time: Timestamp = text.parse().ok()?;
    Some(At::TimeMs(time.as_millisecond().try_into().unwrap_or(0)))
}

/// Formats a moment as an index or a time in UTC, which unlike an age means the same in a later request. `None` for the
/// present.
pub fn exact(moment: Option<Moment>) -> Option<String> {
    match moment?.at? {
        At::Index(index) => Some(index.to_string()),
        At::TimeMs(time_ms) => Some(Timestamp::from_millisecond(time_ms.try_into().ok()?).ok()?.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_has_one_meaning_or_is_refused() {
        for (text, at) in [
            ("90", At::Index(90)),
            ("1m30s", At::TimeMs(10_000)),
            ("9d", At::TimeMs(0)),
            ("1970-01-01T00:00:01.5Z", At::TimeMs(1_500)),
            ("1970-01-01T02:01+02:00", At::TimeMs(60_000)),
        ] {
            assert_eq!(read(text, 100_000), Some(at), "{text}");
            assert_eq!(read(&exact(Some(Moment { at: Some(at) })).unwrap(), 0), Some(at), "{text}");
        }
        for text in ["", "16:59", "2027-03-01", "2027-03-01T09:00:00", "-2h", "1.5", "99999999999999999999"] {
            assert_eq!(read(text, 100_000), None, "{text}");
        }
    }
}
