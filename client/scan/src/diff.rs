//! The difference between the present and an earlier moment, by optimistic validation. An overlay cannot repair it,
//! because events lack the earlier state of a key. So a reading that a write has disturbed is repeated.

use crate::tracker::Tracker;
use crate::{Error, Source, Torn};
use bytes::Bytes;
use dtkv_contract::plan::Exceptions;
use dtkv_contract::v1;
use prost::Message;

const ATTEMPTS_MAX: usize = 5;

/// Returns the edits that lead from the present to an earlier moment. Apart from the exceptions, they show the present
/// of each partition at one moment. `check_size` gets the edits so far and their bytes, after each page.
///
/// # Errors
/// A call or `check_size` has failed, or the difference takes several pages and its keys keep changing.
pub async fn diff_to<S: Source>(
    source: &S,
    key: &[u8],
    to: Option<v1::Moment>,
    exceptions: &Exceptions,
    check_size: impl Fn(&[v1::Edit], usize) -> Result<(), S::Error>,
) -> Result<Vec<v1::Edit>, Error<S::Error>> {
    let key = Bytes::copy_from_slice(key);
    let request = |continuation| v1::DiffRequest { key: key.clone(), to, continuation, ..Default::default() };
    let first = source.diff(request(Bytes::new())).await.map_err(Error::Source)?;
    // A page takes one read of each shard.
    if first.continuation.is_empty() {
        return Ok(first.edits);
    }
    let mut busy_key = Bytes::new();
    for _ in 0..ATTEMPTS_MAX {
        let mut tracker = Tracker::from_now(source, key.clone()).await?;
        let mut edits = Vec::new();
        let mut bytes = 0;
        let mut next = Some(Bytes::new());
        while let Some(continuation) = next {
            let page = tracker.during(source.diff(request(continuation))).await?;
            bytes += page.encoded_len();
            edits.extend(page.edits);
            check_size(&edits, bytes).map_err(Error::Source)?;
            next = Some(page.continuation).filter(|next| !next.is_empty());
        }
        let changes = tracker.finish().await?;
        let Some(changed) = changes.permanent_keys().find(|key| !exceptions.covers(key)) else {
            return Ok(edits);
        };
        busy_key = changed.clone();
    }
    Err(Torn::Contended(busy_key).into())
}
