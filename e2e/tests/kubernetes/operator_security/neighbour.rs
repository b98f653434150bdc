//! An application in another namespace, through changes of its rules, a new CA and a cluster that is created again.

use super::{dtkv, file, plugin, plugin_command, refused, secret_file, wait_tls};
use anyhow::{Result, ensure};
use dtkv_crds::condition::{self, ACCESS_READY, NEW_CA_WAITS, TRUST_PUBLISHED};
use dtkv_crds::names::{self, CA_BUNDLES};
use dtkv_crds::{Access, AccessMode, DtKvAccess, DtKvCluster, Tls, TlsMode};
use dtkv_credentials::{CA, TOKEN};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{GRACE_LIMIT, LONG, Managed, WRITER, has_condition};
use dtkv_e2e::relay::Relay;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Secret};
use kube::ResourceExt;
use serde_json::json;

/// The cluster, and the namespace of the application, which the operator does not manage.
struct Both {
    store: Managed,
    shop: Managed,
    audience: String,
}

impl Both {
    /// Gives rights to the application and to these tokens, and waits for this reason of `Ready`.
    async fn grant(&self, tokens: &[&str], reason: &str) -> Result<()> {
        let mut who =
            vec![json!({"serviceAccount": {"namespace": self.shop.namespace.name(), "name": "default"}})];
        who.extend(tokens.iter().map(|name| json!({"token": {"secretName": name}})));
        let allow = [json!({"prefix": "", "verbs": ["read", "write"]})];
        let spec =
            serde_json::from_value(json!({"clusterRef": {"name": "orders"}, "who": who, "allow": allow}))?;
        self.store.namespace.apply(&json!(DtKvAccess::new("app", spec)).to_string()).await?;
        self.wait_access(reason).await
    }

    async fn wait_access(&self, reason: &str) -> Result<()> {
        let is_reached = |access: &DtKvAccess| {
            let ready =
                access.status.as_ref().and_then(|it| condition::get(&it.conditions, condition::READY));
            ready
                .is_some_and(|it| it.reason == reason && it.observed_generation == access.metadata.generation)
        };
        self.store.namespace.wait_for("app", LONG, is_reached).await.map(drop)
    }

    async fn create_cluster(&self) -> Result<()> {
        let mut spec = self.store.spec(1, 1);
        spec.groups.replicas = 1;
        spec.tls = Some(Tls::new(TlsMode::Required));
        spec.access = Some(Access::new(AccessMode::Enforce));
        self.store.create(spec).await?;
        wait_tls(&self.store, "Encrypted", "").await.map(drop)
    }

    async fn bundle(&self) -> Result<String> {
        Ok(file(&self.shop.namespace.get(CA_BUNDLES).await?, &self.audience))
    }

    async fn a_mistake_locks_nobody_out_and_a_withdrawn_token_stays_so(&self) -> Result<()> {
        let namespace = &self.store.namespace;
        let leaked = format!("--from-literal={TOKEN}={}", secret_file(namespace, "legacy", TOKEN).await?);
        namespace.kubectl(&["create", "secret", "generic", "leaked", &leaked]).await?;
        let list_with =
            async |secret| plugin(&self.store, &format!("connect --secret {secret} -- dtkv -g 1 ls")).await;
        list_with("leaked").await?;

        self.grant(&["leaked"], "SecretTaken").await?;
        // The cluster has this reason only when its nodes have loaded the file.
        let warned =
            self.store.wait(LONG, |it| json!(it.status).to_string().contains("RulesLeftOut")).await?;
        ensure!(has_condition(&warned, ACCESS_READY, "False"));
        dtkv(&self.shop, WRITER, "-g 1 ls").await?;

        self.grant(&["legacy"], "InForce").await?;
        list_with("legacy").await?;
        refused(list_with("leaked").await, "token")
    }

    /// Asks for a new CA while the operator may not write the application's bundle, and then allows that again.
    async fn a_new_ca_waits_for_the_bundle(&self) -> Result<()> {
        let upgrade = async |values: &str| {
            self.store.helm("upgrade", &["--reset-then-reuse-values", "--set", values]).await
        };
        let notes = upgrade("rbac.caBundles=false,rbac.keyspaceNamespaces={team-that-left}").await?;
        ensure!(notes.contains("do not exist: team-that-left"), "{notes}");
        let names_shop = |object: &DtKvCluster| {
            let found = object.status.as_ref().and_then(|it| condition::get(&it.conditions, TRUST_PUBLISHED));
            found.is_some_and(|it| {
                it.reason == NEW_CA_WAITS && it.message.contains(self.shop.namespace.name())
            })
        };
        plugin(&self.store, "rotate-ca").await?;
        self.store.wait(LONG, names_shop).await?;
        refused(plugin(&self.store, "status").await, NEW_CA_WAITS)?;
        dtkv(&self.shop, WRITER, "-g 1 ls").await?;
        upgrade("rbac.caBundles=true").await.map(drop)
    }

    async fn the_bundle_follows_a_new_ca(&self) -> Result<()> {
        let old = self.bundle().await?;
        self.a_new_ca_waits_for_the_bundle().await?;
        self.shop
            .namespace
            .wait_for(CA_BUNDLES, LONG, |map| !file(map, &self.audience).contains(&old))
            .await?;
        // Otherwise the kubelet takes a minute to update the volume.
        self.shop.namespace.kubectl(&["annotate", "pod", WRITER, "refresh=now"]).await?;
        poll_slowly("a new connection", LONG, async || {
            dtkv(&self.shop, WRITER, "-g 1 ls").await.map(|_| Some(()))
        })
        .await
    }

    async fn ca_and_tokens_outlive_the_cluster(&self) -> Result<()> {
        let namespace = &self.store.namespace;
        let before = (self.bundle().await?, secret_file(namespace, "legacy", TOKEN).await?);
        self.store.delete().await?;
        self.wait_access("NoCluster").await?;
        let claim: PersistentVolumeClaim = namespace.get("data-orders-1").await?;
        ensure!(claim.annotations().get(names::ANNOTATION_GROUPS).is_some_and(|groups| groups == "1"));
        self.create_cluster().await?;
        ensure!((self.bundle().await?, secret_file(namespace, "legacy", TOKEN).await?) == before);
        self.shop.more_writes(5).await
    }

    async fn nothing_is_left(&self) -> Result<()> {
        let namespace = &self.store.namespace;
        namespace.kubectl(&["delete", "dtkvaccess", "app"]).await?;
        self.shop.namespace.wait_gone::<ConfigMap>(CA_BUNDLES, LONG).await?;
        namespace.kubectl(&["delete", "dtkv/orders", "pvc/data-orders-1"]).await?;
        namespace.wait_gone::<Secret>("orders-ca", LONG).await?;
        namespace.wait_gone::<ConfigMap>("orders-trust", LONG).await
    }
}

#[tokio::test]
async fn an_application_in_another_namespace_needs_one_object_and_stays_connected() -> Result<()> {
    let arguments = format!("extraArgs={{{GRACE_LIMIT},--ca-overlap=0s}}");
    let values = ["--set", &arguments];
    let store = Managed::install(Namespace::create("neighbour").await?, "orders", &values).await?;
    let service = format!("orders.{}.svc", store.namespace.name());
    let shop = Managed::without_operator(store.namespace.neighbour("shop").await?, &service).await?;
    let both = Both { audience: names::audience("orders", store.namespace.name()), store, shop };
    both.grant(&["legacy"], "NoCluster").await?;
    both.create_cluster().await?;
    let sources = [
        json!({"configMap": {"name": CA_BUNDLES, "items": [{"key": both.audience, "path": CA}]}}),
        json!({"serviceAccountToken": {"audience": both.audience, "path": TOKEN}}),
    ];
    both.shop.start_sample(WRITER, &["write", "--groups", "1"], &sources).await?;
    both.shop.more_writes(5).await?;
    // No DtKvAccess names the plugin, so this works only with the token that it requests.
    poll_slowly("a clean status", LONG, async || plugin(&both.store, "status").await.map(Some)).await?;
    both.a_mistake_locks_nobody_out_and_a_withdrawn_token_stays_so().await?;

    let console =
        Relay::start(&mut plugin_command(&both.store, "console --secret legacy --no-open")?).await?;
    both.the_bundle_follows_a_new_ca().await?;
    both.ca_and_tokens_outlive_the_cluster().await?;
    let ask =
        async || console.expect(200, "/v1/whoami", &["--oauth2-bearer", &console.token]).await.map(Some);
    poll_slowly("the console trusts the new CA", LONG, ask).await?;
    console.interrupt().await?;

    both.shop.verify().await?;
    both.nothing_is_left().await?;
    both.shop.namespace.finish().await?;
    both.store.namespace.finish().await
}
