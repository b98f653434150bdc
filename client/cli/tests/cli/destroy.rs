//! The guards of `dtkv group destroy` for a shard or the catalog.

use super::{CLUSTER_ID, User};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{GroupStatus, Integrity, Keyspace, ListKeyspacesResponse};
use dtkv_fake_node::{FakeNode, failure};

/// The only shard of the first keyspace.
const SHARD: u32 = CATALOG_GROUP + 1_000;
const REFUSAL: &str = "it has no intact replica, and all other nodes answer";

#[derive(Clone, Copy)]
enum Replica {
    Intact,
    Damaged,
    /// The replica has lost its latest writes.
    Shortened,
    /// The replica has lost its state and its log.
    Emptied,
    /// The node could not open the replica.
    Unopened,
}

use Replica::{Damaged, Emptied, Intact, Shortened, Unopened};

/// A group without a leader, on n1 and n2.
struct Stopped {
    id: u32,
    user: User,
    second: FakeNode,
}

impl Stopped {
    fn new(id: u32, replicas: [Replica; 2]) -> Stopped {
        let user = User::new();
        let group = Stopped { id, second: user.start_node(2), user };
        let entry = Keyspace { name: "carts".into(), number: 1, shards: 1, ..Keyspace::default() };
        let listed = ListKeyspacesResponse { keyspaces: vec![entry], last_number: 1, ..Default::default() };
        for ((node_id, node), replica) in (1..).zip(group.nodes()).zip(replicas) {
            let empty = GroupStatus { group_id: id, node_id, of_keyspaces: true, ..GroupStatus::default() };
            let intact = GroupStatus { voters: vec![1, 2], last_term: 2, ..empty.clone() };
            let status = match replica {
                Intact => intact,
                Damaged => GroupStatus { integrity: Integrity::Damaged.into(), ..intact },
                Shortened => GroupStatus { gone_back: true, ..intact },
                Emptied => GroupStatus { gone_back: true, ..empty },
                Unopened => GroupStatus { failure: "cannot read the log".into(), ..empty },
            };
            group.user.world.bootstrapped.lock().insert((id, node_id));
            let mut settings = node.settings();
            settings.leftovers = vec![status];
            settings.identity.knows_catalog = true;
            settings.catalog = Some(Ok(listed.clone()));
        }
        group
    }

    fn nodes(&self) -> [&FakeNode; 2] {
        [&self.user.fake, &self.second]
    }

    fn command(&self, options: &str) -> String {
        format!("group destroy {} --confirm {CLUSTER_ID} {options}", self.id)
    }

    fn give_up(&self) -> String {
        format!("--give-up {}", self.id)
    }

    fn replicas(&self) -> usize {
        self.user.world.bootstrapped.lock().iter().filter(|(group, _)| *group == self.id).count()
    }

    fn assert_kept(&self, options: &str, refusal: &str) {
        self.user.fails(&self.command(options), 2, refusal);
        assert_eq!(self.replicas(), 2);
    }

    fn assert_destroyed(&self, options: &str) {
        self.user.done(&self.command(options));
        assert_eq!(self.replicas(), 0);
    }
}

#[test]
fn a_node_that_misses_the_survey_keeps_its_intact_replica() {
    for (id, first) in [(SHARD, Emptied), (SHARD, Damaged), (CATALOG_GROUP, Emptied)] {
        let group = Stopped::new(id, [first, Intact]);
        group.second.settings().fails_list_groups = true;
        group.assert_kept(&group.give_up(), REFUSAL);
    }
}

#[test]
fn an_intact_replica_cannot_be_given_up() {
    for id in [SHARD, CATALOG_GROUP] {
        let group = Stopped::new(id, [Damaged, Intact]);
        group.assert_kept(&group.give_up(), REFUSAL);
    }
}

#[test]
fn a_replica_that_serves_cannot_be_given_up() {
    let group = Stopped::new(SHARD, [Damaged, Damaged]);
    group.second.settings().leftovers[0].ready = true;
    group.assert_kept(&group.give_up(), REFUSAL);
}

#[test]
fn remaining_data_is_deleted_only_if_its_group_is_given_up() {
    for (id, second) in [(SHARD, Damaged), (SHARD, Shortened), (SHARD, Unopened), (CATALOG_GROUP, Damaged)] {
        let group = Stopped::new(id, [Emptied, second]);
        let advice = format!("add {}", group.give_up());
        group.assert_kept("", &advice);
        group.assert_kept("--give-up 9,unknown", &advice);
        group.assert_destroyed(&group.give_up());
    }
}

#[test]
fn what_is_left_of_the_catalog_must_be_given_up_although_its_majority_is_lost() {
    let group = Stopped::new(CATALOG_GROUP, [Shortened, Shortened]);
    group.user.world.tombstones.lock().insert(2);
    group.assert_kept("", &format!("add {}", group.give_up()));
}

#[test]
fn a_group_without_any_data_need_not_be_given_up() {
    for id in [SHARD, CATALOG_GROUP] {
        Stopped::new(id, [Emptied, Emptied]).assert_destroyed("");
    }
}

#[test]
fn a_catalog_that_cannot_be_read_does_not_hide_the_advice() {
    for id in [SHARD, CATALOG_GROUP] {
        let group = Stopped::new(id, [Damaged, Damaged]);
        for node in group.nodes() {
            node.settings().catalog = Some(Err(failure(Reason::GroupNotReady)));
        }
        group.assert_kept("", &format!("add {}", group.give_up()));
        group.assert_destroyed(&group.give_up());
    }
}

#[test]
fn giving_up_is_not_advised_while_a_node_may_have_an_intact_replica() {
    let group = Stopped::new(SHARD, [Damaged, Intact]);
    group.second.settings().fails_list_groups = true;
    group.assert_kept("", REFUSAL);
}
