//! Checks a message that has arrived, before it is decoded. Decoding can take far more memory than the message has.

use crate::admission::arriving::{Arrival, Arriving, PREFIX_BYTES};
use crate::caller::Caller;
use crate::service::Service;
use bytes::Bytes;
use dtkv_node_base::planted::{self, Mistake};
use flate2::bufread::GzDecoder;
use futures::StreamExt;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use std::io::Read;
use std::time::Duration;
use tonic::{Code, Status};

/// Guards against decoding bombs: an item of a list may take two bytes in a message, and hundreds once it is decoded.
/// Each call also has a lower limit, with a better error message.
const FIELDS_MAX: usize = 1 << 16;

/// How long the rest of a refused request is read before the refusal is sent.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(2);

impl Service {
    /// The next message of a request, checked and with its prefix. Returns `None` at the end of the stream, or if the
    /// client has cancelled it.
    pub(crate) async fn receive_message(
        &self,
        caller: Caller,
        messages: &mut Arriving,
    ) -> Result<Option<Bytes>, Status> {
        match messages.next().await {
            Some(Ok(Arrival::Whole(message))) => check(message, self.0.options.request_bytes_max).map(Some),
            Some(Ok(Arrival::Refused(_, failure))) => {
                // Drain the message first. Otherwise h2 would reset the stream again for each frame in flight.
                if messages.skips_much() {
                    let _ = Box::pin(tokio::time::timeout(DISCARD_TIME_MAX, messages.next())).await;
                }
                Err(self.status(caller, failure))
            }
            Some(Err(status)) if status.code() != Code::Cancelled => Err(status),
            _ => Ok(None),
        }
    }
}

/// Takes a message with its prefix, and returns it uncompressed. Calls with another compression than gzip are refused.
pub(crate) fn check(message: Bytes, bytes_max: usize) -> Result<Bytes, Status> {
    let message = if message[0] == 0 { message } else { inflate(&message[PREFIX_BYTES..], bytes_max)? };
    let mut rest = &message[PREFIX_BYTES..];
    let may_have_more = rest.len() > 2 * FIELDS_MAX && !planted::has(Mistake::ListsDecodedWhole);
    let mut fields = std::iter::from_fn(|| {
        let (tag, kind) = decode_key(&mut rest).ok()?;
        skip_field(kind, tag, &mut rest, DecodeContext::default()).ok()
    });
    if may_have_more && fields.nth(FIELDS_MAX).is_some() {
        return Err(Status::invalid_argument(format!(
            "it has more than {FIELDS_MAX} items; send fewer at a time"
        )));
    }
    Ok(message)
}

fn inflate(compressed: &[u8], bytes_max: usize) -> Result<Bytes, Status> {
    let mut message = vec![0; PREFIX_BYTES];
    let length = GzDecoder::new(compressed).take(bytes_max as u64 + 1).read_to_end(&mut message)?;
    if length > bytes_max {
        return Err(Status::out_of_range("too large"));
    }
    message[1..PREFIX_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
    Ok(message.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::v1::{TxnOp, TxnRequest};
    use flate2::{Compression, read::GzEncoder};
    use prost::Message;

    #[test]
    fn a_long_list_is_refused_before_it_is_decoded() {
        for is_compressed in [false, true] {
            let accepts = |count| {
                let plain = TxnRequest { then_ops: vec![TxnOp::default(); count], ..Default::default() }
                    .encode_to_vec();
                let mut message = vec![is_compressed.into(), 0, 0, 0, 0];
                if is_compressed {
                    GzEncoder::new(&plain[..], Compression::fast()).read_to_end(&mut message)
                } else {
                    (&plain[..]).read_to_end(&mut message)
                }
                .unwrap();
                check(message.into(), 1 << 20)
                    .is_ok_and(|checked| checked[0] == 0 && checked[PREFIX_BYTES..] == plain)
            };
            assert!(accepts(FIELDS_MAX) && !accepts(FIELDS_MAX + 1));
            let _planted = Mistake::ListsDecodedWhole.plant();
            assert!(accepts(FIELDS_MAX + 1));
        }
    }
}
