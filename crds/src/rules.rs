//! Validation rules (CEL) that the API server enforces.
//!
//! Three pitfalls shape the rules:
//!
//! - A quantity may be a number, so it is converted to a string before it is compared.
//! - A transition rule (one with `oldSelf`) on an optional field does not run when the field is added or removed, so it
//!   is attached to the parent.
//! - Rules on the status do not run when the whole status is removed, so those that protect its fields are attached to
//!   the root.

use kube::core::Rule;

/// The name of a cluster is part of host names and labels, which are limited to 63 characters.
pub(crate) fn cluster_name() -> Rule {
    Rule::new("size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name of a DtKvCluster must have at most 40 characters: lower case letters, digits and '-', starting with a letter")
}

/// Rejects names that could collide with the Services or the ConfigMap of another cluster.
pub(crate) fn cluster_name_is_free() -> Rule {
    Rule::new("!self.metadata.name.endsWith('-peers') && !self.metadata.name.endsWith('-config')")
        .message("the name of a DtKvCluster must not end in -peers or -config")
}

/// Restricts a name that becomes part of the names of other objects.
pub(crate) fn name_fits(kind: &str, length_max: usize) -> Rule {
    let message = format!(
        "the name of a {kind} must have at most {length_max} characters: lower case letters, digits and '-', starting with a letter"
    );
    Rule::new(format!(
        "size(self.metadata.name) <= {length_max} && self.metadata.name.matches('^[a-z][-a-z0-9]*$')"
    ))
    .message(message.as_str())
}

/// Restricts changes of `spec.bootstrap`. A cluster must not start with parts of two backups, nor empty instead of with
/// one. So the choice of backup is final once groups are being stored, though the settings for reaching it can always
/// change. After the bootstrap a backup has no effect, so the choice can only change to none or to an optional one.
pub(crate) fn bootstrap_stays() -> Rule {
    let new = "self.spec.bootstrap.backup";
    let old = "oldSelf.spec.bootstrap.backup";
    let is_set = |backup: &str, flag: &str| format!("(has({backup}.{flag}) && {backup}.{flag})");
    let [same_copy, same_optional] =
        ["copy", "optional"].map(|flag| format!("{} == {}", is_set(new, flag), is_set(old, flag)));
    let is_same = format!(
        "has(self.spec.bootstrap) ? (has(oldSelf.spec.bootstrap) && {new}.from.url == {old}.from.url && \
         {new}.id == {old}.id && {same_copy} && {same_optional}) : !has(oldSelf.spec.bootstrap)"
    );
    let is_optional = is_set(new, "optional");
    Rule::new(format!(
        "({is_same}) || !has(oldSelf.status) || (has(oldSelf.status.bootstrappedAt) ? \
         (!has(self.spec.bootstrap) || {is_optional}) : \
         (!has(oldSelf.status.restoringFrom) && !has(oldSelf.status.layout)))"
    ))
    .message("spec.bootstrap cannot name another backup while the first groups are being stored, and afterwards only none or an optional one; create a new cluster")
}

/// A status field that never changes once it is set.
pub(crate) fn status_once(field: &str) -> Rule {
    status_keeps(field, "==").message(format!("status.{field} cannot be changed once it is set").as_str())
}

/// A status field that never decreases.
pub(crate) fn status_grows(field: &str) -> Rule {
    status_keeps(field, ">=").message(format!("status.{field} cannot decrease").as_str())
}

fn status_keeps(field: &str, relation: &str) -> Rule {
    Rule::new(format!(
        "!has(oldSelf.status) || !has(oldSelf.status.{field}) || (has(self.status) && \
         has(self.status.{field}) && self.status.{field} {relation} oldSelf.status.{field})"
    ))
}

/// The layout of groups stays until all of them exist.
pub(crate) fn layout_stays() -> Rule {
    Rule::new(
        "!has(oldSelf.status) || !has(oldSelf.status.layout) || (has(self.status) && (has(self.status.layout) ? \
         self.status.layout == oldSelf.status.layout : has(self.status.groupsMade) && \
         self.status.groupsMade >= oldSelf.status.layout.last))",
    )
    .message("status.layout cannot be changed until its groups exist")
}

/// A field that cannot be changed.
pub(crate) fn immutable(what: &str) -> Rule {
    Rule::new("self == oldSelf").message(format!("{what} cannot be changed").as_str())
}

/// An optional field that cannot be changed, added or removed. The rule belongs to its parent.
pub(crate) fn immutable_optional(field: &str, what: &str) -> Rule {
    Rule::new(format!(
        "has(self.{field}) == has(oldSelf.{field}) && (!has(self.{field}) || self.{field} == oldSelf.{field})"
    ))
    .message(format!("{what} cannot be changed").as_str())
    .field_path(format!(".{field}"))
}

/// An optional field that can be changed but not removed. The rule belongs to its parent.
pub(crate) fn stays_set(field: &str, what: &str) -> Rule {
    Rule::new(format!("!has(oldSelf.{field}) || has(self.{field})"))
        .message(format!("{what} cannot be removed once it is set").as_str())
        .field_path(format!(".{field}"))
}

/// Makes `topologyKey` immutable, because volumes are bound to zones, which are values of that label.
pub(crate) fn topology_key_stays() -> Rule {
    Rule::new("self.topologyKey == oldSelf.topologyKey")
        .message("spec.placement.topologyKey cannot be changed")
        .field_path(".topologyKey")
}

/// Requires a semantic version, because the version decides which upgrades are possible.
pub(crate) fn version() -> Rule {
    Rule::new(
        "self.matches('^(0|[1-9][0-9]*)[.](0|[1-9][0-9]*)[.](0|[1-9][0-9]*)(-[0-9A-Za-z][0-9A-Za-z.-]*)?$')",
    )
    .message("spec.version must be a version like 1.2.3")
}

/// Allows 1, 3, 5 or 7 replicas. An even number tolerates no more failures than the odd one below it, and more than 7
/// voters gain nothing.
pub(crate) fn replicas_odd() -> Rule {
    Rule::new("self.replicas in [1, 3, 5, 7]")
        .message("spec.groups.replicas must be 1, 3, 5 or 7")
        .field_path(".replicas")
}

/// The number of groups decides which group stores a key, so existing groups cannot be removed. An increase can be
/// undone as long as the new groups do not exist.
pub(crate) fn groups_grow() -> Rule {
    Rule::new(
        "self.spec.groups.count >= oldSelf.spec.groups.count || (has(oldSelf.status) && \
         has(oldSelf.status.groupsMade) && self.spec.groups.count >= oldSelf.status.groupsMade && \
         (!has(oldSelf.status.layout) || self.spec.groups.count >= oldSelf.status.layout.last))",
    )
    .message("spec.groups.count can only grow: existing groups (status.groupsMade) cannot be removed")
    .field_path(".spec.groups.count")
}

/// Every replica of a group needs its own node.
pub(crate) fn enough_nodes() -> Rule {
    Rule::new("self.nodes >= self.groups.replicas")
        .message("spec.nodes must be at least spec.groups.replicas")
        .field_path(".nodes")
}

/// Requires enough disk space for a node's own files.
pub(crate) fn size_enough() -> Rule {
    Rule::new("isQuantity(string(self.size)) && quantity(string(self.size)).compareTo(quantity('64Mi')) >= 0")
        .message("spec.storage.size must be a quantity of at least 64Mi, like 10Gi")
        .field_path(".size")
}

/// Forbids lowering the size, because volumes cannot shrink. Two exceptions: before the cluster has groups, and down to
/// the actual size after an expansion that did not happen.
pub(crate) fn size_grows() -> Rule {
    Rule::new(
        "!has(oldSelf.status) || !has(oldSelf.status.bootstrappedAt) || !isQuantity(string(self.spec.storage.size)) || \
         quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size))) >= 0 || \
         (has(oldSelf.status.volumeSize) && isQuantity(oldSelf.status.volumeSize) && \
         quantity(string(self.spec.storage.size)).compareTo(quantity(oldSelf.status.volumeSize)) >= 0)",
    )
    .message("spec.storage.size can only grow: volumes cannot shrink below their current size (status.volumeSize)")
    .field_path(".spec.storage.size")
}

/// The per-node limit on moves must not exceed the cluster-wide one.
pub(crate) fn moves_fit() -> Rule {
    Rule::new("self.maxConcurrentMovesPerNode <= self.maxConcurrentMoves")
        .message("spec.rebalance.maxConcurrentMovesPerNode must not exceed maxConcurrentMoves")
        .field_path(".maxConcurrentMovesPerNode")
}

/// Requires the form `section.key` for the names of settings.
pub(crate) fn settings_named() -> Rule {
    Rule::new("self.all(name, name.matches('^[a-z]+[.][a-z_]+$'))").message(
        "names in spec.settings must have the form section.key; dtkv-node config --print-default lists them",
    )
}

/// Rejects settings that are reserved for the operator.
pub(crate) fn settings_free() -> Rule {
    Rule::new(
        "self.all(name, !name.startsWith('listen.') && !name.startsWith('cluster.') && \
         !(name in ['node.id', 'node.data_dir']))",
    )
    .message("node.id, node.data_dir, listen.* and cluster.* are reserved for the operator")
}

/// Rejects labels and annotations that are reserved for the operator.
pub(crate) fn pod_metadata_free() -> Rule {
    Rule::new(
        "(!has(self.metadata.labels) || self.metadata.labels.all(key, !key.startsWith('dtkv.dev/') && \
         !key.startsWith('app.kubernetes.io/'))) && (!has(self.metadata.annotations) || \
         self.metadata.annotations.all(key, !key.startsWith('dtkv.dev/') && \
         !key.startsWith('app.kubernetes.io/')))",
    )
    .message("labels and annotations with the prefixes dtkv.dev/ and app.kubernetes.io/ are reserved for the operator")
}

/// Rejects volume names that are reserved for the operator.
pub(crate) fn pod_volumes_free() -> Rule {
    Rule::new(
        "!has(self.spec) || !has(self.spec.volumes) || \
         self.spec.volumes.all(volume, !(volume.name in ['data', 'config']))",
    )
    .message("the volume names data and config are reserved for the operator")
}

/// Rejects mounts that would shadow the operator's mounts, or a part of them.
pub(crate) fn pod_mounts_free() -> Rule {
    Rule::new(
        "!has(self.spec) || !has(self.spec.containers) || self.spec.containers.all(container, \
         container.name != 'node' || !has(container.volumeMounts) || container.volumeMounts.all(mount, \
         !(mount.mountPath + '/').startsWith('/var/lib/dtkv/') && !(mount.mountPath + '/').startsWith('/etc/dtkv/')))",
    )
    .message("the container node cannot have other mounts at /var/lib/dtkv or /etc/dtkv")
}

/// The name of a node contains its cluster and its id.
pub(crate) fn node_name() -> Rule {
    // A rule that builds the name and compares it exceeds the cost limit of the API server, because the length of a
    // converted number is unknown.
    Rule::new(
        "self.metadata.name.startsWith(self.spec.clusterRef.name + '-') && \
         !self.metadata.name.startsWith(self.spec.clusterRef.name + '-0') && \
         int(self.metadata.name.substring(size(self.spec.clusterRef.name) + 1)) == self.spec.nodeId",
    )
    .message("the name of a DtKvNode must be the name of its cluster, '-' and its id")
}

/// A replacement has a higher id than the node that it replaces.
pub(crate) fn replaces_older() -> Rule {
    Rule::new("!has(self.replaces) || self.replaces < self.nodeId")
        .message("spec.replaces must be the id of an older node")
        .field_path(".replaces")
}

/// Requires `spec.nodes` for the modes that act on listed nodes, and forbids it for the others.
pub(crate) fn nodes_as_mode() -> Rule {
    Rule::new("(self.mode in ['AddNodes', 'RemoveNodes']) == (size(self.nodes) > 0)")
        .message("spec.nodes must list nodes for AddNodes and RemoveNodes, and must be empty for other modes")
        .field_path(".nodes")
}

/// A stopped rebalance cannot continue.
pub(crate) fn stop_is_final() -> Rule {
    Rule::new("self.stopped || !oldSelf.stopped")
        .message("a stopped DtKvRebalance cannot continue; create another one")
        .field_path(".stopped")
}

/// With automatic approval, there is nothing to approve.
pub(crate) fn approval_as_mode() -> Rule {
    Rule::new("self.approval == 'Manual' || !has(self.approvedProposal)")
        .message("spec.approvedProposal requires approval: Manual")
        .field_path(".approvedProposal")
}

/// A finished rebalance stays as a record of what was done.
pub(crate) fn ended_stays() -> Rule {
    Rule::new(
        "!has(oldSelf.status) || !has(oldSelf.status.phase) || \
         !(oldSelf.status.phase in ['Completed', 'Failed', 'Stopped']) || self.spec == oldSelf.spec",
    )
    .message("a finished DtKvRebalance cannot be changed; create another one")
}

/// The approval cannot change while the approved moves run.
pub(crate) fn running_as_approved() -> Rule {
    Rule::new(
        "!has(oldSelf.status) || !has(oldSelf.status.phase) || oldSelf.status.phase != 'Running' || \
         (has(self.spec.approvedProposal) == has(oldSelf.spec.approvedProposal) && \
         (!has(self.spec.approvedProposal) || self.spec.approvedProposal == oldSelf.spec.approvedProposal))",
    )
    .message("spec.approvedProposal cannot be changed while its moves run; stop this DtKvRebalance and create another one")
}
