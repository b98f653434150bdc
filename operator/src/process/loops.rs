//! Supervises the long-running tasks of the process, so that none dies unnoticed. If one ends, the caller exits and
//! another process takes over.

use anyhow::anyhow;
use futures::FutureExt;
use std::panic::AssertUnwindSafe;
use tokio::task::JoinSet;

/// Named tasks that must not end by themselves. Dropping this aborts them.
#[derive(Default)]
pub(super) struct Loops(JoinSet<anyhow::Error>);

impl Loops {
    /// Starts a loop.
    pub fn spawn(&mut self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(AssertUnwindSafe(work).catch_unwind().map(move |outcome| match outcome {
            Ok(()) => anyhow!("{name} ended unexpectedly"),
            Err(_) => anyhow!("{name} panicked; this is a bug: report it with the operator's log"),
        }));
    }

    /// Waits for the first loop that ends, and returns the error for it.
    pub async fn first_end(&mut self) -> anyhow::Error {
        match self.0.join_next().await {
            Some(ended) => ended.unwrap_or_else(Into::into),
            None => std::future::pending().await,
        }
    }

    /// Waits for all loops, after they were asked to stop.
    pub async fn join_all(mut self) {
        while self.0.join_next().await.is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_end_of_one_loop_is_noticed_while_others_run() {
        let mut loops = Loops::default();
        loops.spawn("the sound one", std::future::pending());
        loops.spawn("the broken one", async { panic!("a test wants it") });
        assert!(loops.first_end().await.to_string().starts_with("the broken one panicked"));
        loops.spawn("the short one", async {});
        assert_eq!(loops.first_end().await.to_string(), "the short one ended unexpectedly");
    }
}
