//! The `Kv` service.

use crate::node::Service;
use crate::watch::serve_watches;
use crate::{Rpc, failure, sessions, status};
use dtkv_contract::metadata::{FORWARD, FORWARD_ON, SHARD_STAMP};
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::kv_server::Kv;
use dtkv_contract::v1::*;
use futures::stream::BoxStream;
use std::sync::atomic::Ordering;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

impl Service {
    fn check_connections(&self) -> Result<(), Status> {
        if !self.0.settings.lock().is_at_connection_limit {
            return Ok(());
        }
        // The message that release 0.25.0 sends.
        let message = "this node has 50 client connections, which is its limit".to_owned();
        Err(status(Failure { message, retry_after_ms: 1_000, ..failure(Reason::Overloaded) }))
    }

    async fn admit(&self, group: u32) -> Result<(), Status> {
        self.check_connections()?;
        self.0.block_if_hung().await;
        self.0.leads(group).map_err(status)
    }

    async fn write_one(&self, group: u32, op: &Op<'_>) -> Rpc<WriteResponse> {
        self.admit(group).await?;
        let mut packed = Vec::new();
        let mut codes = Vec::new();
        op.pack(&mut packed);
        let index = self.0.world.apply(group, 0, false, &packed, &mut codes).map_err(status)?;
        Ok(Response::new(WriteResponse { code: i32::from(codes[0]), index, ..Default::default() }))
    }

    async fn write_batch(
        &self,
        group: u32,
        stamp: u64,
        session: Option<&Session>,
        ops: &[Op<'_>],
    ) -> Rpc<BatchWriteResponse> {
        self.admit(group).await?;
        self.0.unary_batches.fetch_add(1, Ordering::SeqCst);
        let mut packed = sessions::scope_of(session, ops.len());
        let mut codes = Vec::new();
        ops.iter().for_each(|op| op.pack(&mut packed));
        let index = self.0.world.apply(group, stamp, false, &packed, &mut codes).map_err(status)?;
        if self.0.lost_answers.load(Ordering::SeqCst) > 0 {
            self.0.lost_answers.fetch_sub(1, Ordering::SeqCst);
            return Err(Status::unavailable("scripted loss of the answer"));
        }
        let mut response = BatchWriteResponse { index, ..Default::default() };
        if codes.first() == Some(&(Code::SessionExpired as u8)) {
            response.code = Code::SessionExpired.into();
            response.lowest_sequence = self.0.world.sessions.lock().lowest_sequence(group, &packed);
        } else {
            response.codes = codes.into_iter().map(i32::from).collect();
        }
        Ok(Response::new(response))
    }
}

fn stamp_of<T>(request: &Request<T>) -> u64 {
    request.metadata().get(SHARD_STAMP).map_or(0, |stamp| stamp.to_str().unwrap().parse().unwrap())
}

fn code_of(node: Option<&Node>) -> i32 {
    node.map_or(Code::NotFound, |_| Code::Success).into()
}

#[tonic::async_trait]
impl Kv for Service {
    async fn pipe(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Rpc<BoxStream<'static, Result<FrameReply, Status>>> {
        self.check_connections()?;
        let (out, replies) = mpsc::channel(1024);
        let node = self.0.clone();
        let is_relayed = request.metadata().get(FORWARD).is_some_and(|value| value == FORWARD_ON);
        let mut frames = request.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(frame)) = frames.message().await {
                if is_relayed {
                    let _ = out.send(Ok(node.relay(&frame).await)).await;
                } else if !node.answer(frame, &out).await {
                    let _ = out.send(Err(Status::unavailable("scripted end of the stream"))).await;
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(replies))))
    }

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Rpc<BoxStream<'static, Result<WatchResponse, Status>>> {
        self.check_connections()?;
        let (out, responses) = mpsc::channel(1024);
        tokio::spawn(serve_watches(self.0.clone(), request.into_inner(), out));
        Ok(Response::new(Box::pin(ReceiverStream::new(responses))))
    }

    async fn put(&self, request: Request<PutRequest>) -> Rpc<WriteResponse> {
        let put = request.into_inner();
        let op = Op { create_parents: put.create_parents, ..Op::new(Kind::Put, &put.key, &put.value) };
        self.write_one(put.group_id, &op).await
    }

    async fn batch_put(&self, request: Request<BatchPutRequest>) -> Rpc<BatchWriteResponse> {
        let stamp = stamp_of(&request);
        let batch = request.into_inner();
        let puts = batch.items.iter().map(|item| Op::new(Kind::Put, &item.key, &item.value));
        let ops: Vec<Op<'_>> = puts.map(|op| Op { create_parents: batch.create_parents, ..op }).collect();
        self.write_batch(batch.group_id, stamp, batch.session.as_ref(), &ops).await
    }

    async fn batch_remove(&self, request: Request<BatchRemoveRequest>) -> Rpc<BatchWriteResponse> {
        let stamp = stamp_of(&request);
        let batch = request.into_inner();
        let ops: Vec<Op<'_>> = batch.keys.iter().map(|key| Op::new(Kind::Remove, key, b"")).collect();
        self.write_batch(batch.group_id, stamp, batch.session.as_ref(), &ops).await
    }

    async fn get(&self, request: Request<GetRequest>) -> Rpc<GetResponse> {
        let get = request.into_inner();
        self.admit(get.group_id).await?;
        let (index, node) = self.0.world.with_tree(get.group_id, |tree| (tree.index, tree.node(&get.key)));
        Ok(Response::new(GetResponse { code: code_of(node.as_ref()), index, node, lag_ms: None }))
    }

    async fn batch_get(&self, request: Request<BatchGetRequest>) -> Rpc<BatchGetResponse> {
        let batch = request.into_inner();
        self.admit(batch.group_id).await?;
        self.0.unary_batches.fetch_add(1, Ordering::SeqCst);
        Ok(Response::new(self.0.world.with_tree(batch.group_id, |tree| {
            let nodes = batch.keys.iter().map(|key| tree.node(key));
            let items = nodes.map(|node| BatchGetItem { code: code_of(node.as_ref()), node }).collect();
            BatchGetResponse { index: tree.index, items, ..Default::default() }
        })))
    }

    async fn list(&self, request: Request<ListRequest>) -> Rpc<ListResponse> {
        self.0.world.check_stamp(request.get_ref().group_id, stamp_of(&request)).map_err(status)?;
        let list = request.into_inner();
        self.admit(list.group_id).await?;
        let asked = if list.limit == 0 { usize::MAX } else { list.limit as usize };
        let limit = self.0.settings.lock().page_max.map_or(asked, |max| max.min(asked));
        let (index, page) = self.0.world.with_tree(list.group_id, |tree| {
            (tree.index, tree.list(&list.key, list.recursive, &list.continuation, limit))
        });
        let (code, (mut nodes, more)) = match page {
            Ok(page) => (Code::Success, page),
            Err(code) => (code, (Vec::new(), false)),
        };
        if list.keys_only {
            nodes.iter_mut().for_each(|node| node.value = None);
        }
        let continuation = match nodes.last() {
            Some(node) if more => node.key.clone(),
            _ => Default::default(),
        };
        Ok(Response::new(ListResponse {
            code: code.into(),
            index,
            nodes,
            continuation,
            ..Default::default()
        }))
    }

    async fn list_owned(&self, request: Request<ListOwnedRequest>) -> Rpc<ListResponse> {
        let list = request.into_inner();
        self.admit(list.group_id).await?;
        let index = self.0.world.with_tree(list.group_id, |tree| tree.index);
        let nodes = self.0.world.owners.lock().owned(list.group_id, &list.client_id);
        Ok(Response::new(ListResponse { index, nodes, ..Default::default() }))
    }
}
