//! Watches all diaries with plain calls through any node, and checks the `more` flag, which lets a cache apply each
//! write atomically.

use super::{DIRECTORY, Program};
use crate::plan::{WORK_END, log_uniform, pick};
use crate::time::{self, Ms};
use crate::trace::{self, conditions, require};
use bytes::Bytes;
use dtkv_client::metadata;
use dtkv_client::v1::{EventKind, WatchKeyspaceRequest, WatchKeyspaceResponse};
use std::collections::BTreeMap;
use tonic::{Request, Status};

const RULE: &str = "an event says whether more of its write follow";
const STREAM_TIME_MAX: Ms = 30_000;

/// One watch, which resumes from its cursor on each new stream.
#[derive(Default)]
struct Watch {
    kinds: Vec<i32>,
    cursor: Bytes,
    /// By shard: the index of the last event, and its `more` flag.
    last: BTreeMap<u32, (u64, bool)>,
}

pub(super) async fn run(program: Program) {
    let mut watch = Watch::new();
    while time::now() < WORK_END {
        let lasts = log_uniform(&mut rand::rng(), 1_000, STREAM_TIME_MAX).min(WORK_END - time::now());
        if let Ok(Err(status)) = tokio::time::timeout(time::ms(lasts), watch.follow(&program)).await {
            trace::event(&format!("the watch of the diaries failed: {}", status.message()));
        }
        time::sleep(rand::random_range(0..1_000)).await;
    }
}

impl Watch {
    fn new() -> Watch {
        let kinds =
            pick(&mut rand::rng(), &[None, None, Some(EventKind::EventPut), Some(EventKind::EventRemove)]);
        Watch { kinds: kinds.into_iter().map(i32::from).collect(), ..Watch::default() }
    }

    async fn follow(&mut self, program: &Program) -> Result<(), Status> {
        let keys = vec![DIRECTORY.into()];
        let cursor = self.cursor.clone();
        let kinds = self.kinds.clone();
        let mut request = Request::new(WatchKeyspaceRequest { keys, cursor, kinds, keys_only: false });
        request.metadata_mut().insert(metadata::FORWARD, metadata::FORWARD_ON.parse().expect("ASCII"));
        request.metadata_mut().insert(metadata::KEYSPACE, program.lasting().name.parse().expect("ASCII"));
        let mut stream = pick(&mut rand::rng(), &program.plain).watch_keyspace(request).await?.into_inner();
        while let Some(response) = stream.message().await? {
            if response.end.is_some() {
                *self = Watch::new();
                break;
            }
            if self.check(response) && rand::random() {
                trace::count(conditions::RESUMED_WITHIN_WRITE);
                break;
            }
        }
        Ok(())
    }

    /// Checks a response, and returns whether it ends in the middle of a write's events.
    fn check(&mut self, WatchKeyspaceResponse { events, cursor, shard, .. }: WatchKeyspaceResponse) -> bool {
        for event in &events {
            let (last, has_announced) =
                self.last.insert(shard, (event.index, event.more)).unwrap_or_default();
            require!(
                has_announced == (event.index == last),
                RULE,
                "in shard {shard}, index {} follows {last}, whose flag was {has_announced}",
                event.index
            );
        }
        self.cursor = cursor;
        events.last().is_some_and(|event| event.more)
    }
}
