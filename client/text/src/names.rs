//! Turns any name or path into a valid key, and back. `dtkv import` and the clients of all languages use the same rule.

/// The child in which `dtkv import` stores the value of a key that also has children. [`escape`] never returns it.
pub const OWN_VALUE: &str = "%value";

const EMPTY: &str = "%";
const DIGITS: &[u8; 16] = b"0123456789ABCDEF";

/// Turns a name into one segment of a key. Dots, blanks, ASCII control characters, `%` and bytes that are not UTF-8
/// become `%XX`. The empty name becomes `%`.
pub fn escape(name: impl AsRef<[u8]>) -> String {
    let name = name.as_ref();
    if name.is_empty() {
        return EMPTY.to_owned();
    }
    let code =
        |byte: u8| [b'%', DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]].map(char::from);
    let mut segment = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\0'..=' ' | '\x7f' | '.' | '%' => segment.extend(code(c as u8)),
                c => segment.push(c),
            }
        }
        segment.extend(chunk.invalid().iter().copied().flat_map(code));
    }
    segment
}

/// Reverses [`escape`]. Within a longer segment, a `%` stays unless two upper-case hexadecimal digits follow it.
pub fn unescape(segment: impl AsRef<[u8]>) -> Vec<u8> {
    let mut rest = segment.as_ref();
    if rest == EMPTY.as_bytes() {
        return Vec::new();
    }
    let digit = |byte| DIGITS.iter().position(|digit| digit == byte);
    let mut name = Vec::with_capacity(rest.len());
    while let [first, after @ ..] = rest {
        if let [b'%', high, low, after @ ..] = rest
            && let (Some(high), Some(low)) = (digit(high), digit(low))
        {
            name.push((high * 16 + low) as u8);
            rest = after;
        } else {
            name.push(*first);
            rest = after;
        }
    }
    name
}

/// Splits a path at the separator and escapes each name. The empty path is the root. A leading, trailing or doubled
/// separator delimits an empty name, so `/a` is `%.a`. An empty separator splits nothing.
pub fn path_to_key(path: impl AsRef<[u8]>, separator: &str) -> String {
    let mut rest = path.as_ref();
    let separator = separator.as_bytes();
    let mut key = String::with_capacity(rest.len());
    if rest.is_empty() {
        return key;
    }
    while let Some(at) = rest.windows(separator.len().max(1)).position(|window| window == separator) {
        key += &escape(&rest[..at]);
        key.push('.');
        rest = &rest[at + separator.len()..];
    }
    key + &escape(rest)
}

/// Reverses [`path_to_key`]. A key that ends in [`OWN_VALUE`] has the path of its directory.
pub fn key_to_path(key: impl AsRef<[u8]>, separator: &str) -> Vec<u8> {
    let mut segments: Vec<&[u8]> = key.as_ref().split(|byte| *byte == b'.').collect();
    segments.pop_if(|last| *last == OWN_VALUE.as_bytes());
    segments.into_iter().map(unescape).collect::<Vec<_>>().join(separator.as_bytes())
}
