//! A wrapper around the Kubernetes API client. It gives every call a timeout, counts writes, and bounds the size of
//! list pages.

mod lean;

pub use lean::{Lean, Named};

use crate::failure::{Failure, already_exists, is_not_found};
use crate::metrics::Metrics;
use dtkv_crds::names;
use futures::AsyncReadExt;
use k8s_openapi::NamespaceResourceScope;
use kube::api::{DeleteParams, GetParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::{ObjectList, Request};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Debug;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Objects per page of a list.
const PAGE: u32 = 500;
/// A larger page is requested again with fewer objects, so that large objects cannot exhaust the memory.
const PAGE_BYTES_MAX: u64 = 2 << 20;

/// The position in a paginated list.
pub struct Cursor {
    /// Objects per page.
    limit: u32,
    /// The `continue` token of the next page.
    next: Option<String>,
}

impl Cursor {
    /// The start of a list whose pages have at most `limit` objects.
    pub fn new(limit: u32) -> Cursor {
        Cursor { limit, next: None }
    }

    /// Whether the page that was just read is the last.
    pub fn has_ended(&self) -> bool {
        self.next.is_none()
    }
}

/// Access to the objects of one namespace.
#[derive(Clone)]
pub struct Namespaced {
    client: Client,
    namespace: String,
    metrics: Metrics,
}

/// A namespaced kind with a Rust type.
pub trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug
{
}

impl<K> Kind for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug
{
}

impl Namespaced {
    pub fn new(client: Client, namespace: &str, metrics: Metrics) -> Namespaced {
        Namespaced { client, namespace: namespace.to_owned(), metrics }
    }

    /// Access to another namespace.
    pub fn within(&self, namespace: &str) -> Namespaced {
        Namespaced { namespace: namespace.to_owned(), ..self.clone() }
    }

    fn api<K: Kind>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Reads an object; `None` if it does not exist.
    pub async fn get<K: Kind>(&self, name: &str) -> Result<Option<K>, Failure> {
        let doing = doing::<K>("get", name);
        timed(&doing, self.api::<K>().get_opt(name)).await
    }

    /// Reads the JSON at `directory/name` on the API server.
    pub async fn document(&self, directory: &str, name: &str) -> Result<Value, Failure> {
        let call = async {
            let request = Request::new(directory).get(name, &GetParams::default());
            self.client.request(request.map_err(kube::Error::BuildRequest)?).await
        };
        timed(&format!("get {directory}/{name}"), call).await
    }

    /// Reads all objects with these labels, without a cache.
    pub async fn list<K: Kind>(&self, labels: &str) -> Result<Vec<K>, Failure> {
        self.list_as(labels, Some).await
    }

    /// Lists a kind that users create, parsed through [`Lean`] to bound memory. Skips objects that are invalid, are
    /// being deleted, or fail `is_wanted`.
    pub async fn list_lean<K: Kind>(&self, is_wanted: impl Fn(&K) -> bool) -> Result<Vec<K>, Failure> {
        let is_kept = |object: &K| object.meta().deletion_timestamp.is_none() && is_wanted(object);
        self.list_as("", |object: Lean<K>| object.parse().filter(is_kept)).await
    }

    async fn list_as<K: Kind, T>(
        &self,
        labels: &str,
        keep: impl Fn(K) -> Option<T>,
    ) -> Result<Vec<T>, Failure> {
        let mut all = Vec::new();
        let mut cursor = Cursor::new(PAGE);
        loop {
            let page = self.page(labels, &mut cursor).await?;
            all.extend(page.into_iter().filter_map(&keep));
            if cursor.has_ended() {
                return Ok(all);
            }
        }
    }

    /// Reads the page at the cursor, and advances the cursor. An empty namespace means all namespaces.
    pub async fn page<K: Kind>(&self, labels: &str, cursor: &mut Cursor) -> Result<Vec<K>, Failure> {
        let doing = doing::<K>("list", labels);
        loop {
            if let Some(page) = timed(&doing, self.small_page::<K>(labels, cursor)).await? {
                cursor.next = page.metadata.continue_.filter(|token| !token.is_empty());
                return Ok(page.items);
            }
            cursor.limit = cursor.limit.div_ceil(8);
        }
    }

    /// Reads one page, or returns `None` if it reaches `PAGE_BYTES_MAX`. A page of one object is always accepted,
    /// because the API server limits an object's size.
    async fn small_page<K: Kind>(
        &self,
        labels: &str,
        cursor: &Cursor,
    ) -> kube::Result<Option<ObjectList<K>>> {
        let params = ListParams { continue_token: cursor.next.clone(), ..ListParams::default() };
        let namespace = Some(self.namespace.as_str()).filter(|namespace| !namespace.is_empty());
        let request =
            Request::new(K::url_path(&(), namespace)).list(&params.labels(labels).limit(cursor.limit));
        let body = self.client.request_stream(request.map_err(kube::Error::BuildRequest)?).await?;
        let bytes_max = if cursor.limit > 1 { PAGE_BYTES_MAX } else { u64::MAX };
        let mut text = Vec::new();
        Box::pin(body).take(bytes_max).read_to_end(&mut text).await.map_err(kube::Error::ReadEvents)?;
        if text.len() as u64 == bytes_max {
            return Ok(None);
        }
        serde_json::from_slice(&text).map(Some).map_err(kube::Error::SerdeError)
    }

    /// Creates an object; `None` if the name exists already.
    pub async fn create<K: Kind + Serialize>(&self, object: &K) -> Result<Option<K>, Failure> {
        let doing = doing::<K>("create", &object.name_any());
        let text = serde_json::to_value(object);
        self.create_from(&text.map_err(|error| Failure::api(doing, kube::Error::SerdeError(error)))?).await
    }

    /// Creates an object from JSON, which may have fields that the Rust type lacks; `None` if the name exists already.
    pub async fn create_from<K: Kind>(&self, object: &Value) -> Result<Option<K>, Failure> {
        match self.post::<K>(object, false).await {
            Ok(made) => {
                self.metrics.wrote("create", &K::kind(&()));
                Ok(Some(made))
            }
            Err(Failure::Api { error, .. }) if already_exists(&error) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Creates an object in a server-side dry run, with strict field validation.
    pub async fn dry_run<K: Kind>(&self, object: &Value) -> Result<(), Failure> {
        self.post::<K>(object, true).await.map(drop)
    }

    async fn post<K: Kind>(&self, object: &Value, is_dry_run: bool) -> Result<K, Failure> {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let doing = doing::<K>(if is_dry_run { "check" } else { "create" }, name);
        let manager = Some(names::MANAGER.to_owned());
        let params = PostParams { field_manager: manager, dry_run: is_dry_run };
        let path = K::url_path(&(), Some(&self.namespace));
        let call = async {
            let request = Request::new(path).create(&params, object.to_string().into_bytes());
            let mut request = request.map_err(kube::Error::BuildRequest)?;
            if is_dry_run {
                // `PostParams` has no option for field validation.
                let strict = format!("{}&fieldValidation=Strict", request.uri());
                *request.uri_mut() =
                    strict.parse().map_err(|error| kube::Error::HttpError(From::from(error)))?;
            }
            self.client.request(request).await
        };
        timed(&doing, call).await
    }

    /// Applies an object with server-side apply, overriding conflicts.
    pub async fn apply<K: Kind + Serialize>(&self, object: &K) -> Result<K, Failure> {
        let name = object.name_any();
        let doing = doing::<K>("apply", &name);
        let params = PatchParams::apply(names::MANAGER).force();
        let api = self.api::<K>();
        let applied = timed(&doing, api.patch(&name, &params, &Patch::Apply(object))).await?;
        self.metrics.wrote("apply", &K::kind(&()));
        Ok(applied)
    }

    /// Changes single fields of an object with a merge patch.
    pub async fn merge<K: Kind>(&self, name: &str, change: &Value) -> Result<K, Failure> {
        let doing = doing::<K>("patch", name);
        let params = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
        let api = self.api::<K>();
        let patched = timed(&doing, api.patch(name, &params, &Patch::Merge(change))).await?;
        self.metrics.wrote("patch", &K::kind(&()));
        Ok(patched)
    }

    /// Applies the part of a status that the field manager `manager` owns. Given a resource version, this fails if the
    /// object has changed since.
    pub async fn apply_status<K: Kind>(
        &self,
        name: &str,
        manager: &str,
        version: Option<&str>,
        status: &impl Serialize,
    ) -> Result<K, Failure> {
        let doing = doing::<K>("apply the status of", name);
        let mut object = serde_json::json!({
            "apiVersion": K::api_version(&()),
            "kind": K::kind(&()),
            "metadata": {"name": name},
            "status": status,
        });
        if let Some(version) = version {
            object["metadata"]["resourceVersion"] = version.into();
        }
        let params = PatchParams::apply(manager).force();
        let api = self.api::<K>();
        let applied = timed(&doing, api.patch_status(name, &params, &Patch::Apply(&object))).await?;
        self.metrics.wrote("apply-status", &K::kind(&()));
        Ok(applied)
    }

    /// Deletes an object if it still has this uid. Succeeds if it does not exist.
    pub async fn delete<K: Kind>(&self, name: &str, uid: Option<&str>) -> Result<(), Failure> {
        let preconditions =
            uid.map(|uid| Preconditions { uid: Some(uid.to_owned()), resource_version: None });
        self.delete_if::<K>(name, preconditions).await
    }

    /// Deletes an object unless it has changed since it was read.
    pub async fn delete_unchanged<K: Kind>(&self, object: &K) -> Result<(), Failure> {
        let seen = Preconditions { uid: object.uid(), resource_version: object.resource_version() };
        self.delete_if::<K>(&object.name_any(), Some(seen)).await
    }

    async fn delete_if<K: Kind>(
        &self,
        name: &str,
        preconditions: Option<Preconditions>,
    ) -> Result<(), Failure> {
        let doing = doing::<K>("delete", name);
        let params = DeleteParams { preconditions, ..DeleteParams::background() };
        match timed(&doing, self.api::<K>().delete(name, &params)).await {
            Ok(_) => {
                self.metrics.wrote("delete", &K::kind(&()));
                Ok(())
            }
            Err(Failure::Api { error, .. }) if is_not_found(&error) => Ok(()),
            Err(failure) => Err(failure),
        }
    }
}

fn doing<K: Resource<DynamicType = ()>>(verb: &str, what: &str) -> String {
    format!("{verb} {} {what}", K::kind(&()))
}

async fn timed<T>(doing: &str, call: impl Future<Output = kube::Result<T>>) -> Result<T, Failure> {
    match tokio::time::timeout(TIMEOUT, call).await {
        Ok(answer) => answer.map_err(|error| Failure::api(doing, error)),
        Err(_) => Err(Failure::TimedOut { doing: doing.to_owned(), limit: TIMEOUT }),
    }
}
