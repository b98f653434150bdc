//! What programs compute without a node: limits, placement, and the text formats of the command line.

use dtkv_client::input::{self, Decoder, Lines, TEXT_BYTES_MAX, Unreadable};
use dtkv_client::limits::{
    self, check_key, check_key_or_root, check_lock_key, check_lock_times, check_ttl, check_value,
};
use dtkv_client::placement::{
    GroupPlacement, Layout, NodeLoad, PlacementError, digest, initial_layout, layout_hash, place_groups,
    spread_leaders,
};
use dtkv_client::v1::Code;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{cluster_id, text};
use std::collections::BTreeMap;
use std::io::Cursor;

#[test]
fn limits_never_get_stricter() {
    let sizes: [(usize, usize); 14] = [
        (limits::KEY_BYTES_MAX, 8192),
        (limits::LOCK_KEY_BYTES_MAX, 8192 - 33),
        (limits::VALUE_BYTES_MAX, 1 << 20),
        (limits::BATCH_ITEMS_MAX, 1024),
        (limits::BATCH_BYTES_MAX, 4 << 20),
        (limits::LIST_BYTES_MAX, 1 << 20),
        (limits::FRAME_OPS_MAX, 256),
        (limits::FRAME_BYTES_TARGET, 64 << 10),
        (limits::REQUEST_BYTES_MAX, 5 << 20),
        (limits::ANSWER_BYTES_MAX, 16 << 20),
        (limits::SESSIONS_MAX, 65_536),
        (limits::SESSION_ANSWERS_MAX, 1024),
        (limits::SESSION_BYTES_MAX, 256 << 10),
        (limits::SESSIONS_BYTES_MAX, 64 << 20),
    ];
    let times: [(u64, u64); 2] =
        [(limits::SESSION_IDLE_MS, 3_600_000), (limits::TTL_MS_MAX, 36_500 * 86_400_000)];
    assert!(sizes.iter().all(|(now, released)| now >= released), "{sizes:?}");
    assert!(times.iter().all(|(now, released)| now >= released), "{times:?}");
}

#[test]
fn requests_are_checked_as_nodes_do() {
    let checked: [Result<(), Code>; 8] = [
        check_key(b"app.port"),
        check_key(b"app..port"),
        check_key_or_root(b""),
        check_lock_key(&[b'k'; 8192]),
        check_ttl(0),
        check_lock_times(1_000, 2_000),
        check_value(b""),
        check_value(b"8080"),
    ];
    let key = Err(Code::InvalidKey);
    let long = Err(Code::KeyTooLong);
    let ttl = Err(Code::InvalidTtl);
    let value = Err(Code::InvalidValue);
    assert_eq!(checked, [Ok(()), key, Ok(()), long, ttl, ttl, value, Ok(())]);
}

#[test]
fn groups_are_placed() {
    let layout: Layout = initial_layout(&[1, 2, 3], &[1, 2, 3], 3).unwrap();
    let leaders: Vec<u64> = layout.groups.iter().map(|group| group.preferred_leader).collect();
    assert_eq!(leaders.iter().sum::<u64>(), 6);

    let loads =
        BTreeMap::from([(1, NodeLoad { replicas: 3_usize, leaders: 1_usize }), (2, NodeLoad::default())]);
    let mut groups = place_groups(&loads, &[7], 1).unwrap().groups;
    assert_eq!(groups, [GroupPlacement { group_id: 7_u32, members: vec![2_u64], preferred_leader: 2_u64 }]);
    spread_leaders(&loads, &mut groups);
    assert_eq!(groups[0].preferred_leader, 2);
    assert_eq!(layout_hash("cluster", &groups[0], 0), digest(b"cluster/7/2"));
}

#[test]
fn impossible_placements_are_refused() {
    let reason = |error: PlacementError| match error {
        PlacementError::TooFewNodes { replicas, nodes } => replicas - nodes,
        PlacementError::NoReplicas => 0,
        PlacementError::NodeZero => 0,
        PlacementError::DuplicateGroup(group) => group as usize,
    };
    let refused =
        [initial_layout(&[1], &[1], 3), initial_layout(&[1], &[1], 0), initial_layout(&[0], &[1], 1)];
    assert_eq!(refused.map(|layout| reason(layout.unwrap_err())), [2, 0, 0]);
    let error: Box<dyn std::error::Error> = initial_layout(&[1], &[4, 4], 1).unwrap_err().into();
    assert!(error.to_string().contains('4'));
}

#[test]
fn text_is_printed_as_by_the_command_line() {
    let rows = [["a".to_owned(), "1".to_owned()], ["b".to_owned(), "20".to_owned()]];
    assert_eq!(text::table(&["KEY", "N"], &[1], rows), "KEY   N\na     1\nb    20\n");
    assert_eq!(text::pairs(&[("key", "a".to_owned()), ("n", "1".to_owned())]), "key  a\nn    1\n");
    assert_eq!([text::size(1536), text::age(61_000)], ["1.5 KiB", "1 m 01 s"]);
    assert_eq!([text::count(1, "node"), text::count_of(2, "child", "children")], ["1 node", "2 children"]);
    assert_eq!([text::nodes(&[1, 2]), text::nodes(&[])], ["n1 n2", "-"]);
}

#[test]
fn text_is_read_in_either_encoding() {
    let utf16 = "\u{feff}a\r\nb".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    assert_eq!(input::read(utf16.as_slice()).unwrap(), "a\nb\n");
    assert_eq!(
        Lines::new(Cursor::new("a\nb")).collect::<Result<Vec<String>, Unreadable>>().unwrap(),
        ["a", "b"]
    );
    let mut decoder = Decoder::default();
    let mut rest = &b"a\nb"[..];
    assert_eq!(decoder.read_line(&mut rest).unwrap().as_deref(), Some("a"));
    assert_eq!(rest, b"b");

    let why = |unreadable: Unreadable| match unreadable {
        Unreadable::Io(error) => error.kind().to_string(),
        Unreadable::Malformed { line, encoding } => format!("line {line} in {encoding}"),
        Unreadable::TooLong => format!("more than {TEXT_BYTES_MAX} bytes"),
        other => other.to_string(),
    };
    assert_eq!(why(input::read(&b"a\n\xff"[..]).unwrap_err()), "line 2 in UTF-8");
    assert!(why(input::read(&b"\xff\xfe\0\0"[..]).unwrap_err()).contains("UTF-32"));
    let missing = input::read_file("/nothing/here".as_ref()).unwrap_err();
    assert!(!missing.to_string().is_empty() && why(missing) == "entity not found");
    assert!(why(std::io::Error::from(std::io::ErrorKind::NotFound).into()) == "entity not found");
}

#[test]
fn clusters_are_named_in_metadata() {
    assert_eq!(cluster_id::METADATA, "dtkv-cluster-id");
    assert_eq!(cluster_id::to_metadata("cluster").map(|id| id.to_str().map(str::len).ok()), Some(Some(7)));
    assert_eq!(cluster_id::mismatch("a", "b").reason(), Reason::ClusterMismatch);
}
