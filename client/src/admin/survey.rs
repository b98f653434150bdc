//! Asks all nodes of a cluster for their state and their groups.

use super::round::Round;
use super::{Admin, init};
use crate::channel::parse_address;
use crate::error::Error;
use crate::v1::failure::Reason;
use crate::v1::{IdentityResponse, ListGroupsResponse, NodeAddress};
use dtkv_health::{GroupsReport, NodeInfo, can_hide, merge_groups};
use std::collections::{BTreeMap, BTreeSet};

impl Admin {
    /// Returns all nodes of the cluster. Waits for each node until it answers, the other nodes have lost it too, or the
    /// deadline passes.
    ///
    /// # Errors
    /// `DidNotHappen` if no node answers.
    pub async fn nodes(&self) -> Result<Vec<NodeInfo>, Error> {
        let round = self.ask_all(|node| async move { node.identity().await }).await?;
        Ok(node_infos(&round))
    }

    /// Returns all numbered groups; see [`Admin::with_shards`]. Waits for the nodes like [`Admin::nodes`].
    ///
    /// # Errors
    /// `DidNotHappen` if no node answers.
    pub async fn groups(&self) -> Result<GroupsReport, Error> {
        Ok(self.groups_and_hosts().await?.0)
    }

    /// Like [`Admin::groups`], but also returns the nodes that have reported their replicas.
    pub(super) async fn groups_and_hosts(&self) -> Result<(GroupsReport, BTreeSet<u64>), Error> {
        let round = self.ask_all(|node| async move { node.list_groups().await }).await?;
        for (address, answer) in &round.answers {
            self.shared().router.absorb(address, &[], &answer.groups);
        }
        let here = hosts(&round);
        let unreachable = members(&round).difference(&here).count();
        let groups = merge_groups(round.answers.into_values().flat_map(|answer| answer.groups), &here);
        let is_partial = can_hide(&groups, unreachable);
        let unreachable = round.failures.into_iter().map(|(address, error)| (address.to_string(), error));
        Ok((GroupsReport { is_partial, unreachable: unreachable.collect(), groups }, here))
    }
}

fn node_infos(round: &Round<IdentityResponse>) -> Vec<NodeInfo> {
    let mut known: BTreeMap<u64, (NodeAddress, bool)> = BTreeMap::new();
    for status in round.known.values().flatten() {
        let Some(address) = &status.address else { continue };
        let entry = known.entry(address.node_id).or_insert_with(|| (address.clone(), false));
        entry.1 |= status.tombstone;
        if status.self_ {
            entry.0.clone_from(address);
        }
    }
    for (asked, identity) in &round.answers {
        known.entry(identity.node_id).or_insert_with(|| (init::address_of(asked, identity), false));
    }
    let info = |(address, tombstone): (NodeAddress, bool)| {
        let found = round.answers.values().find(|identity| identity.node_id == address.node_id);
        let identity = found.cloned().ok_or_else(|| failure_of(round, &address));
        NodeInfo { address, tombstone, identity }
    };
    known.into_values().map(info).collect()
}

/// Why a node has no identity in the answers.
fn failure_of(round: &Round<IdentityResponse>, node: &NodeAddress) -> Error {
    let id = node.node_id;
    let at = &node.client_address;
    let asked = parse_address(at).ok();
    if let Some(error) = asked.as_ref().and_then(|asked| round.failures.get(asked)) {
        return error.clone();
    }
    let message = match asked.and_then(|asked| round.answers.get(&asked)) {
        Some(other) => format!("n{} answers at {at} instead of n{id}; check its address", other.node_id),
        None => format!("n{id} was not asked, because its address is unknown"),
    };
    Error::did_not_happen(Reason::Unspecified, message)
}

/// The nodes that returned their groups.
fn hosts(round: &Round<ListGroupsResponse>) -> BTreeSet<u64> {
    let own = round.answers.keys().filter_map(|asked| round.known.get(asked)).flatten();
    own.filter(|status| status.self_).filter_map(|status| Some(status.address.as_ref()?.node_id)).collect()
}

/// The nodes that any node knows, without tombstones.
fn members<T>(round: &Round<T>) -> BTreeSet<u64> {
    let ids = |is_gone: bool| {
        let statuses = round.known.values().flatten().filter(move |status| status.tombstone == is_gone);
        statuses.filter_map(|status| Some(status.address.as_ref()?.node_id)).collect::<BTreeSet<u64>>()
    };
    &ids(false) - &ids(true)
}
