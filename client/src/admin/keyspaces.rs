//! Creates, changes and destroys keyspaces. Each step first records its intent in the catalog, so any later call can
//! finish an interrupted one. A keyspace number is never reused, so a late request cannot touch the shards of another
//! keyspace.

mod bootstrap;
mod calls;
mod catalog;
mod create;
mod give_up;
mod history;
mod rate_limits;
mod repair;
mod replicas;
mod split;

pub use catalog::Catalog;
pub use create::NewKeyspace;
pub use give_up::ReplacedShard;
pub use rate_limits::RateLimitChange;

use super::{Admin, GiveUp, NodeInfo};
use crate::error::Error;
use crate::keyspace::SHARDS_MAX;
use crate::keyspace::{CATALOG_GROUP, check_name, numbers_of};
use crate::retry::{self, Next};
use crate::v1::failure::Reason;
use crate::v1::keyspace::State;
use crate::v1::{IdentityResponse, Keyspace, ListKeyspacesResponse};
use dtkv_health::{GroupInfo, is_outdated_shard, shards_of, unlisted};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

impl Admin {
    /// Returns the keyspaces in which the caller has any right. With `fresh` they come from the catalog, and otherwise from
    /// the copies of the nodes, which need no quorum and may be a second old.
    ///
    /// # Errors
    /// `GroupNotReady` if the catalog is needed and cannot be read.
    pub async fn keyspaces(&self, fresh: bool) -> Result<ListKeyspacesResponse, Error> {
        let nodes = self.nodes().await?.into_iter().filter(|node| !node.tombstone);
        let nodes: Vec<_> = nodes.flat_map(|node| node.identity).collect();
        Ok(self.keyspaces_at(&nodes, fresh).await?.1)
    }

    /// Lists the keyspaces through these nodes. Also returns the id of the node that has answered, or 0 if none knows
    /// of a catalog. Nodes up to 0.25.0 list no rate limits and no replica counts, so those come from a newer node if
    /// any answers.
    pub(super) async fn keyspaces_at(
        &self,
        nodes: &[IdentityResponse],
        fresh: bool,
    ) -> Result<(u64, ListKeyspacesResponse), Error> {
        let ask =
            |id: u64| async move { self.node(id).list_keyspaces(fresh).await.map(|listed| (id, listed)) };
        let mut answers: FuturesUnordered<_> =
            nodes.iter().filter(|node| node.knows_catalog).map(|node| ask(node.node_id)).collect();
        let upgraded = nodes.iter().filter(|node| node.knows_catalog && enforces_rate_limits(node));
        let upgraded: BTreeSet<u64> = upgraded.map(|node| node.node_id).collect();
        let mut copies = Vec::new();
        let mut otherwise = Ok(Default::default());
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(current) if fresh && (upgraded.is_empty() || upgraded.contains(&current.0)) => {
                    return Ok(current);
                }
                Ok(copy) => copies.push(copy),
                Err(error) => otherwise = Err(error),
            }
        }
        newest_copy(copies, &upgraded).map_or(otherwise, Ok)
    }

    /// Sets the quota of a keyspace; 0 removes it. A quota below its usage deletes no key. A history takes at most a
    /// quarter of the quota, so a lower one can erase changes.
    ///
    /// # Errors
    /// `KeyspaceNotFound`, or `Precondition` if an operator manages the cluster.
    pub async fn keyspace_set_quota(&self, name: &str, quota_bytes: u64) -> Result<Keyspace, Error> {
        self.change_keyspace(name, "quota", |_, before| Ok(Keyspace { quota_bytes, ..before.clone() })).await
    }

    async fn change_keyspace(
        &self,
        name: &str,
        setting: &str,
        change: impl Fn(&Catalog, &Keyspace) -> Result<Keyspace, Error>,
    ) -> Result<Keyspace, Error> {
        check_name(name).map_err(Error::invalid)?;
        let mut retries = Retries::new(self, format!("the {setting} of {name} may have changed"));
        loop {
            let attempt = async {
                let catalog = Catalog::open(self).await?;
                let before = retries.living_entry(&catalog, name)?;
                let after = change(&catalog, before)?;
                retries.swap(&catalog, Some(before), Some(&after)).await?;
                catalog.publish().await;
                Ok(after)
            };
            match attempt.await {
                Ok(keyspace) => return Ok(keyspace),
                Err(error) => retries.back_off(error).await?,
            }
        }
    }

    /// Destroys a keyspace with all its data. Returns false if it does not exist.
    ///
    /// # Errors
    /// `Precondition` if an operator manages the cluster, or a node does not answer. In that case the keyspace stops serving,
    /// but its name stays taken: repeat the call when the node is back, or has a tombstone.
    pub async fn keyspace_destroy(&self, name: &str) -> Result<bool, Error> {
        check_name(name).map_err(Error::invalid)?;
        let mut retries = Retries::new(self, format!("keyspace {name} is not completely destroyed"));
        while let Err(error) = self.try_destroy(name, &mut retries).await {
            retries.back_off(error).await?;
        }
        Ok(retries.number.is_some())
    }

    async fn try_destroy(&self, name: &str, retries: &mut Retries) -> Result<(), Error> {
        let catalog = Catalog::survey(self).await?;
        // An interrupted first create may have left the catalog without a quorum.
        let catalog = if catalog.group().is_some() { catalog.ensure_group(false).await? } else { catalog };
        let catalog = catalog.read().await?;
        let Some(before) = retries.entry(&catalog, name) else { return Ok(()) };
        // Two catalogs can have given one number to different keyspaces.
        super::generations::check_generations(shards_of(before, &catalog.groups))?;
        let marked = Keyspace { state: State::Destroying.into(), ..before.clone() };
        retries.swap(&catalog, Some(before), Some(&marked)).await?;
        catalog.publish().await;
        // A split may have created a shard that the entry does not count yet.
        let all = marked.grown_to(SHARDS_MAX);
        catalog.destroy(shards_of(&all, &catalog.groups)).await?;
        // A move or a slow create may have added a replica.
        let catalog = Catalog::open(self).await?;
        if !shards_of(&all, &catalog.groups).is_empty() {
            return Err(not_yet("some of its replicas are left"));
        }
        // A replica that comes back would serve old keys under the rights of the name's next owner.
        catalog.check_all_answer("may have its replicas")?;
        catalog.swap(Some(&marked), None).await?;
        catalog.publish().await;
        catalog.sweep().await;
        Ok(())
    }

    /// Checks that a single shard, or the catalog, may be destroyed.
    ///
    /// A shard may be destroyed if it cannot continue without data loss, exists only on stale disks, or has lost its
    /// name to another keyspace, which happens if a restore creates it after a destroy. Any other shard that the
    /// catalog does not list may belong to a keyspace in use, which a repair brings back.
    ///
    /// The catalog may be destroyed only if it has no intact replica, because it can be revived from any intact one.
    pub(super) async fn check_left_over(&self, group_id: u32) -> Result<(), Error> {
        let (report, hosts) = self.clone().with_shards().groups_and_hosts().await?;
        let groups = report.groups;
        let group = groups.iter().find(|group| group.group_id == group_id);
        let group = group.filter(|group| group_id != CATALOG_GROUP || group.has_no_intact_replica());
        let mut advice = None;
        if let Some(group) = group {
            match self.survival(group, &hosts).await? {
                Survival::MayContinue => {}
                Survival::Lost => return Ok(()),
                Survival::PartlyLost if self.given_up.contains(&GiveUp::Group(group_id)) => return Ok(()),
                Survival::PartlyLost => advice = Some(still_has_data(group)),
            }
        }
        // The catalog decides only about shards, and may be damaged itself. Its error must not hide the advice.
        let Some((number, _)) = numbers_of(group_id) else {
            return Err(advice.unwrap_or_else(belongs_to_keyspaces));
        };
        let listed = self.keyspaces(true).await.map_err(|error| advice.clone().unwrap_or(error))?;
        if group.is_some_and(|group| is_outdated_shard(&listed, group)) {
            return Ok(());
        }
        // An ancestor that this shard blocks serves nothing until the shard is recovered from it.
        let entry = listed.keyspaces.iter().find(|entry| entry.number == number);
        if self.given_up.contains(&GiveUp::Group(group_id))
            && entry.zip(group).is_some_and(|(entry, group)| give_up::blocks_ancestor(&groups, entry, group))
        {
            return Ok(());
        }
        if listed.hidden == 0 && listed.keyspaces.iter().all(|entry| entry.number != number) {
            let shard = group.and_then(GroupInfo::shard);
            // An entry without shards may be an old one that a revival has brought back.
            let mut in_use = listed.keyspaces.iter().filter(|entry| !shards_of(entry, &groups).is_empty());
            let is_reached = number <= listed.last_number;
            if is_reached && shard.is_some_and(|shard| in_use.any(|entry| entry.name == shard.keyspace)) {
                return Ok(());
            }
            return Err(Error::invalid(format!(
                "the catalog lists no keyspace for g{group_id}; if that shard exists, run dtkv keyspace repair, and \
                 then destroy its keyspace"
            )));
        }
        Err(advice.unwrap_or_else(belongs_to_keyspaces))
    }

    /// Determines how much of a group survives. Only `hosts` have reported their replicas; any other node may have a
    /// better one, even if it answers by now.
    async fn survival(&self, group: &GroupInfo, hosts: &BTreeSet<u64>) -> Result<Survival, Error> {
        let is_gone = |node: &NodeInfo| node.tombstone || self.lost.contains(&node.address.node_id);
        let (gone, others): (Vec<_>, Vec<_>) = self.nodes().await?.into_iter().partition(is_gone);
        let has_reported = |node: &NodeInfo| {
            node.identity.as_ref().is_ok_and(|it| hosts.contains(&it.node_id) || it.cluster_id.is_empty())
        };
        if !others.iter().all(has_reported) || group.replicas.iter().any(|replica| replica.ready) {
            return Ok(Survival::MayContinue);
        }
        let lost = gone.iter().filter(|node| group.voters.contains(&node.address.node_id)).count();
        // A replica that cannot be opened reports no voters, but may have all the data.
        if group.voters.is_empty() && group.replicas.iter().any(|replica| !replica.failure.is_empty()) {
            return Ok(Survival::PartlyLost);
        }
        let is_lost_shard = group.group_id != CATALOG_GROUP && 2 * lost >= group.voters.len();
        if is_lost_shard || group.has_lost_all_data() {
            return Ok(Survival::Lost);
        }
        Ok(if group.has_no_intact_replica() { Survival::PartlyLost } else { Survival::MayContinue })
    }
}

fn enforces_rate_limits(node: &IdentityResponse) -> bool {
    node.health.as_ref().is_some_and(|health| health.enforces_rate_limits)
}

/// The newest of the nodes' copies of the catalog, with the rate limits of the newest one from an `upgraded` node, and
/// the latest replica counts of any.
fn newest_copy(
    mut copies: Vec<(u64, ListKeyspacesResponse)>,
    upgraded: &BTreeSet<u64>,
) -> Option<(u64, ListKeyspacesResponse)> {
    copies.sort_by_key(|(id, copy)| (copy.last_number, upgraded.contains(id), *id));
    let (id, mut newest) = copies.pop()?;
    let latest_count = |entry: &Keyspace| {
        let counts = copies.iter().map(|(_, copy)| copy).chain([&newest]);
        counts.filter_map(|copy| copy.replica_count_of(entry.number)).max_by_key(|count| count.revision)
    };
    newest.replica_counts = newest.keyspaces.iter().filter_map(latest_count).collect();
    if !upgraded.contains(&id)
        && let Some((_, older)) = copies.into_iter().rfind(|(other, _)| upgraded.contains(other))
    {
        let is_listed = |number: u32| newest.keyspaces.iter().any(|entry| entry.number == number);
        let limits = older.rate_limits.into_iter().filter(|limits| is_listed(limits.number));
        newest.rate_limits = limits.collect();
    }
    Some((id, newest))
}

/// How much of a shard, or of the catalog, has survived.
enum Survival {
    /// The group serves, has an intact replica, or may have one on a node that has not reported.
    MayContinue,
    /// No replica is intact, but a part of the data is left.
    PartlyLost,
    /// No data is left, or it is a shard that can never have a quorum again: too many voters are gone, or none is known.
    Lost,
}

fn still_has_data(group: &GroupInfo) -> Error {
    Error::invalid(format!(
        "{} still has data, which dtkv group repair or dtkv cluster accept-loss may keep; to delete that too, \
         add --give-up {}",
        group.name(),
        group.group_id
    ))
}

fn belongs_to_keyspaces() -> Error {
    Error::invalid(format!(
        "the group ids from {CATALOG_GROUP} belong to keyspaces; a single shard can only be destroyed once half of its \
         voters are lost for good or it has no intact replica, and all other nodes answer; see dtkv keyspace destroy --help"
    ))
}

/// The retry state of one call. Each attempt starts again from the state that the cluster reports.
struct Retries {
    timeout: Duration,
    /// No attempt begins after this time.
    deadline: Instant,
    attempts: u32,
    /// The keyspace that the call is about, even if another one takes its name.
    number: Option<u32>,
    has_written: bool,
    /// The prefix for the message of an error that follows a write.
    unfinished: String,
}

impl Retries {
    fn new(admin: &Admin, unfinished: String) -> Retries {
        Retries {
            timeout: admin.change_timeout,
            deadline: Instant::now() + admin.change_timeout,
            attempts: 0,
            number: None,
            has_written: false,
            unfinished,
        }
    }

    fn entry<'a>(&mut self, catalog: &'a Catalog, name: &str) -> Option<&'a Keyspace> {
        catalog.entry(name).filter(|entry| *self.number.get_or_insert(entry.number) == entry.number)
    }

    fn living_entry<'a>(&mut self, catalog: &'a Catalog, name: &str) -> Result<&'a Keyspace, Error> {
        self.entry(catalog, name).filter(|it| it.state() != State::Destroying).ok_or_else(|| not_found(name))
    }

    async fn swap(
        &mut self,
        catalog: &Catalog,
        before: Option<&Keyspace>,
        after: Option<&Keyspace>,
    ) -> Result<(), Error> {
        let swapped = catalog.swap(before, after).await;
        self.observe_write(swapped)
    }

    fn observe_write(&mut self, outcome: Result<(), Error>) -> Result<(), Error> {
        self.has_written |= !outcome.as_ref().is_err_and(Error::is_definite);
        outcome
    }

    /// Backs off after a failed attempt, or returns the error if there must be no further one.
    async fn back_off(&mut self, error: Error) -> Result<(), Error> {
        // The timeout applies to each request, so the time of the successful ones does not count against the retries.
        if self.attempts == 0 && error.reason() != Reason::Timeout {
            self.deadline = Instant::now() + self.timeout;
        }
        self.attempts += 1;
        let is_final = error.reason() == Reason::KeyspaceNotFound
            || retry::decide(&error, true, self.attempts) == Next::Fail;
        if !is_final && Instant::now() < self.deadline {
            tokio::time::sleep(retry::delay(self.attempts)).await;
            return Ok(());
        }
        // If the keyspace was destroyed, nothing is left unfinished, so the failure stays definite.
        Err(if self.has_written && error.reason() != Reason::KeyspaceNotFound {
            Error::outcome_unknown(error.reason(), format!("{}: {}", self.unfinished, error.message()))
        } else {
            error
        })
    }
}

/// Refuses a keyspace whose shards may not all exist.
fn check_ready(entry: &Keyspace) -> Result<(), Error> {
    match entry.state() {
        State::Ready => Ok(()),
        _ => Err(refused(format!(
            "keyspace {} is still being created or restored; finish that first",
            entry.name
        ))),
    }
}

fn not_found(name: &str) -> Error {
    let message = format!("keyspace {name} does not exist; dtkv keyspace ls lists all keyspaces");
    Error::did_not_happen(Reason::KeyspaceNotFound, message)
}

fn refused(message: impl Into<String>) -> Error {
    Error::did_not_happen(Reason::Precondition, message)
}

/// A transient failure, after which the call tries again.
fn not_yet(message: &str) -> Error {
    Error::did_not_happen(Reason::GroupNotReady, message)
}

/// Checks at compile time that these futures are `Send`, because programs run them in tasks.
#[cfg(test)]
const _: fn(&Admin, &NewKeyspace) = |admin, new| {
    fn is_send(_: impl Send) {}
    is_send(admin.node(1).swap_keyspace(None, None));
    is_send(admin.keyspaces(true));
    is_send(admin.keyspace_create(new));
    is_send(admin.keyspace_set_quota("", 0));
    is_send(admin.keyspace_set_history("", Default::default()));
    is_send(admin.rate_limits(""));
    is_send(admin.set_rate_limits("", RateLimitChange::default()));
    is_send(admin.keyspace_set_replicas("", 3));
    is_send(admin.keyspace_destroy(""));
    is_send(admin.catalog_repair());
    is_send(admin.keyspace_set_shards("", 2, |_| ()));
    is_send(admin.keyspace_set_max_shards("", 2));
    is_send(admin.keyspace_give_up_shards("", &[]));
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{KeyspaceReplicas, RateLimits};

    #[test]
    fn the_newest_copy_keeps_the_rate_limits_that_an_older_node_omits() {
        let limits = |number| RateLimits { number, operations_per_second: 10, bytes_per_second: 0 };
        let copy = |numbers: [u32; 2], rate_limits| ListKeyspacesResponse {
            keyspaces: numbers.map(|number| Keyspace { number, ..Keyspace::default() }).to_vec(),
            last_number: numbers[1],
            rate_limits,
            ..ListKeyspacesResponse::default()
        };
        let upgraded = BTreeSet::from([1]);
        let limited = (1, copy([1, 2], vec![limits(1), limits(2)]));
        let same = vec![limited.clone(), (2, copy([1, 2], Vec::new()))];
        assert_eq!(newest_copy(same, &upgraded).as_ref(), Some(&limited));
        let newer = vec![limited, (2, copy([1, 3], Vec::new()))];
        assert_eq!(newest_copy(newer, &upgraded), Some((2, copy([1, 3], vec![limits(1)]))));
    }

    #[test]
    fn the_newest_copy_has_the_latest_replica_count_of_any_node() {
        let count = |replicas, revision| KeyspaceReplicas { number: 1, replicas, revision };
        let copy = |replica_counts| ListKeyspacesResponse {
            keyspaces: vec![Keyspace { number: 1, ..Keyspace::default() }],
            replica_counts,
            ..ListKeyspacesResponse::default()
        };
        let copies = vec![(1, copy(vec![count(3, 2)])), (2, copy(vec![count(5, 1)])), (3, copy(Vec::new()))];
        assert_eq!(newest_copy(copies, &BTreeSet::from([1, 2])), Some((2, copy(vec![count(3, 2)]))));
    }
}
