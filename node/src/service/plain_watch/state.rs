//! The messages of `WatchState`.

use super::{Changes, Plain, check_keys};
use crate::failure::Failure;
use crate::group::Group;
use crate::ids::GroupId;
use dtkv_contract::packed::delivery::DeliveryKind;
use dtkv_contract::v1::{self, WatchStateRequest, WatchStateResponse};

impl Plain for WatchStateRequest {
    const METHOD: &str = "WatchState";
    type Response = WatchStateResponse;

    fn group(&self) -> GroupId {
        GroupId(self.group_id)
    }

    /// Sorts the keys, so that `advance` finds them.
    fn prepare(&mut self) -> Result<(), Failure> {
        check_keys(self.keys.iter().map(|watched| &watched.key))?;
        self.keys.sort_by(|a, b| a.key.cmp(&b.key));
        let Some(twice) = self.keys.windows(2).find(|pair| pair[0].key == pair[1].key) else { return Ok(()) };
        let key = String::from_utf8_lossy(&twice[0].key);
        Err(Failure::invalid(format!("name each key of a watch once; {key:?} is there twice"))
            .in_field("keys"))
    }

    fn begin(&mut self, _: &Group) -> (Vec<v1::WatchCreate>, v1::WatchCursor) {
        let create = |watched: &v1::WatchedKey| v1::WatchCreate {
            key: watched.key.clone(),
            mode: v1::WatchMode::WatchState.into(),
            index: watched.index,
            keys_only: self.keys_only,
            generation: self.generation,
            ..Default::default()
        };
        (self.keys.iter().map(create).collect(), v1::WatchCursor::default())
    }

    fn response(&self, changes: Changes<'_>) -> WatchStateResponse {
        let Changes { deliveries, packed, generation, end, .. } = changes;
        let states = deliveries.into_iter().map(|(at, state)| v1::WatchedState {
            key: self.keys[at].key.clone(),
            exists: state.kind != DeliveryKind::StateNotExists,
            dir: state.dir,
            value: packed.slice_ref(state.value),
            index: state.index,
        });
        WatchStateResponse { states: states.collect(), generation, end, ..Default::default() }
    }

    fn advance(&mut self, response: &mut WatchStateResponse, progress_interval_ms: u32) {
        if ![0, response.generation].contains(&self.generation) {
            self.keys.iter_mut().for_each(|watched| watched.index = None);
        }
        self.generation = response.generation;
        for state in &response.states {
            if let Ok(at) = self.keys.binary_search_by(|watched| watched.key.cmp(&state.key)) {
                self.keys[at].index = Some(state.index);
            }
        }
        response.progress_interval_ms = progress_interval_ms;
    }

    fn end(response: &WatchStateResponse) -> Option<v1::WatchEnd> {
        response.end
    }
}
