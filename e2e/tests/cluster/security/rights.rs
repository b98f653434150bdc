//! Every call obeys the rules, through whichever node it comes.

use super::callers::{Kv, client, kv, refused, rules, stranger};
use crate::cluster::grpc::errors::call;
use crate::cluster::plain_client::{self, failure, http, origin, outsider, put};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use dtkv_client::v1::failure::Reason::{Forbidden, GroupNotReady};
use dtkv_client::v1::*;
use dtkv_client::{Error, ListOptions};
use dtkv_credentials::names::Role;
use dtkv_credentials::{owner, write_file};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, http_get};
use futures::stream;
use prost::Message;
use prost_types::FileDescriptorSet;
use tonic::Request;
use tonic::client::Grpc;

/// Makes every call of `Kv` that can be forwarded. Returns the names of those that are forbidden, and of all.
async fn forbidden(
    kv: &mut Kv,
    key: &'static str,
    lock: &'static str,
    identity: &str,
) -> Result<[Vec<&'static str>; 2]> {
    let key = Bytes::from(key);
    let client_id = Bytes::from_iter(owner::bind(identity, [1; 16]));
    let keys = vec!["cart.a".into(), key.clone()];
    let value = Bytes::from("v");
    let items = Vec::from_iter(keys.iter().map(|key| KeyValue { key: key.clone(), value: value.clone() }));
    let session = Some(Session { client_id: client_id.clone(), ..Default::default() });
    let guard = Some(Guard { lock: lock.into(), fencing_token: 1 });
    let else_ops =
        vec![TxnOp { op: Some(txn_op::Op::Get(GetRequest { key: key.clone(), ..Default::default() })) }];
    let mut forbidden = Vec::new();
    let mut all = Vec::new();
    macro_rules! calls {
        ($($call:ident($message:ident: $($field:ident),*))*) => {$(
            #[allow(clippy::needless_update)]
            let result = kv.$call($message { group_id: 1, $($field: $field.clone(),)* ..Default::default() }).await;
            all.push(stringify!($call));
            if result.is_err() {
                let failure = failure(result)?;
                ensure!(failure.reason() == Forbidden && !failure.outcome_unknown, "{failure:?}");
                forbidden.push(stringify!($call));
            }
        )*};
    }
    calls! {
        put(PutRequest: key, value, session, guard)
        remove(RemoveRequest: key, session, guard)
        mkdir(MkdirRequest: key, session, guard)
        batch_put(BatchPutRequest: items, session, guard)
        batch_remove(BatchRemoveRequest: keys, session, guard)
        compare_and_set(CompareAndSetRequest: key, session, guard)
        update_ttl(UpdateTtlRequest: key, session, guard)
        unlock(UnlockRequest: key, session, guard)
        update_lease(UpdateLeaseRequest: key, session, guard)
        txn(TxnRequest: else_ops, session, guard)
        try_lock(TryLockRequest: key, session)
        keep_alive(KeepAliveRequest: session)
        drop_owner(DropOwnerRequest: session)
        list_owned(ListOwnedRequest: client_id)
        get(GetRequest: key)
        list(ListRequest: key)
        batch_get(BatchGetRequest: keys)
        batch_get_page(BatchGetRequest: keys)
        watch_events(WatchEventsRequest: keys)
    }
    let keys = Vec::from_iter(keys.into_iter().map(|key| WatchedKey { key, index: None }));
    calls!(watch_state(WatchStateRequest: keys));
    Ok([forbidden, all])
}

/// The path of every call of the contract, and whether it needs the right to operate. Nearly all of those have an epoch.
fn paths() -> Result<Vec<(String, bool)>> {
    let mut paths = Vec::new();
    for file in FileDescriptorSet::decode(DESCRIPTOR)?.file {
        for (service, method) in file.service.iter().flat_map(|s| s.method.iter().map(move |m| (s, m))) {
            let request =
                file.message_type.iter().find(|m| method.input_type() == format!(".dtkv.v1.{}", m.name()));
            let has_epoch = request.context("a request")?.field.iter().any(|field| field.name() == "epoch");
            let is_for_people = [
                "RepairReplica",
                "RemoveSetAside",
                "RestoreGroup",
                "SetRestoreState",
                "RecordRestore",
                "ForgetHistory",
            ]
            .contains(&method.name());
            paths
                .push((format!("/dtkv.v1.{}/{}", service.name(), method.name()), has_epoch || is_for_people));
        }
    }
    Ok(paths)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_through_every_node_is_held_against_key_guard_and_owner() -> Result<()> {
    let mut cluster =
        Cluster::start("rights", "it has rules", plain_client::steady_options().with_rules()).await?;
    let token = cluster.keys().token("cart")?;
    let allowing = |prefix| rules("enforce", &[("token:cart", prefix, "read write")], &[&token]);
    cluster.set_rules(&allowing("cart")).await?;
    let outsider = outsider(&cluster).await?;
    let without_replica = client(&cluster, "cart").await?.admin().node(outsider);
    refused(without_replica.read_set_aside("set-aside-g1-1-1.jsonl", 0).await, Forbidden, "may not read")?;
    for node in [cluster.leader(1).await?, cluster.follower(1).await?, outsider] {
        let kv = &mut kv(&cluster, node, "cart").await?;
        let [none, all] = forbidden(kv, "cart.b", "cart.lock", "token:cart").await?;
        ensure!(none.is_empty(), "{none:?}");
        // All but the packed streams, WatchKeyspace, and the six calls whose rights `history::calls` tests.
        ensure!(all.len() + 9 == paths()?.iter().filter(|(path, _)| path.contains(".Kv/")).count());
        for (key, lock, owner, expected) in [
            ("carts", "cart.lock", "token:cart", [&all[..11], &all[14..]].concat()),
            ("cart.b", "lock", "token:cart", all[..10].to_vec()),
            ("cart.b", "cart.lock", "token:other", all[..14].to_vec()),
        ] {
            let [found, _] = forbidden(kv, key, lock, owner).await?;
            promise!(found == expected, "{key}, {lock}, {owner} through n{node}: {found:?}");
        }
        let message = failure(kv.put(put("user.alice")).await)?.message;
        ensure!(
            message == "token:cart may not write user.alice in g1; rules for it: read, write cart",
            "{message}"
        );
    }

    // A node with laxer rules must not be a confused deputy: it does not lend its own rights to its callers.
    let lax = cluster.keys().path("lax.toml");
    write_file(&lax, &allowing(""), false)?;
    cluster.node(outsider).set("access.file", lax)?;
    cluster.node_mut(outsider).kill()?;
    cluster.restart(outsider).await?;
    let kv = &mut kv(&cluster, outsider, "cart").await?;
    let [found, all] = forbidden(kv, "carts", "cart.lock", "token:cart").await?;
    promise!(found == [&all[..11], &all[14..]].concat(), "{found:?}");
    refused(kv.put(put("carts")).await, Forbidden, "forwarded to")?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_may_use_keys_until_access_is_enforced_and_never_operate() -> Result<()> {
    let options = ClusterOptions {
        has_rules: true,
        ..ClusterOptions::new(1, 1).with("access.loopback_operates", true)
    };
    let mut cluster = Cluster::start("strangers", "it has rules", options).await?;
    let origin = origin(&cluster, 1);
    let is_forbidden = async |from, path: &str| {
        let result =
            call(Grpc::with_origin(from, origin.clone()), path, Request::new(stream::iter([Vec::new()])))
                .await;
        result.is_err_and(|status| Error::from(&status).reason() == Forbidden)
    };
    for mode in ["enforce", "log", "off"] {
        cluster.set_rules(&rules(mode, &[], &[])).await?;
        for (path, operates) in paths()? {
            promise!(
                is_forbidden(stranger(), &path).await == (operates || mode == "enforce"),
                "{mode}: {path}"
            );
            ensure!(!operates || !is_forbidden(http(), &path).await, "{mode}: {path} from loopback");
        }
        for path in ["/dtkv.v1.Kv/Get", "/dtkv.v1.Admin/TreeDigest"] {
            promise!(is_forbidden(http(), path).await == (mode == "enforce"), "{mode}: {path} from loopback");
        }
        let reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
        ensure!(is_forbidden(stranger(), reflection).await == (mode == "enforce"));
        ensure!(!is_forbidden(stranger(), "/grpc.health.v1.Health/Check").await);
    }
    cluster.node(1).set("access.open_operate", "true")?;
    cluster.node_mut(1).kill()?;
    cluster.restart(1).await?;
    ensure!(!is_forbidden(stranger(), "/dtkv.v1.Admin/SetDraining").await);
    ensure!(cluster.node(1).log().contains("set access.open_operate = false"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_one_identity_owns_is_safe_from_another_with_its_client_id() -> Result<()> {
    let cluster = Cluster::start("owners", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    cluster.keys().issue("ci", Role::Client("ci".to_owned()))?;
    let certified = format!("cert:ci.client.{}.dtkv.internal", cluster.cluster_id());
    cluster
        .set_rules(&rules("enforce", &[("anyone", "job", "read write")], &[&cluster.keys().token("other")?]))
        .await?;
    let with_id = async |name, id| cluster.builder_as(name).client_id(id).connect(cluster.endpoints()).await;
    let owner = with_id("ci", [7; 16]).await?;
    let id = owner.client_id();
    let known = owner.admin().node(1).who_am_i().await?;
    ensure!(known.identity == certified && known.owner_prefix == id[..8], "{known:?}");
    let group = owner.group(1);
    let (allowed, denied) =
        tokio::join!(group.put_temp("job", "mine", WAIT_TIMEOUT * 10), group.put("jobs", "v"));
    allowed?;
    refused(denied, Forbidden, "")?;

    refused(with_id("anyone", id).await?.group(1).drop_owner().await, Forbidden, "this client id")?;
    let other = with_id("other", id).await?.group(1);
    promise!(other.remove("job").await.is_err_and(|error| error.code() == Some(Code::NotOwner)), "removed");
    refused(other.owned(id, ListOptions::default()).await, Forbidden, "every key")?;
    with_id("ci", [7; 16]).await?.group(1).update_ttl("job", WAIT_TIMEOUT).await?;

    let session = Some(Session { client_id: Bytes::from_iter(id), ..Default::default() });
    let by_operator = cluster.kv(1).await?.drop_owner(DropOwnerRequest { group_id: 1, session }).await?;
    ensure!(by_operator.get_ref().count == 1);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_file_opens_nothing_and_a_node_certificate_always_gets_in() -> Result<()> {
    let mut cluster =
        Cluster::start("locked-out", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    let saved = rules("enforce", &[("anyone", "open", "read")], &[]).replace('\n', "\r\n");
    cluster.set_rules(&format!("\u{feff}{saved}")).await?;
    write_file(&cluster.keys().access_file(), "", false)?;
    wait_until("a problem", WAIT_TIMEOUT, async || Ok(cluster.admin(1).identity().await?.problems.pop()))
        .await?;
    let anyone = client(&cluster, "anyone").await?.group(1);
    anyone.get("open").await?;
    refused(anyone.get("closed").await, Forbidden, "rules for it: read open")?;

    cluster.node_mut(1).kill()?;
    cluster.restart(1).await?;
    let (status, text) = http_get(&cluster.node(1).http_address(), "/readyz").await?;
    ensure!(status == 503 && text.contains("waiting for rules"), "{text}");
    refused(anyone.get("open").await, Forbidden, "no rule names it")?;
    let channel = cluster.channel_with(1, Some(&cluster.keys().path("anyone"))).await?;
    let of_old_client = admin_client::AdminClient::new(channel).list_groups(ListGroupsRequest {}).await;
    ensure!(
        of_old_client
            .is_err_and(|status| status.details().is_empty() && status.message().contains("no rule"))
    );
    client(&cluster, "n1").await?.group(1).put("closed", "v").await?;

    // The file may revoke the administrator's certificate.
    let mut administrator = admin_client::AdminClient::new(cluster.channel(1).await?);
    administrator.list_groups(ListGroupsRequest {}).await?;
    refused(administrator.set_draining(SetDrainingRequest::default()).await, GroupNotReady, "may revoke")?;
    refused(cluster.kv(1).await?.put(put("closed")).await, GroupNotReady, "may revoke")?;

    // The same CA may serve other clusters.
    cluster.keys_mut().cluster_id = "another".to_owned();
    cluster.keys().issue("foreign", Role::Operator)?;
    refused(client(&cluster, "foreign").await, Forbidden, "cert:operator.another")?;

    cluster.set_rules(&rules("enforce", &[], &[])).await?;
    administrator.set_draining(SetDrainingRequest::default()).await?;
    cluster.finish()
}
