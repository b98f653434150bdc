//! The format of a session on disk and in snapshots. All integers are little endian:
//!
//! | field | bytes | |
//! |---|---|---|
//! | version | 1 | 3 if the session is pinned, else 4 if it needs no marker, else 2 if it began under suspicion, else 1 |
//! | acknowledged below, lost below, began at | 3 x 8 | |
//! | index and clock of the last use | 2 x 8 | |
//! | doubtful until | 8 | from version 2 on |
//! | pinned until | 8 | only in version 3 |
//! | answers, to the end: sequence, index | 2 x 8 | sorted by sequence |
//! | length of the results | 4 | 0xFFFFFFFF: too large to keep |
//! | results | | |
//!
//! A marker takes the place of its session, under the same key: version 5, then the sequence below which it refuses
//! writes and the clock of the last use, with 8 bytes each.

use super::client::{Client, StoredAnswer};
use super::markers::Marker;
use super::{ClientId, Moment};
use std::sync::Arc;

const VERSION: u8 = 1;
const VERSION_WITH_DOUBT: u8 = 2;
const VERSION_WITH_PIN: u8 = 3;
const VERSION_OF_RENEWALS: u8 = 4;
const VERSION_OF_MARKER: u8 = 5;
const NOT_KEPT: u32 = u32::MAX;
const CUT: &str = "it is too short";

/// What the table has for one client. `C` is a [`Client`] or a reference to one.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Entry<C> {
    Session(C),
    Marker(Marker),
}

/// A record that cannot be loaded, because it is damaged or was written by a newer release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the session of client {} cannot be loaded: {what}", client.escape_ascii())]
pub struct BadSession {
    pub client: ClientId,
    pub what: &'static str,
}

pub(super) fn encode(entry: Entry<&Client>) -> Vec<u8> {
    match entry {
        Entry::Session(client) => encode_session(client),
        Entry::Marker(Marker { evicted_below, used_ms }) => {
            [&[VERSION_OF_MARKER][..], &evicted_below.to_le_bytes(), &used_ms.to_le_bytes()].concat()
        }
    }
}

pub(super) fn is_marker(record: &[u8]) -> bool {
    record.first() == Some(&VERSION_OF_MARKER)
}

pub(super) fn decode(record: &[u8]) -> Result<Entry<Client>, &'static str> {
    if !is_marker(record) {
        return decode_session(record).map(Entry::Session);
    }
    let mut rest = &record[1..];
    let evicted_below = take_u64(&mut rest).ok_or(CUT)?;
    let used_ms = take_u64(&mut rest).ok_or(CUT)?;
    if rest.is_empty() { Ok(Entry::Marker(Marker { evicted_below, used_ms })) } else { Err("it is too long") }
}

fn encode_session(client: &Client) -> Vec<u8> {
    let mut out = Vec::with_capacity(client.bytes());
    let (version, times): (u8, &[u64]) = match (client.doubtful_until_ms, client.pinned_until_ms) {
        (doubt, None) if !client.needs_marker => (VERSION_OF_RENEWALS, &[doubt]),
        (0, None) => (VERSION, &[]),
        (doubt, None) => (VERSION_WITH_DOUBT, &[doubt]),
        (doubt, Some(pin)) => (VERSION_WITH_PIN, &[doubt, pin]),
    };
    out.push(version);
    let Moment { index, clock_ms } = client.used;
    for number in [client.acknowledged_below, client.evicted_below, client.began_at, index, clock_ms]
        .iter()
        .chain(times)
    {
        out.extend_from_slice(&number.to_le_bytes());
    }
    for answer in &client.answers {
        out.extend_from_slice(&answer.sequence.to_le_bytes());
        out.extend_from_slice(&answer.index.to_le_bytes());
        let len = answer.results.as_ref().map_or(NOT_KEPT, |results| results.len() as u32);
        out.extend_from_slice(&len.to_le_bytes());
        out.extend_from_slice(answer.results.as_deref().unwrap_or_default());
    }
    out
}

fn decode_session(bytes: &[u8]) -> Result<Client, &'static str> {
    let (&version, mut rest) = bytes.split_first().ok_or(CUT)?;
    if !(VERSION..=VERSION_OF_RENEWALS).contains(&version) {
        return Err("its format version is unknown; it was written by a newer release or is damaged");
    }
    let mut number = || take_u64(&mut rest).ok_or(CUT);
    let acknowledged_below = number()?;
    let evicted_below = number()?;
    let began_at = number()?;
    let used = Moment { index: number()?, clock_ms: number()? };
    let mut client = Client::new(used, began_at);
    client.doubtful_until_ms = if version == VERSION { 0 } else { number()? };
    client.pinned_until_ms = if version == VERSION_WITH_PIN { Some(number()?) } else { None };
    client.needs_marker = version != VERSION_OF_RENEWALS;
    client.acknowledged_below = acknowledged_below;
    client.evicted_below = evicted_below;
    while !rest.is_empty() {
        let answer = take_answer(&mut rest).ok_or(CUT)?;
        if client.answers.back().is_some_and(|last| last.sequence >= answer.sequence) {
            return Err("its answers are not sorted");
        }
        client.push(answer);
    }
    Ok(client)
}

fn take<'a>(rest: &mut &'a [u8], n: usize) -> Option<&'a [u8]> {
    let (taken, left) = rest.split_at_checked(n)?;
    *rest = left;
    Some(taken)
}

fn take_u64(rest: &mut &[u8]) -> Option<u64> {
    take(rest, 8)?.try_into().ok().map(u64::from_le_bytes)
}

fn take_answer(rest: &mut &[u8]) -> Option<StoredAnswer> {
    let sequence = take_u64(rest)?;
    let index = take_u64(rest)?;
    let results = match u32::from_le_bytes(take(rest, 4)?.try_into().ok()?) {
        NOT_KEPT => None,
        len => Some(Arc::from(take(rest, len as usize)?)),
    };
    Some(StoredAnswer { sequence, index, results })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sample() -> Client {
        let mut client = Client::new(Moment { index: 4, clock_ms: 5 }, 3);
        client.acknowledged_below = 1;
        client.evicted_below = 2;
        client.push(StoredAnswer { sequence: 7, index: 9, results: None });
        client.push(StoredAnswer { sequence: 6, index: 8, results: Some(Arc::from(&b"ab"[..])) });
        client
    }

    #[test]
    fn the_layout_of_version_1_stays_as_it_is() {
        let n = |number: u8| [number, 0, 0, 0, 0, 0, 0, 0];
        let mut golden = vec![1];
        [1, 2, 3, 4, 5, 6, 8].iter().for_each(|number| golden.extend(n(*number)));
        golden.extend([2, 0, 0, 0, b'a', b'b']);
        [7, 9].iter().for_each(|number| golden.extend(n(*number)));
        golden.extend([255; 4]);
        assert_eq!(encode_session(&sample()), golden);
        assert_eq!(decode_session(&golden), Ok(sample()));
    }

    #[test]
    fn version_2_adds_the_end_of_the_doubt() {
        let first = encode_session(&sample());
        let mut client = sample();
        client.doubtful_until_ms = 9;
        let golden = [&[2], &first[1..41], &[9, 0, 0, 0, 0, 0, 0, 0], &first[41..]].concat();
        assert_eq!(encode_session(&client), golden);
        assert_eq!(decode_session(&golden), Ok(client));
    }

    #[test]
    fn version_3_adds_the_end_of_the_pin() {
        let first = encode_session(&sample());
        let mut client = sample();
        client.pinned_until_ms = Some(9);
        let golden = [&[3], &first[1..41], &[0; 8], &[9, 0, 0, 0, 0, 0, 0, 0], &first[41..]].concat();
        assert_eq!(encode_session(&client), golden);
        assert_eq!(decode_session(&golden), Ok(client));
    }

    #[test]
    fn version_4_is_a_session_that_needs_no_marker() {
        let first = encode_session(&sample());
        let mut client = sample();
        client.needs_marker = false;
        let golden = [&[4], &first[1..41], &[0; 8], &first[41..]].concat();
        assert_eq!(encode(Entry::Session(&client)), golden);
        assert_eq!(decode(&golden), Ok(Entry::Session(client)));
    }

    #[test]
    fn version_5_is_a_marker() {
        let marker = Marker { evicted_below: 8, used_ms: 5 };
        let golden = [5, 8, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(sample().marker(), Some(marker));
        assert_eq!(encode(Entry::Marker(marker)), golden);
        assert_eq!(decode(&golden), Ok(Entry::Marker(marker)));
        assert_eq!(decode(&golden[..16]), Err("it is too short"));
        assert_eq!(decode(&[&golden[..], &[0]].concat()), Err("it is too long"));
    }

    #[test]
    fn damaged_records_are_refused_with_a_reason() {
        let good = encode_session(&sample());
        // A record that is cut between two answers reads as a shorter session; the engine's checksums detect that.
        let whole = [41, 41 + 22];
        for cut in (0..good.len()).filter(|cut| !whole.contains(cut)) {
            assert_eq!(decode_session(&good[..cut]), Err("it is too short"), "cut at {cut}");
        }
        let newer = [&[6], &good[1..]].concat();
        assert!(decode_session(&newer).unwrap_err().contains("version"));
        let twice = [&good[..], &good[41..]].concat();
        assert!(decode_session(&twice).unwrap_err().contains("sorted"));
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_without_panic(bytes: Vec<u8>) {
            if let Ok(client) = decode_session(&[&[1], &bytes[..]].concat()) {
                prop_assert_eq!(&encode_session(&client)[1..], &bytes[..]);
            }
        }
    }
}
