//! Names the deleted volume claims that still have data. Their nodes serve, so nothing else shows that deleting one of
//! those pods would destroy its disk.

use crate::decision::ProblemKind;
use crate::draft::{Draft, list};
use crate::ops::OperationState;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = &draft.cluster().name;
    let claims: Vec<String> =
        draft.facts.awaiting_evacuation().map(|id| format!("data-{cluster}-{id}")).collect();
    if claims.is_empty() {
        return OperationState::Idle;
    }
    // The names come last, because a long message is truncated.
    let text = format!(
        "deleted volume claims last only as long as their pods; neither delete those nor drain their machines until the \
         operator has copied the groups to other nodes, and back up now if it cannot; the claims are {}",
        list(claims)
    );
    OperationState::NeedsUser(ProblemKind::VolumesDeleted, text)
}
