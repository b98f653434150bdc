//! Reads files again: periodically, and on request (SIGHUP).

use dtkv_node_base::supervisor::{Scope, Supervisor};
use std::time::Duration;
use tokio::sync::watch;

/// The requests to reload. Its clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reloads(watch::Sender<()>);

impl Reloads {
    /// Makes all loops reload now, or once more if they are doing so.
    pub(crate) fn request(&self) {
        self.0.send_replace(());
    }

    /// A supervised loop that runs `reload` on a blocking thread. `reload` returns whether it has succeeded.
    pub(super) fn every<R: FnOnce() -> bool + Clone + Send + 'static>(
        &self,
        supervisor: &Supervisor,
        name: &'static str,
        interval: Duration,
        reload: R,
    ) -> impl Future<Output = ()> + use<R> {
        let reloads = self.clone();
        let counter = supervisor.clone();
        let mut requests = self.0.subscribe();
        supervisor.run(name, move |task| async move {
            // Without a sender, `changed` would return at once.
            let _sender = reloads;
            loop {
                let _ = tokio::time::timeout(interval, requests.changed()).await;
                match dtkv_host::thread::spawn_blocking(reload.clone()).await {
                    Ok(true) => task.succeeded(),
                    Ok(false) => {}
                    // All nodes get the same files, so one that causes a panic must not stop them.
                    Err(_) => counter.count(Scope::Reload),
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_request_reloads_at_once_also_after_a_panic() {
        let reloads = Reloads::default();
        let (reloaded, mut done) = tokio::sync::mpsc::unbounded_channel();
        let reload = move || -> bool {
            reloaded.send(()).unwrap();
            panic!("a test wants it")
        };
        tokio::spawn(reloads.every(&Supervisor::default(), "test", Duration::from_secs(86_400), reload));
        for _ in 0..2 {
            reloads.request();
            assert_eq!(
                tokio::time::timeout(dtkv_checker::wait::WAIT_TIMEOUT, done.recv()).await,
                Ok(Some(()))
            );
        }
    }
}
