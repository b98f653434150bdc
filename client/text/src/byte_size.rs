//! A size in a setting or a flag.

use crate::text::parse_size;
use std::fmt;
use std::str::FromStr;

/// A number of bytes, written as a plain number or like "64MiB".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub usize);

impl ByteSize {
    /// This many bytes.
    pub const fn of(bytes: usize) -> ByteSize {
        ByteSize(bytes)
    }

    /// This many MiB.
    pub const fn mib(mib: usize) -> ByteSize {
        ByteSize(mib << 20)
    }
}

const UNITS: [(&str, usize); 4] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |unit: &&(&str, usize)| self.0 >= unit.1 && self.0.is_multiple_of(unit.1);
        let (name, size) = UNITS.iter().find(fits).unwrap_or(&UNITS[3]);
        write!(f, "{}{name}", self.0 / size)
    }
}

impl FromStr for ByteSize {
    type Err = String;
    fn from_str(text: &str) -> Result<ByteSize, String> {
        let number = parse_size(text).and_then(|bytes| usize::try_from(bytes).ok());
        number.map(ByteSize).ok_or_else(|| "expected bytes, like 67108864 or \"64MiB\"".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_sizes_are_read_and_shown_with_their_unit() {
        for (text, bytes) in [
            ("64MiB", 64 << 20),
            ("1Gi", 1 << 30),
            ("1M", 1_000_000),
            ("1025", 1025),
            ("3 KiB", 3072),
            ("0", 0),
        ] {
            let size: ByteSize = text.parse().expect("a size");
            assert_eq!(size, ByteSize(bytes));
            assert_eq!(size.to_string().parse(), Ok(size));
        }
        assert_eq!(ByteSize(1025).to_string(), "1025B");
        for bad in ["", "-1", "64Mbit", "MiB", "99999999999GiB"] {
            assert!(bad.parse::<ByteSize>().is_err(), "{bad}");
        }
    }
}
