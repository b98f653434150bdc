//! The body of a request, bounded in size and in how slowly it may arrive.

use super::problem::ProblemDetails;
use super::routes::BodyKind;
use crate::admission::BudgetPermit;
use crate::admission::account::Account;
use crate::admission::arriving::ReadDeadline;
use crate::service::Service;
use axum::body::{BodyDataStream, HttpBody};
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use dtkv_contract::limits::VALUE_BYTES_MAX;
use dtkv_contract::v1::Code;
use dtkv_node_base::ids::GroupId;
use futures::TryStreamExt;
use std::sync::Arc;
use std::time::Duration;
use tonic::body::Body;

const DISCARD_TIME_MAX: Duration = Duration::from_secs(2);

/// A body that has not been read yet.
pub struct Incoming {
    pub(super) account: Arc<Account>,
    chunks: BodyDataStream,
    announced: usize,
    /// False at the end, and while the client waits for `100 Continue`.
    is_arriving: bool,
}

impl Incoming {
    pub(super) fn new(headers: &HeaderMap, body: Body, account: Arc<Account>) -> Incoming {
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        let chunks = axum::body::Body::new(body).into_data_stream();
        Incoming { account, chunks, announced, is_arriving: !headers.contains_key("expect") }
    }

    /// Reads and drops the rest. If a refusal interrupts an upload, curl reports a broken stream instead of the reason.
    pub async fn discard(mut self) {
        let rest = async { while self.is_arriving && matches!(self.chunks.try_next().await, Ok(Some(_))) {} };
        let _ = tokio::time::timeout(DISCARD_TIME_MAX, rest).await;
    }

    /// The bytes count for the connection as they arrive, so announcing them reserves nothing. The whole body counts
    /// against the node's budget, for the keyspace of `group`.
    pub async fn read(
        &mut self,
        service: &Service,
        group: GroupId,
        takes: BodyKind,
        headers: &HeaderMap,
    ) -> Result<(Bytes, BudgetPermit), ProblemDetails> {
        if headers.contains_key("content-range")
            || headers.get("content-encoding").is_some_and(|name| name != "identity")
        {
            let detail = "send the body whole and as it is, without Content-Range and Content-Encoding";
            return Err(ProblemDetails::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "INVALID_ARGUMENT", detail));
        }
        if headers
            .get_all("transfer-encoding")
            .iter()
            .any(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked"))
        {
            let detail = "the only Transfer-Encoding is chunked; send the body as it is";
            return Err(ProblemDetails::new(StatusCode::NOT_IMPLEMENTED, "INVALID_ARGUMENT", detail));
        }
        check_size(service, takes, self.announced)?;
        self.is_arriving = true;
        let mut bytes = Vec::new();
        let mut reservation = self.account.reserve(0)?;
        let mut read_deadline = ReadDeadline::new();
        while let Some(chunk) = next_chunk(&mut self.chunks, &mut read_deadline, bytes.len()).await? {
            check_size(service, takes, bytes.len() + chunk.len())?;
            drop(reservation);
            reservation = self.account.reserve(bytes.len() + chunk.len())?;
            bytes.extend_from_slice(&chunk);
        }
        self.is_arriving = false;
        drop(reservation);
        let budget = &service.0.budget;
        let permit = if bytes.is_empty() { budget.force(0) } else { budget.take(group, bytes.capacity())? };
        Ok((bytes.into(), permit))
    }
}

/// Reads the next chunk before the read deadline. `arrived` is the number of bytes so far.
async fn next_chunk(
    chunks: &mut BodyDataStream,
    read_deadline: &mut ReadDeadline,
    arrived: usize,
) -> Result<Option<Bytes>, ProblemDetails> {
    let late = |_| ProblemDetails::new(StatusCode::REQUEST_TIMEOUT, "TIMEOUT", ReadDeadline::message());
    let broken = |_| ProblemDetails::invalid("the body is incomplete; send it again");
    let chunk = tokio::time::timeout_at(read_deadline.deadline(arrived), chunks.try_next()).await;
    chunk.map_err(late)?.map_err(broken)
}

fn check_size(service: &Service, takes: BodyKind, bytes: usize) -> Result<(), ProblemDetails> {
    let limit = service.0.options.request_bytes_max;
    match takes {
        BodyKind::Nothing if bytes > 0 => {
            Err(ProblemDetails::invalid("this call takes no body; put its parameters into the query"))
        }
        BodyKind::Value if bytes > VALUE_BYTES_MAX => Err(Code::ValueTooLong.into()),
        _ if bytes > limit => {
            let detail = format!(
                "the body is larger than the limit of {limit} bytes (limits.request_bytes_max); send less at a time"
            );
            Err(ProblemDetails::new(StatusCode::PAYLOAD_TOO_LARGE, "INVALID_ARGUMENT", detail))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{StreamExt, stream};

    /// Whether a body is read that arrives for a minute at this rate.
    async fn is_read(bytes_per_second: usize) -> bool {
        let sent = stream::iter(0..60).then(move |_| async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            Ok::<_, std::io::Error>(vec![0_u8; bytes_per_second])
        });
        let mut chunks = axum::body::Body::from_stream(sent).into_data_stream();
        let mut read_deadline = ReadDeadline::new();
        let mut arrived = 0;
        while let Ok(chunk) = next_chunk(&mut chunks, &mut read_deadline, arrived).await {
            let Some(chunk) = chunk else { return true };
            arrived += chunk.len();
        }
        false
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_may_take_long_unless_it_trickles() {
        assert!(is_read(10_000).await);
        assert!(!is_read(8_000).await);
    }
}
