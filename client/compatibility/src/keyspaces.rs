//! Keyspaces, since 0.22.0.

use bytes::Bytes;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Code, Keyspace};
use dtkv_client::{Change, Client, Error, Group, TxnOp};
use std::time::Duration;

/// Uses an empty keyspace with the partition depth 2.
pub async fn use_partitions(client: Client, name: String) -> Result<(), Error> {
    let carts: Group = client.keyspace(&name);
    assert_eq!((carts.keyspace_name(), carts.id()), (Some(name.as_str()), 0));
    assert_eq!(carts.to_string(), format!("keyspace {name}"));
    let described: Option<Keyspace> = carts.keyspace().await?;
    assert_eq!(described.map(|keyspace| keyspace.partition_depth), Some(2));
    let missing = client.keyspace("missing").get("k").await;
    assert!(missing.is_err_and(|error| error.reason() == Reason::KeyspaceNotFound));

    let mut watch = carts.watch_events("cart").with_state().start();
    assert!(matches!(watch.next().await?, Change::Resynced(state) if state.nodes.is_empty()));
    let cursor: Option<Bytes> = watch.cursor();
    carts.put_temp("cart.alice", "1", Duration::from_secs(60)).await?;
    let mut watch = carts.watch_events("cart").after(cursor.unwrap_or_default().to_vec()).start();
    assert!(matches!(watch.next().await?, Change::Event(event) if event.key == "cart.alice"));

    let across = carts.txn().then(TxnOp::get("cart.alice")).then(TxnOp::get("cart.bob")).commit().await;
    assert!(across.is_err_and(|error| error.code() == Some(Code::CrossPartition)));
    assert!(carts.put("cart", "1").await.is_err_and(|error| error.code() == Some(Code::AbovePartition)));
    assert_eq!(carts.in_partition("cart.alice").drop_owner().await?.count, 1);
    Ok(())
}
