//! The streams of backups and restores.

use crate::access::{AuthContext, Need};
use crate::caller::Caller;
use crate::errors;
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::records::Hasher;
use dtkv_contract::v1;
use dtkv_contract::v1::backup_chunk::Part;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_net::audit::Line;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

/// RocksDB retains all data that an open scan can see, so the backup of a group has a time limit.
const SCAN_TIME_MAX: Duration = Duration::from_secs(3_600);
/// The idle timeout of a stream. It is long because the other end may be waiting for an object store.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
const BUSY_RETRY_AFTER_MS: u32 = 200;

fn idle_timeout() -> Failure {
    Failure::new(Reason::Timeout, format!("the stream made no progress for {IDLE_TIMEOUT:?}"))
}

impl Service {
    /// Streams the backup of a group. The work runs in its own task, so that its timeouts apply even if the caller
    /// stops reading.
    pub(super) fn stream_backup(
        &self,
        request: Request<v1::BackupGroupRequest>,
    ) -> impl Stream<Item = Result<v1::BackupChunk, Status>> + use<> {
        let service = self.clone();
        let caller = Caller::of(&request);
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let (sender, parts) = mpsc::channel(2);
        let end = tokio::spawn(async move {
            let mut call = service.0.metrics.call("BackupGroup");
            let backup = service.audited_backup(auth, request, sender);
            let result = service.0.store.supervisor().contain(backup).await.flatten();
            call.ended(&result);
            result.map(Part::End).map_err(|failure| service.status(caller, failure))
        });
        let end =
            stream::once(end).map(|end| end.unwrap_or_else(|error| Err(Status::internal(error.to_string()))));
        ReceiverStream::new(parts).map(Ok).chain(end).map(|part| Ok(v1::BackupChunk { part: Some(part?) }))
    }

    async fn audited_backup(
        &self,
        auth: AuthContext,
        request: v1::BackupGroupRequest,
        parts: mpsc::Sender<Part>,
    ) -> Result<v1::RecordsSum, Failure> {
        auth.require(request.group_id, Need::Read(b""))?;
        let _permit = self.0.backups.try_acquire().map_err(|_| {
            let limit = self.0.options.backups_max;
            let message =
                format!("this node is streaming {limit} groups, which is its limit (limits.backups_max)");
            Failure::overloaded(Limit::Backups, message, BUSY_RETRY_AFTER_MS)
        })?;
        let line = auth.realm(request.group_id).add_to(auth.line("backup"));
        let too_slow = || {
            let advice = "raise its rate, or raft.snapshot_bytes_per_second";
            Failure::precondition(format!("the backup of a group may take at most an hour; {advice}"))
        };
        let result = tokio::select! {
            sent = timeout(SCAN_TIME_MAX, self.send_backup(auth, request, parts)) => sent.unwrap_or_else(|_| Err(too_slow())),
            () = self.0.stopping.cancelled() => Err(Failure::stopping("this node")),
        };
        self.0.access.entrance.audit.write(Line { outcome: errors::outcome(&result), ..line });
        result
    }

    async fn send_backup(
        &self,
        mut auth: AuthContext,
        request: v1::BackupGroupRequest,
        parts: mpsc::Sender<Part>,
    ) -> Result<v1::RecordsSum, Failure> {
        let (header, mut chunks) = self.0.store.backup_group(request).await?;
        header
            .shard
            .iter()
            .try_for_each(|shard| auth.check_keyspace(&shard.keyspace, |need| need(Need::Read(b""))))?;
        parts.send_timeout(Part::Header(header), IDLE_TIMEOUT).await.map_err(|_| idle_timeout())?;
        let mut hasher = Hasher::default();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk
                .map_err(|error| Failure::internal(format!("cannot read g{}: {error}", request.group_id)))?;
            if auth.renew()? {
                auth.require(request.group_id, Need::Read(b""))?;
            }
            hasher.add_chunk(&chunk.bytes, chunk.records);
            parts.send_timeout(Part::Records(chunk.bytes), IDLE_TIMEOUT).await.map_err(|_| idle_timeout())?;
        }
        Ok(hasher.sum())
    }

    /// Reads the header of a restore, and returns it with the records that follow.
    pub(super) async fn receive_restore(
        &self,
        mut messages: Streaming<v1::RestoreGroupRequest>,
    ) -> Result<(v1::RestoreHeader, BoxStream<'static, Result<Bytes, Failure>>), Failure> {
        let header = self.next_message(&mut messages).await?.and_then(|first| first.header);
        let header =
            header.ok_or_else(|| Failure::invalid("the first message of a restore must have the header"))?;
        let records = stream::try_unfold((self.clone(), messages), async |(service, mut messages)| {
            let next = service.next_message(&mut messages).await?;
            Ok(next.map(|message| (message.records, (service, messages))))
        });
        Ok((header, records.boxed()))
    }

    async fn next_message(
        &self,
        messages: &mut Streaming<v1::RestoreGroupRequest>,
    ) -> Result<Option<v1::RestoreGroupRequest>, Failure> {
        let next = self.0.stopping.run_until_cancelled(timeout(IDLE_TIMEOUT, messages.message())).await;
        let next = next.ok_or_else(|| Failure::stopping("this node"))?.map_err(|_| idle_timeout())?;
        next.map_err(|status| {
            let mut causes =
                std::iter::successors(std::error::Error::source(&status), |cause| cause.source());
            // A status with details is the gate's refusal for lack of memory. Like a broken connection, that is worth
            // another attempt.
            if status.details().is_empty() && !causes.any(|cause| cause.is::<hyper::Error>()) {
                self.unreadable(&status)
            } else {
                Failure::new(
                    Reason::GroupNotReady,
                    format!("the records did not arrive: {}", status.message()),
                )
            }
        })
    }
}
