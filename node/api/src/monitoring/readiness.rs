//! Whether this node is ready, and what keeps it from serving.

use crate::service::{REQUEST_OVERHEAD_BYTES, Service};

impl Service {
    /// Whether every group of this node serves, it has its certificate and rules, and it is not stopping.
    pub fn is_ready(&self) -> bool {
        !self.0.stopping.is_cancelled() && self.0.store.is_ready() && self.awaited_file().is_none()
    }

    /// The certificate or rules that the node lacks, and why.
    pub(super) fn awaited_file(&self) -> Option<String> {
        let (access, tls) = (&self.0.access, &self.0.access.entrance.tls);
        if !tls.is_ready() {
            return Some(format!(
                "a certificate: {}",
                tls.problem().unwrap_or_else(|| "its own has expired".to_owned())
            ));
        }
        (!access.is_ready()).then(|| format!("rules: {}", access.problem().unwrap_or_default()))
    }

    /// Files that the node cannot use.
    pub(super) fn file_problems(&self) -> impl Iterator<Item = String> {
        self.0.access.entrance.tls.problem().into_iter().chain(self.0.access.problem())
    }

    /// Problems that keep the node as a whole from accepting writes or from being ready. A nearly full disk
    /// and replicas that are not ready have fields of their own.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems: Vec<String> = self.file_problems().collect();
        if self.0.stopping.is_cancelled() {
            problems
                .push("is stopping: other nodes take over its groups until it is started again".to_owned());
        }
        if self.0.store.is_disk_stalled() {
            problems.push(
                "has a stalled disk: one write or sync takes longer than node.disk_stall_ms, and other nodes lead \
                 meanwhile; check the disk and the kernel's log"
                    .to_owned(),
            );
        }
        let gone_back = self.0.store.groups().iter().filter(|group| group.has_gone_back()).count();
        if gone_back > 0 {
            problems.push(format!(
                "has a disk that went back in time, and does not vote in {gone_back} of its groups; it catches up by \
                 itself wherever the other voters are a majority"
            ));
        }
        // If the smallest request is refused, all requests are.
        let room = self.0.budget.take(REQUEST_OVERHEAD_BYTES).map(drop);
        let refusals = [self.check_disk(&[]), room].into_iter().filter_map(Result::err);
        problems.extend(refusals.map(|failure| {
            format!(
                "refuses requests: {}; send less at a time, or spread the groups over more nodes",
                failure.message
            )
        }));
        problems
    }
}
