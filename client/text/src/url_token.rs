//! The opaque tokens of the HTTP API. URL encoding never changes their characters, and they begin with a dot, which no
//! key does.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

/// The token for these bytes.
pub fn write(bytes: &[u8]) -> String {
    format!(".{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

/// Decodes a token. Text that is not a token is returned as it is. Returns `None` if the token is damaged.
pub fn read(text: &[u8]) -> Option<Vec<u8>> {
    text.strip_prefix(b".")
        .map_or_else(|| Some(text.to_vec()), |token| BASE64_URL_SAFE_NO_PAD.decode(token).ok())
}

/// Encodes a lock and its fencing token as a guard.
pub fn write_guard(lock: &[u8], fencing_token: u64) -> String {
    format!("{}.{fencing_token}", write(lock))
}

/// The lock and the fencing token in a guard, or in `LOCK:TOKEN`.
pub fn read_guard(text: &[u8]) -> Option<(Vec<u8>, u64)> {
    let last = |separator: u8| text.iter().rposition(|byte| *byte == separator);
    let (lock, end) = match last(b':') {
        Some(colon) => (text[..colon].to_vec(), colon),
        None => last(b'.')
            .filter(|dot| *dot > 0 && text[0] == b'.')
            .and_then(|dot| Some((read(&text[..dot])?, dot)))?,
    };
    Some((lock, str::from_utf8(&text[end + 1..]).ok()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::limits::check_key;

    proptest::proptest! {
        #[test]
        fn tokens_need_no_encoding_and_are_never_keys(key: Vec<u8>, number: u64) {
            let (next, guard) = (write(&key), write_guard(&key, number));
            for token in [&next, &guard] {
                assert!(token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)));
                assert!(check_key(token.as_bytes()).is_err());
            }
            assert_eq!(read(next.as_bytes()), Some(key.clone()));
            assert_eq!(read_guard(guard.as_bytes()), Some((key.clone(), number)));
            assert_eq!(read_guard(&[&key[..], b":7"].concat()), Some((key, 7)));
            assert_eq!([&b"a.7"[..], b".7", b""].map(read_guard), [None, None, None]);
        }
    }
}
