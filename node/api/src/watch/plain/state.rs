//! The messages of `WatchState`.

use super::{Changes, PlainWatch, check_keys};
use dtkv_contract::packed::delivery::DeliveryKind;
use dtkv_contract::v1::{self, WatchStateRequest, WatchStateResponse};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;

/// A request, with what the stream has sent so far. Nodes forward it in this form.
#[derive(Clone, prost::Message)]
pub struct StateWatch {
    #[prost(message, required, tag = "1")]
    request: WatchStateRequest,
    /// For each key, whether its last state was that it does not exist.
    #[prost(bool, repeated, tag = "2")]
    absent: Vec<bool>,
}

impl StateWatch {
    pub fn new(request: WatchStateRequest) -> StateWatch {
        StateWatch { request, absent: Vec::new() }
    }

    fn position(&self, key: &[u8]) -> Option<usize> {
        self.request.keys.binary_search_by(|watched| watched.key[..].cmp(key)).ok()
    }
}

impl PlainWatch for StateWatch {
    const METHOD: &str = "WatchState";
    type Response = WatchStateResponse;

    fn group(&self) -> GroupId {
        GroupId(self.request.group_id)
    }

    fn set_group(&mut self, id: u32) {
        self.request.group_id = id;
    }

    fn keys(&self) -> Vec<bytes::Bytes> {
        self.request.keys.iter().map(|watched| watched.key.clone()).collect()
    }

    /// Sorts the keys, so that `position` finds them.
    fn prepare(&mut self) -> Result<(), Failure> {
        check_keys(self.request.keys.iter().map(|watched| &watched.key))?;
        self.absent.resize(self.request.keys.len(), false);
        self.request.keys.sort_by(|a, b| a.key.cmp(&b.key));
        let Some(twice) = self.request.keys.windows(2).find(|pair| pair[0].key == pair[1].key) else {
            return Ok(());
        };
        let key = String::from_utf8_lossy(&twice[0].key);
        Err(Failure::invalid(format!("name each key of a watch once; {key:?} is there twice"))
            .in_field("keys"))
    }

    fn watches(&self) -> Vec<v1::WatchCreate> {
        let create = |watched: &v1::WatchedKey| v1::WatchCreate {
            key: watched.key.clone(),
            mode: v1::WatchMode::WatchState.into(),
            index: watched.index,
            keys_only: self.request.keys_only,
            generation: self.request.generation,
            ..Default::default()
        };
        self.request.keys.iter().map(create).collect()
    }

    fn resumes_at(&self) -> Option<v1::WatchCursor> {
        None
    }

    fn response(&self, changes: Changes<'_>) -> WatchStateResponse {
        let Changes { deliveries, packed, generation, end, .. } = changes;
        let states = deliveries.into_iter().map(|(at, state, marks)| v1::WatchedState {
            key: self.request.keys[at].key.clone(),
            exists: state.kind != DeliveryKind::StateNotExists,
            dir: state.dir,
            lock: marks.lock,
            value: packed.slice_ref(state.value),
            index: state.index,
        });
        WatchStateResponse { states: states.collect(), generation, end, ..Default::default() }
    }

    fn advance(&mut self, response: &mut WatchStateResponse, progress_interval_ms: u32) {
        if ![0, response.generation].contains(&self.request.generation) {
            self.request.keys.iter_mut().for_each(|watched| watched.index = None);
        }
        self.request.generation = response.generation;
        for state in &response.states {
            if let Some(at) = self.position(&state.key) {
                self.request.keys[at].index = Some(state.index);
                self.absent[at] = !state.exists;
            }
        }
        response.progress_interval_ms = progress_interval_ms;
    }

    /// Whether the response only repeats that keys are absent. An absent key has the index of its directory, so in a
    /// busy group every new feed reports it again. That state is delayed and not dropped, because the key may have come
    /// and gone.
    fn can_wait(&self, response: &WatchStateResponse) -> bool {
        let was_absent = |key| self.position(key).is_some_and(|at| self.absent[at]);
        response.states.iter().all(|state| !state.exists && was_absent(&state.key))
    }

    fn join(waiting: WatchStateResponse, next: WatchStateResponse) -> WatchStateResponse {
        WatchStateResponse { states: [waiting.states, next.states].concat(), ..next }
    }

    fn end(response: &WatchStateResponse) -> Option<v1::WatchEnd> {
        response.end
    }
}
