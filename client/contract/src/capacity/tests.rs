use super::*;
use proptest::prelude::*;

const MIB: u64 = 1 << 20;

fn in_mib(headroom: Headroom) -> (Option<u64>, Option<u64>) {
    (headroom.memory_bytes.map(|bytes| bytes / MIB), headroom.disk_bytes.map(|bytes| bytes / MIB))
}

/// A disk of 1 GiB with 400 MiB of data.
fn disk(table_mib: u64, wal_mib: u64) -> DiskUsage {
    DiskUsage {
        total: 1_024 * MIB,
        free: (1_024 - table_mib - wal_mib) * MIB,
        data_bytes: 400 * MIB,
        table_bytes: table_mib * MIB,
        write_buffer_bytes: 16 * MIB,
        ..DiskUsage::default()
    }
}

#[test]
fn an_empty_node_takes_about_what_an_equal_one_holds() {
    // Real nodes with these limits were full at 27, 63, 161, 405 and 820 MiB, ...
    let memory = [64, 128, 256, 512, 1_024].map(|limit| estimate_memory(limit * MIB, 0, 0) / MIB);
    assert_eq!(memory, [22, 56, 161, 406, 825]);
    // ... and such disks at 47, 252 and 954 MiB.
    let disks = [64, 300, 1_024].map(|total| estimate_disk(total * MIB, total * MIB, 0) / MIB);
    assert_eq!(disks, [46, 224, 854]);
    assert_eq!(in_mib(of_empty_node(256 * MIB, 300 * MIB)), (Some(161), Some(224)));
    assert_eq!(in_mib(of_empty_node(MIB, MIB)), (Some(0), Some(0)));
    assert_eq!(of_empty_node(0, 0), Headroom::default());
}

#[test]
fn the_pages_of_removed_keys_take_writes_but_no_replica() {
    assert_eq!(memory_for_growth(256 * MIB, 186 * MIB, 120 * MIB), 30 * MIB);
    assert_eq!(estimate_memory(256 * MIB, 186 * MIB, 41 * MIB), 0);
    assert_eq!(estimate_memory(256 * MIB, 150 * MIB, 41 * MIB), 34 * MIB);
}

#[test]
fn logs_and_routine_garbage_do_not_move_the_headroom_of_a_disk() {
    for (table_mib, wal_mib) in [(380, 0), (400, 0), (450, 48), (680, 32)] {
        assert_eq!(disk_headroom(disk(table_mib, wal_mib)), 454 * MIB, "{table_mib} {wal_mib}");
    }
    let after_large_removal = DiskUsage { data_bytes: 0, ..disk(800, 0) };
    assert_eq!(disk_headroom(after_large_removal), 518 * MIB);
}

#[test]
fn the_reserve_and_other_programs_lower_the_headroom_of_a_disk() {
    let with_reserve = |bytes| disk_headroom(DiskUsage { configured_reserve: Some(bytes), ..disk(400, 0) });
    assert_eq!([0, 400 * MIB, u64::MAX].map(with_reserve), [490 * MIB, 94 * MIB, 0]);
    assert_eq!(disk_headroom(DiskUsage { rewrite_bytes: 80 * MIB, ..disk(400, 0) }), 364 * MIB);
    assert_eq!(estimate_disk(100 << 30, 1_024 * MIB, 0), 448 * MIB);
}

#[test]
fn an_older_node_gets_an_estimate_from_its_other_figures() {
    let older = IdentityResponse {
        memory_limit_bytes: 256 * MIB,
        memory_bytes: 84 * MIB,
        disk_free_bytes: 250 * MIB,
        disk_reserve_bytes: 32 * MIB,
        ..IdentityResponse::default()
    };
    let estimate = |node: IdentityResponse| in_mib(of_node(&node, 50 * MIB));
    assert_eq!(estimate(older.clone()), (Some(100), Some(174)));
    assert_eq!(estimate(IdentityResponse { memory_bytes: 0, ..older.clone() }).0, Some(111));
    assert_eq!(estimate(IdentityResponse { disk_reserve_bytes: 200 * MIB, ..older.clone() }).1, Some(25));
    assert_eq!(estimate(IdentityResponse { memory_low: true, ..older.clone() }), (Some(0), Some(174)));
    assert_eq!(estimate(IdentityResponse { disk_low: true, disk_free_bytes: 0, ..older.clone() }).1, Some(0));
    assert_eq!(estimate(IdentityResponse::default()), (None, None));

    let headroom = Some(Headroom { memory_bytes: Some(7 * MIB), disk_bytes: None });
    assert_eq!(estimate(IdentityResponse { headroom, ..older }), (Some(7), None));
}

/// Sizes of every order of magnitude.
fn size() -> impl Strategy<Value = u64> {
    (any::<u64>(), 0..48_u32).prop_map(|(bytes, shift)| bytes >> shift)
}

proptest! {
    #[test]
    fn a_node_loads_its_estimate_and_then_still_accepts_growth(limit in size(), used in size(), data in size()) {
        for (used, data) in [(0, 0), (used, data)] {
            let headroom = estimate_memory(limit, used, data);
            let before = used.max(data);
            prop_assert!(headroom <= memory_for_loading(limit, before, 0));
            if headroom > 0 {
                prop_assert!(memory_for_growth(limit, before + headroom, 0) >= hysteresis(memory_reserve(limit)));
            }
        }
    }

    #[test]
    fn a_disk_stores_its_estimate_above_the_reserve(total in size(), free in size(), data in size()) {
        for (free, data) in [(total, 0), (free.min(total), data)] {
            let headroom = estimate_disk(total, free, data);
            if headroom > 0 {
                prop_assert!(free - headroom >= with_hysteresis(disk_reserve(total, 0)));
            }
        }
    }
}
