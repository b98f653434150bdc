//! Finds out which process of a peer runs right now, for `admission`.
//!
//! Only the answer to a probe that was sent after a hello proves that two processes have run at once. An open stream or
//! a recent message does not, because a machine can vanish without closing its connections.

use super::Process;
use crate::transport::call::call;
use crate::transport::dial::dial;
use crate::transport::peer_stream::{Link, ping};
use crate::transport::{Shared, hello};
use dtkv_host::network;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use futures::stream::{self, FuturesUnordered};
use futures::{StreamExt, future};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How long a probe waits for the first lookup of a name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The process that has answered a probe.
#[derive(Debug)]
pub(in crate::transport) struct Answer {
    pub process: Process,
    pub is_fenced: bool,
}

impl Answer {
    fn of(hello: &pb::Hello) -> Answer {
        Answer { process: Process::of(hello), is_fenced: hello.is_fenced }
    }
}

impl Shared {
    /// Returns the process that answers for a node, if any. It tries three routes in order: the open streams, which
    /// also reach a process whose DNS name points elsewhere by now; the address in the book; and tunnels. Tunnels come
    /// last, because a clone that advertises the address of its original is reachable only through them.
    pub(in crate::transport) async fn probe_process(
        &self,
        accepted: &Process,
        new: &pb::Hello,
        is_dialled: bool,
    ) -> Option<Answer> {
        let node = NodeId(new.node_id);
        // A process that answers a ping is not fenced, because a fenced one closes its streams.
        let pong = Answer { process: accepted.clone(), is_fenced: false };
        if self.answers_ping(node, |link| link.is_connected() && !link.is_tunnelled()).await {
            return Some(pong);
        }
        if is_dialled {
            return Some(Answer::of(new));
        }
        if let Some(theirs) = self.ask_listener(node).await.filter(|it| it.incarnation == new.incarnation) {
            return Some(Answer::of(&theirs));
        }
        self.answers_ping(node, Link::is_tunnelled).await.then_some(pong)
    }

    /// The hello of the process that listens at the address in the book.
    async fn ask_listener(&self, node: NodeId) -> Option<pb::Hello> {
        let address = self.book.peer_address(node)?;
        // Slow DNS must not make a running process look absent.
        network::resolve_ahead(&address, LOOKUP_TIMEOUT).await.ok()?;
        tokio::time::timeout(self.options.effective_connect_timeout(), self.ask_at(node, &address))
            .await
            .ok()?
    }

    async fn answers_ping(&self, node: NodeId, is_asked: fn(&Link) -> bool) -> bool {
        let Some(peer) = self.peer(node) else { return false };
        let open = [peer.control.clone(), peer.append.clone()].into_iter().filter(|link| is_asked(link));
        let mut pings = FuturesUnordered::new();
        for link in open {
            pings.push(call(link, ping(), self.options.connect_timeout));
        }
        while let Some(pong) = pings.next().await {
            if pong.is_ok() {
                return true;
            }
        }
        false
    }

    async fn ask_at(&self, node: NodeId, address: &str) -> Option<pb::Hello> {
        let dialled = dial(&self.options, node, address, self.options.effective_connect_timeout()).await;
        let mut client = dialled.ok()?.client;
        // Use the append lane: on the control lane, an earlier release would send its requests for tunnels to this
        // stream.
        let ours = self.introduction(&self.identity(), node, pb::Lane::Append);
        let first = pb::Batch { hello: Some(pb::Hello { is_probe: true, ..ours }), ..pb::Batch::default() };
        // Keep the stream open: an earlier release sends no hello on a stream that has already ended.
        let done = CancellationToken::new();
        let _end_stream = done.clone().drop_guard();
        let batches =
            stream::once(future::ready(first)).chain(stream::pending()).take_until(done.cancelled_owned());
        let mut answers = client.exchange(batches).await.ok()?.into_inner();
        hello::in_batch(answers.message().await.ok()??)
    }
}
