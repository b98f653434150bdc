//! Records why the operator created a node, in annotations of the `DtKvNode`. Unlike a status, annotations survive a
//! backup and restore of Kubernetes objects.

use dtkv_crds::{DtKvNode, names};
use dtkv_operator_decide::observed::{AddedFor, Addition};
use kube::ResourceExt;

const REASONS: [AddedFor; 6] = [
    AddedFor::Specification,
    AddedFor::Replacement,
    AddedFor::StorageClass,
    AddedFor::Zone,
    AddedFor::Headroom,
    AddedFor::Restore,
];

fn name(reason: AddedFor) -> &'static str {
    match reason {
        AddedFor::Specification => "Specification",
        AddedFor::Replacement => "Replacement",
        AddedFor::StorageClass => "StorageClass",
        AddedFor::Zone => "Zone",
        AddedFor::Headroom => "Headroom",
        AddedFor::Restore => "Restore",
    }
}

/// Writes the record into a new object.
pub fn write(node: &mut DtKvNode, addition: Addition) {
    let annotations = [
        (names::ANNOTATION_ADDED_FOR, name(addition.reason).to_owned()),
        (names::ANNOTATION_AUTOSCALED_NODES, addition.autoscaled_nodes.to_string()),
        (names::ANNOTATION_JOINED, addition.has_joined.to_string()),
    ];
    node.annotations_mut().extend(annotations.map(|(key, value)| (key.to_owned(), value)));
}

/// The record of a node; `None` unless it is complete.
pub fn read(node: &DtKvNode) -> Option<Addition> {
    let annotations = node.annotations();
    let reason = annotations.get(names::ANNOTATION_ADDED_FOR)?;
    Some(Addition {
        reason: REASONS.into_iter().find(|known| name(*known) == reason)?,
        autoscaled_nodes: annotations.get(names::ANNOTATION_AUTOSCALED_NODES)?.parse().ok()?,
        has_joined: annotations.get(names::ANNOTATION_JOINED)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_crds::DtKvNodeSpec;

    #[test]
    fn a_record_is_read_back_and_a_damaged_one_counts_as_none() {
        let mut node = DtKvNode::new("orders-4", DtKvNodeSpec::new("orders", 4, None));
        assert_eq!(read(&node), None);
        for reason in REASONS {
            let addition = Addition { reason, autoscaled_nodes: 4, has_joined: false };
            write(&mut node, addition);
            assert_eq!(read(&node), Some(addition));
        }
        node.annotations_mut().insert(names::ANNOTATION_AUTOSCALED_NODES.to_owned(), "four".to_owned());
        assert_eq!(read(&node), None);
    }
}
