//! Kubernetes quantities as bytes.

const SUFFIXES: [(&str, f64); 14] = [
    ("Ki", 1024.0),
    ("Mi", 1_048_576.0),
    ("Gi", 1_073_741_824.0),
    ("Ti", 1_099_511_627_776.0),
    ("Pi", 1_125_899_906_842_624.0),
    ("Ei", 1_152_921_504_606_846_976.0),
    ("m", 1e-3),
    ("k", 1e3),
    ("M", 1e6),
    ("G", 1e9),
    ("T", 1e12),
    ("P", 1e15),
    ("E", 1e18),
    ("", 1.0),
];

/// The value of a quantity like `10Gi`, `1500m` or `1e3`; `None` if the text is invalid.
pub fn parse(text: &str) -> Option<f64> {
    let text = text.trim();
    let (digits, factor) = SUFFIXES.iter().find_map(|(suffix, factor)| {
        let digits = text.strip_suffix(suffix)?;
        digits.ends_with(|c: char| c.is_ascii_digit() || c == '.').then_some((digits, *factor))
    })?;
    let value = digits.parse::<f64>().ok()? * factor;
    value.is_finite().then_some(value)
}

/// A quantity of bytes, rounded up; `None` if the text is invalid or negative.
pub fn bytes(text: &str) -> Option<u64> {
    let value = parse(text)?.ceil();
    (0.0..=9e18).contains(&value).then_some(value as u64)
}

/// Bytes as the shortest exact quantity.
pub fn of_bytes(bytes: u64) -> String {
    const UNITS: [(&str, u32); 4] = [("Ti", 40), ("Gi", 30), ("Mi", 20), ("Ki", 10)];
    let fits = |shift: u32| bytes > 0 && bytes.trailing_zeros() >= shift;
    match UNITS.iter().find(|(_, shift)| fits(*shift)) {
        Some((suffix, shift)) => format!("{}{suffix}", bytes >> shift),
        None => bytes.to_string(),
    }
}

/// A measured size for a status, rounded and with hysteresis. It stays as `shown` until it differs by more than an
/// eighth, so that the status is not written all the time.
pub fn steady(shown: Option<&str>, measured: u64) -> String {
    let known = shown.and_then(bytes).filter(|known| known.abs_diff(measured) <= known / 8);
    // Keep only the four most significant bits.
    let shift = 60_u32.saturating_sub(measured.leading_zeros());
    of_bytes(known.unwrap_or(measured >> shift << shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_kubernetes_is_read() {
        let cases = [
            ("10Gi", 10 << 30),
            ("1Ti", 1 << 40),
            ("500M", 500_000_000),
            ("1.5Ki", 1536),
            ("1024", 1024),
            ("1e3", 1000),
            ("1E", 1_000_000_000_000_000_000),
            ("1500m", 2),
            ("0", 0),
        ];
        for (text, expected) in cases {
            assert_eq!(bytes(text), Some(expected), "{text}");
        }
        for bad in ["", "Gi", "ten", "-1", "1Xi", "1 Gi i", "inf", "nan", "99999E"] {
            assert_eq!(bytes(bad), None, "{bad}");
        }
    }

    #[test]
    fn written_bytes_are_read_back() {
        for number in [0, 1, 1000, 1024, 10 << 30, (10 << 30) + 1, 3 << 40] {
            assert_eq!(bytes(&of_bytes(number)), Some(number), "{number}");
        }
        assert_eq!(of_bytes(10 << 30), "10Gi");
    }

    #[test]
    fn a_measured_size_is_rounded_down_and_stays_until_it_has_changed_much() {
        for (measured, rough) in
            [(0, "0"), (7, "7"), (1023, "960"), (12_900_000_000, "12Gi"), (333 << 20, "320Mi")]
        {
            assert_eq!(steady(None, measured), rough);
        }
        for (measured, shown) in
            [(11 << 30, "12Gi"), (13 << 30, "12Gi"), (10 << 30, "10Gi"), (14 << 30, "14Gi")]
        {
            assert_eq!(steady(Some("12Gi"), measured), shown);
        }
    }
}
