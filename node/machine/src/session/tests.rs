mod markers;

use super::*;
use dtkv_checker::planted::assert_found;
use dtkv_contract::packed::Op;
use dtkv_node_base::planted::Mistake;
use proptest::prelude::*;
use std::collections::BTreeMap;

const ME: ClientId = [1; 16];
const OTHER: ClientId = [2; 16];

/// Small enough for every limit to be reached.
const BOUNDS: Bounds = Bounds { clients: 3, answers: 4, client_bytes: 400, bytes: 1350, idle_ms: 1000 };

/// The last format in which an eviction leaves no marker.
const FORMAT_WITHOUT_MARKERS: u32 = FORMAT_MARKERS - 1;

fn without_markers(bounds: Bounds) -> Sessions {
    let mut sessions = Sessions::new(bounds);
    sessions.set_format(FORMAT_WITHOUT_MARKERS);
    sessions
}

fn at(index: u64) -> Moment {
    Moment { index, clock_ms: index }
}

fn scope(client_id: ClientId, sequence: u64) -> Scope {
    Scope { client_id, sequence, acknowledged_below: 0, operations: 1, is_retry: false }
}

fn retry(scope: Scope) -> Scope {
    Scope { is_retry: true, ..scope }
}

/// A verdict without its reference to the table.
#[derive(Debug, PartialEq)]
enum EntryResult {
    Applied,
    First(u64, Vec<u8>),
    Expired,
}

fn run(sessions: &mut Sessions, at: Moment, scope: Scope, results: &[u8]) -> EntryResult {
    run_op(sessions, at, scope, Kind::Put, results)
}

fn run_op(sessions: &mut Sessions, at: Moment, scope: Scope, kind: Kind, results: &[u8]) -> EntryResult {
    match sessions.begin(at, &scope) {
        Verdict::Repeated(index, results) => EntryResult::First(index, results.to_vec()),
        Verdict::Expired => EntryResult::Expired,
        Verdict::Fresh => {
            let mut ops = Vec::new();
            Op::new(kind, b"key", b"").pack(&mut ops);
            sessions.record(at, &scope, &ops, results);
            EntryResult::Applied
        }
    }
}

#[test]
fn a_frame_that_comes_again_gets_its_first_answer() {
    let mut sessions = Sessions::new(Bounds::default());
    assert_eq!(run(&mut sessions, at(5), scope(ME, 1), b"one"), EntryResult::Applied);
    assert_eq!(run(&mut sessions, at(6), scope(ME, 2), b"two"), EntryResult::Applied);
    for again in [scope(ME, 1), retry(scope(ME, 1))] {
        assert_eq!(run(&mut sessions, at(9), again, b"new"), EntryResult::First(5, b"one".to_vec()));
    }
    assert_eq!(run(&mut sessions, at(10), retry(scope(OTHER, 1)), b"x"), EntryResult::Applied);
}

#[test]
fn large_answers_count_for_each_checkpoint_that_writes_them() {
    let mut sessions = Sessions::new(Bounds::default());
    let answers = |sessions: &Sessions| sessions.large_changed_bytes() / 100_000;
    for (index, client) in [(1, ME), (2, OTHER)] {
        run(&mut sessions, at(index), scope(client, 1), &vec![1; 100_000]);
    }
    assert_eq!(answers(&sessions), 2);
    sessions.freeze_dirty();
    assert_eq!(answers(&sessions), 0);
    run(&mut sessions, at(3), scope(ME, 2), b"small");
    assert_eq!(answers(&sessions), 1);
    run(&mut sessions, at(4), Scope { acknowledged_below: 3, ..scope(ME, 3) }, b"small");
    assert_eq!(answers(&sessions), 0);
}

#[test]
fn frames_may_come_in_any_order() {
    let mut sessions = Sessions::new(Bounds::default());
    let arrivals = [(11, 3), (12, 1), (13, 4), (14, 2)];
    for (index, sequence) in arrivals {
        let results = [sequence as u8];
        assert_eq!(run(&mut sessions, at(index), scope(ME, sequence), &results), EntryResult::Applied);
    }
    for (index, sequence) in arrivals {
        let first = EntryResult::First(index, vec![sequence as u8]);
        assert_eq!(run(&mut sessions, at(20), retry(scope(ME, sequence)), b""), first);
    }
}

#[test]
fn what_was_acknowledged_is_forgotten_and_refused() {
    let mut sessions = Sessions::new(Bounds::default());
    for sequence in 1..=3 {
        run(&mut sessions, at(sequence), scope(ME, sequence), &[7; 100]);
    }
    let before = sessions.bytes();
    let acknowledging = Scope { acknowledged_below: 3, ..scope(ME, 4) };
    assert_eq!(run(&mut sessions, at(4), acknowledging, b""), EntryResult::Applied);
    assert!(sessions.bytes() < before - 200);
    assert_eq!(run(&mut sessions, at(5), retry(scope(ME, 2)), b""), EntryResult::Expired);
    assert_eq!(run(&mut sessions, at(6), retry(scope(ME, 3)), b""), EntryResult::First(3, vec![7; 100]));
}

#[test]
fn an_answer_that_had_to_make_room_is_refused_whoever_asks() {
    let mut sessions = Sessions::new(BOUNDS);
    for sequence in 1..=5 {
        run(&mut sessions, at(sequence), scope(ME, sequence), b"r");
    }
    assert_eq!(run(&mut sessions, at(6), scope(ME, 1), b""), EntryResult::Expired);
    assert_eq!(run(&mut sessions, at(6), retry(scope(ME, 1)), b""), EntryResult::Expired);
    assert_eq!(run(&mut sessions, at(6), retry(scope(ME, 2)), b""), EntryResult::First(2, b"r".to_vec()));
    assert_eq!(run(&mut sessions, at(7), scope(ME, 6), &[1; 300]), EntryResult::Applied);
    assert_eq!(run(&mut sessions, at(8), retry(scope(ME, 4)), b""), EntryResult::Expired, "bytes count too");
}

#[test]
fn results_too_large_to_keep_cost_only_their_own_answer() {
    let mut sessions = Sessions::new(BOUNDS);
    run(&mut sessions, at(1), scope(ME, 1), b"small");
    assert_eq!(run(&mut sessions, at(2), scope(ME, 2), &[1; 500]), EntryResult::Applied);
    assert_eq!(run(&mut sessions, at(3), retry(scope(ME, 2)), b""), EntryResult::Expired);
    assert_eq!(run(&mut sessions, at(3), retry(scope(ME, 1)), b""), EntryResult::First(1, b"small".to_vec()));
}

#[test]
fn without_markers_the_retries_of_all_unknown_clients_are_refused_after_an_eviction() {
    let mut sessions = without_markers(BOUNDS);
    for (index, client) in [(1, 1), (2, 2), (3, 3), (4, 1), (5, 4)] {
        run(&mut sessions, at(index), scope([client; 16], index), b"r");
    }
    assert_eq!(sessions.len(), 3);
    assert_eq!(run(&mut sessions, at(6), retry(scope(OTHER, 2)), b""), EntryResult::Expired);
    assert_eq!(run(&mut sessions, at(7), retry(scope([9; 16], 1)), b""), EntryResult::Expired, "who knows");
    assert_eq!(run(&mut sessions, at(8), scope(OTHER, 7), b""), EntryResult::Applied, "a new frame is none");
    assert_eq!(run(&mut sessions, at(9), retry(scope(OTHER, 2)), b""), EntryResult::Expired, "still");
    assert_eq!(
        run(&mut sessions, at(10), scope(OTHER, 6), b""),
        EntryResult::Applied,
        "overtaken, sent once"
    );
    // After this long, no retry can arrive any more.
    assert_eq!(run(&mut sessions, at(1007), retry(scope([9; 16], 1)), b""), EntryResult::Applied);
}

#[test]
fn all_clients_together_are_bounded_in_bytes() {
    let mut sessions = Sessions::new(Bounds { clients: 100, ..BOUNDS });
    for client in 1..=50 {
        run(&mut sessions, at(client.into()), scope([client; 16], 1), &[1; 100]);
        assert!(sessions.bytes() <= 1350);
    }
    assert_eq!(sessions.len(), 5);
}

#[test]
fn large_answers_make_room_before_any_session_does() {
    // Answers that were stored before format 4 dropped sessions, and their entries still do.
    for (format, small, large) in [
        (FORMAT_VERSION, EntryResult::First(1, b"small".to_vec()), EntryResult::Expired),
        (0, EntryResult::Applied, EntryResult::Applied),
    ] {
        let mut sessions = Sessions::new(Bounds::default());
        sessions.set_format(format);
        let key = |number: u64| scope(u128::from(number).to_le_bytes(), 1);
        let results = vec![1; 250_000];
        run(&mut sessions, at(1), key(1), b"small");
        (2..=300).for_each(|number| drop(run(&mut sessions, at(number), key(number), &results)));
        assert!(sessions.bytes() <= limits::SESSIONS_BYTES_MAX as u64);
        assert_eq!(run(&mut sessions, at(301), key(1), b""), small);
        assert_eq!(run(&mut sessions, at(302), key(2), b""), large);
        assert_eq!(run(&mut sessions, at(303), key(300), b""), EntryResult::First(300, results));
    }
}

#[test]
fn a_session_that_begins_again_refuses_retries_above_its_first_sequence_for_a_while() {
    for (format, expected) in [(FORMAT_WITHOUT_MARKERS, EntryResult::Expired), (0, EntryResult::Applied)] {
        let mut sessions = Sessions::new(Bounds::default());
        sessions.set_format(format);
        run(&mut sessions, at(1), scope(ME, 2), b"r");
        for number in 0..limits::SESSIONS_MAX as u128 {
            run(&mut sessions, at(2), scope(number.to_le_bytes(), 1), b"r");
        }
        assert_eq!(run(&mut sessions, at(3), scope(ME, 1), b"r"), EntryResult::Applied);
        assert_eq!(run(&mut sessions, at(4), retry(scope(ME, 2)), b"r"), expected);
        assert_eq!(run(&mut sessions, at(5), retry(scope(ME, 1)), b""), EntryResult::First(3, b"r".to_vec()));
        // No frame of the earlier session is repeated this late, although other sessions were dropped since.
        let late = at(1 + limits::SESSION_IDLE_MS);
        assert_eq!(run(&mut sessions, late, retry(scope(ME, 3)), b"r"), EntryResult::Applied);
    }
}

#[test]
fn a_first_attempt_that_its_retry_has_overtaken_is_recognized_however_many_clients_came_between() {
    // Entries of format 4 keep their results.
    for (format, expected) in
        [(FORMAT_WITHOUT_MARKERS, EntryResult::First(1, b"r".to_vec())), (4, EntryResult::Applied)]
    {
        let mut sessions = Sessions::new(BOUNDS);
        sessions.set_format(format);
        assert_eq!(run(&mut sessions, at(1), retry(scope(ME, 1)), b"r"), EntryResult::Applied);
        (2..20).for_each(|other| drop(run(&mut sessions, at(other.into()), scope([other; 16], 1), b"")));
        assert_eq!(run(&mut sessions, at(20), scope(ME, 1), b"again"), expected);
        assert_eq!(sessions.len(), BOUNDS.clients + usize::from(format > 4));
    }
}

#[test]
fn a_retry_is_refused_until_its_session_can_be_pinned() {
    let mut sessions = without_markers(BOUNDS);
    let third = [3; 16];
    run(&mut sessions, at(1), retry(scope(ME, 1)), b"");
    run(&mut sessions, at(2), retry(scope(OTHER, 1)), b"");
    assert_eq!(run(&mut sessions, at(3), retry(scope(third, 1)), b""), EntryResult::Expired);
    assert_eq!(run(&mut sessions, at(4), scope(third, 2), b"r"), EntryResult::Applied);
    assert_eq!(run(&mut sessions, at(5), retry(scope(third, 2)), b""), EntryResult::First(4, b"r".to_vec()));
    assert_eq!(run(&mut sessions, at(6), retry(scope(third, 3)), b""), EntryResult::Expired);
    assert_eq!(run(&mut sessions, at(900), retry(scope(ME, 2)), b""), EntryResult::Applied);
    for (index, sequence) in [(901, 2), (1002, 3)] {
        run(&mut sessions, at(index), scope(OTHER, sequence), b"");
    }
    assert_eq!(run(&mut sessions, at(1003), retry(scope(third, 3)), b""), EntryResult::Applied);
}

#[test]
fn idle_clients_are_forgotten_without_casting_doubt_on_others() {
    let mut sessions = Sessions::new(BOUNDS);
    run(&mut sessions, at(1), scope(ME, 1), b"r");
    run(&mut sessions, at(500), scope(OTHER, 1), b"r");
    run(&mut sessions, at(1000), scope([3; 16], 1), b"r");
    assert_eq!(sessions.len(), 3);
    assert_eq!(run(&mut sessions, at(1001), retry(scope([4; 16], 1)), b"r"), EntryResult::Applied);
    assert_eq!(sessions.len(), 3);
    assert_eq!(
        run(&mut sessions, at(1002), retry(scope(OTHER, 1)), b""),
        EntryResult::First(500, b"r".to_vec())
    );
}

/// The rules of [`FORMAT_WITHOUT_MARKERS`] in their simplest form.
#[derive(Default)]
struct Model {
    clients: BTreeMap<ClientId, ModelClient>,
    suspect_until: u64,
}

#[derive(Default)]
struct ModelClient {
    answers: BTreeMap<u64, (u64, Vec<u8>)>,
    acknowledged: u64,
    lost: u64,
    began: u64,
    doubtful_until: u64,
    pinned_until: u64,
    used: u64,
}

impl ModelClient {
    fn lose_lowest(&mut self) {
        let (sequence, _) = self.answers.pop_first().unwrap();
        self.lost = self.lost.max(sequence + 1);
    }

    fn bytes(&self) -> usize {
        let kept = |(_, results): &(u64, Vec<u8>)| if results.len() + 48 > 400 { 0 } else { results.len() };
        self.answers.values().map(|answer| 48 + kept(answer)).sum()
    }
}

impl Model {
    fn run(&mut self, now: u64, scope: Scope, results: &[u8]) -> EntryResult {
        self.clients.retain(|_, client| client.used + BOUNDS.idle_ms > now);
        let suspect = now < self.suspect_until;
        let is_full = self.clients.values().filter(|client| client.pinned_until > 0).count() == 2;
        if !self.clients.contains_key(&scope.client_id) && scope.is_retry && (suspect || is_full) {
            return EntryResult::Expired;
        }
        let (began, doubtful_until) = if suspect { (scope.sequence, self.suspect_until) } else { (0, 0) };
        let client = self.clients.entry(scope.client_id);
        let client =
            client.or_insert_with(|| ModelClient { began, doubtful_until, ..ModelClient::default() });
        client.used = now;
        let frees_pin = (1..=now).contains(&client.pinned_until);
        if frees_pin {
            client.pinned_until = 0;
        }
        client.acknowledged = client.acknowledged.max(scope.acknowledged_below);
        client.answers = client.answers.split_off(&client.acknowledged);
        if scope.sequence < client.acknowledged {
            return EntryResult::Expired;
        }
        match client.answers.get(&scope.sequence) {
            Some((_, results)) if results.len() + 48 > 400 => return EntryResult::Expired,
            Some((index, results)) => return EntryResult::First(*index, results.clone()),
            None => {}
        }
        let is_doubtful = scope.sequence < client.began || now < client.doubtful_until;
        let lacks_pin = is_full && !frees_pin && client.pinned_until == 0;
        if scope.sequence < client.lost || (scope.is_retry && (is_doubtful || lacks_pin)) {
            return EntryResult::Expired;
        }
        if scope.is_retry {
            client.pinned_until = now + BOUNDS.idle_ms;
        }
        client.answers.insert(scope.sequence, (now, results.to_vec()));
        while client.answers.len() > BOUNDS.answers || client.bytes() > BOUNDS.client_bytes {
            client.lose_lowest();
        }
        self.evict_over_limit();
        EntryResult::Applied
    }

    fn evict_over_limit(&mut self) {
        let bytes = |model: &Model| model.clients.values().map(|c| c.bytes() + 256).sum::<usize>();
        let is_large = |client: &ModelClient| client.bytes() + 256 > BOUNDS.bytes / BOUNDS.clients;
        while bytes(self) > BOUNDS.bytes
            && let Some(client) = self.clients.values_mut().filter(|c| is_large(c)).min_by_key(|c| c.used)
        {
            while is_large(client) {
                client.lose_lowest();
            }
        }
        let unpinned = |model: &Model| model.clients.values().filter(|it| it.pinned_until == 0).count();
        while unpinned(self) > BOUNDS.clients || bytes(self) > BOUNDS.bytes {
            let unpinned = self.clients.iter().filter(|(_, client)| client.pinned_until == 0);
            let (used, id) = unpinned.map(|(id, client)| (client.used, *id)).min().unwrap();
            self.clients.remove(&id);
            self.suspect_until = self.suspect_until.max(used + BOUNDS.idle_ms);
        }
    }
}

fn step() -> impl Strategy<Value = (Scope, u64, usize)> {
    let scope =
        (0u8..6, 1u64..12, 0u64..12, any::<bool>()).prop_map(|(client, sequence, below, is_retry)| {
            let acknowledged_below = if below % 3 == 0 { below.min(sequence) } else { 0 };
            Scope { client_id: [client; 16], sequence, acknowledged_below, operations: 1, is_retry }
        });
    let time = prop_oneof![8 => 0u64..3, 1 => 100u64..1500];
    let results = prop_oneof![6 => 0usize..20, 2 => 100usize..300, 1 => 340usize..500];
    (scope, time, results)
}

/// The records that the engine would store.
#[derive(Default)]
struct Disk {
    records: BTreeMap<ClientId, Vec<u8>>,
    suspect_until_ms: u64,
}

impl Disk {
    fn write(&mut self, changed: Changed, suspect_until_ms: u64) {
        self.records.extend(changed.changed);
        changed.removed.iter().for_each(|id| drop(self.records.remove(id)));
        self.suspect_until_ms = suspect_until_ms;
    }

    fn restore(&self) -> Sessions {
        let mut sessions = Sessions::new(BOUNDS);
        self.records.iter().for_each(|(id, record)| sessions.load(*id, record).unwrap());
        sessions.set_suspect_until_ms(self.suspect_until_ms);
        sessions
    }
}

fn image(sessions: &Sessions) -> BTreeMap<ClientId, Vec<u8>> {
    sessions.records().collect()
}

/// Checks that both make the same decisions for the same scopes, and that the limits hold.
fn compare(steps: Vec<(Scope, u64, usize)>) -> Result<(), TestCaseError> {
    let mut sessions = without_markers(BOUNDS);
    let mut model = Model::default();
    let mut now = 0;
    let mut applied = BTreeMap::new();
    for (index, (scope, pause, size)) in steps.into_iter().enumerate() {
        now += pause + 1;
        let results = vec![index as u8; size];
        let outcome = run(&mut sessions, Moment { index: now, clock_ms: now }, scope, &results);
        if outcome == EntryResult::Applied
            && let Some((at, was_retry)) =
                applied.insert((scope.client_id, scope.sequence), (now, scope.is_retry))
        {
            let are_first_attempts = !was_retry && !scope.is_retry;
            prop_assert!(are_first_attempts || now >= at + BOUNDS.idle_ms, "applied twice: {:?}", scope);
        }
        prop_assert_eq!(outcome, model.run(now, scope, &results), "{:?}", scope);
        prop_assert_eq!(sessions.len(), model.clients.len());
        let bytes: usize = model.clients.values().map(|client| client.bytes() + 256).sum();
        prop_assert_eq!(sessions.bytes(), bytes as u64);
    }
    Ok(())
}

fn model_finds(mistake: Mistake) {
    assert_found(|| mistake.plant(), &prop::collection::vec(step(), 1..120), compare);
}

#[test]
fn a_write_that_is_applied_again_is_found() {
    model_finds(Mistake::SessionIgnored);
}

#[test]
fn a_write_that_is_applied_on_suspicion_is_found() {
    model_finds(Mistake::DoubtfulWriteApplied);
}

#[test]
fn a_retry_that_an_earlier_session_may_have_applied_is_found() {
    model_finds(Mistake::DoubtEndsEarly);
}

#[test]
fn a_session_that_is_dropped_before_a_first_attempt_arrives_is_found() {
    model_finds(Mistake::SessionNotPinned);
}

#[test]
fn a_session_that_is_dropped_for_large_answers_is_found() {
    model_finds(Mistake::SessionDroppedForBytes);
}

proptest! {
    #[test]
    fn the_table_does_what_the_model_does(steps in prop::collection::vec(step(), 1..120)) {
        compare(steps)?;
    }

    /// The set is frozen repeatedly and drained in pieces between scopes, sometimes not completely. A table
    /// that is restored from any frozen set behaves like the original.
    #[test]
    fn what_is_handed_out_restores_the_table_as_it_was_when_fixed(
        steps in prop::collection::vec((step(), 0u8..8), 1..120),
        markers_from in 0u64..2000,
    ) {
        let (mut sessions, mut disk, mut now) = (Sessions::new(BOUNDS), Disk::default(), 0);
        let mut pending: Option<(Changed, BTreeMap<ClientId, Vec<u8>>, u64)> = None;
        for ((scope, pause, size), action) in steps {
            now += pause + 1;
            let (at, results) = (Moment { index: now, clock_ms: now }, vec![now as u8; size]);
            sessions.set_format(if now < markers_from { FORMAT_WITHOUT_MARKERS } else { FORMAT_VERSION });
            run_op(&mut sessions, at, scope, if size % 2 == 0 { Kind::Put } else { Kind::KeepAlive }, &results);
            match (action, pending.take()) {
                (0, None) => {
                    sessions.freeze_dirty();
                    pending = Some((Changed::default(), image(&sessions), sessions.suspect_until_ms()));
                }
                (1, Some((changed, ..))) => {
                    // The set was not drained completely. The drained part reaches the disk, and the rest follows
                    // later.
                    disk.write(changed, disk.suspect_until_ms);
                    sessions.freeze_dirty();
                    pending = Some((Changed::default(), image(&sessions), sessions.suspect_until_ms()));
                }
                (_, Some((mut changed, expected, suspect))) => {
                    if sessions.drain_frozen(1, &mut changed) {
                        disk.write(changed, suspect);
                        prop_assert_eq!(&image(&disk.restore()), &expected);
                        prop_assert_eq!(disk.restore().tally(), sessions.tally());
                    } else {
                        pending = Some((changed, expected, suspect));
                    }
                }
                (_, None) => {}
            }
        }
        disk.write(pending.map(|(changed, ..)| changed).unwrap_or_default(), disk.suspect_until_ms);
        sessions.freeze_dirty();
        let mut changed = Changed::default();
        prop_assert!(sessions.drain_frozen(usize::MAX, &mut changed));
        disk.write(changed, sessions.suspect_until_ms());
        let mut again = disk.restore();
        prop_assert_eq!(image(&again), image(&sessions));
        prop_assert_eq!((again.len(), again.bytes()), (sessions.len(), sessions.bytes()));
        prop_assert_eq!((again.marker_bytes(), again.tally()), (sessions.marker_bytes(), sessions.tally()));
        sessions.set_format(FORMAT_VERSION);
        for client in 0..6 {
            let scope = retry(scope([client; 16], 3));
            let at = Moment { index: now + 1, clock_ms: now + 1 };
            prop_assert_eq!(run(&mut again, at, scope, b"x"), run(&mut sessions, at, scope, b"x"));
        }
    }
}
