//! All calls to the API server. Each has a timeout, and writes are counted.

use crate::failure::{Failure, already_exists, is_not_found};
use crate::metrics::Metrics;
use dtkv_crds::names;
use k8s_openapi::NamespaceResourceScope;
use kube::api::{DeleteParams, GetParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::Request;
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Debug;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Objects per page of a list.
const PAGE: u32 = 500;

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
    /// Access to `namespace`.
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
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn get<K: Kind>(&self, name: &str) -> Result<Option<K>, Failure> {
        let doing = doing::<K>("get", name);
        timed(&doing, self.api::<K>().get_opt(name)).await
    }

    /// Reads the JSON at `directory/name` on the API server.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn document(&self, directory: &str, name: &str) -> Result<Value, Failure> {
        let call = async {
            let request = Request::new(directory).get(name, &GetParams::default());
            self.client.request(request.map_err(kube::Error::BuildRequest)?).await
        };
        timed(&format!("get {directory}/{name}"), call).await
    }

    /// Reads all objects with these labels, without a cache.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn list<K: Kind>(&self, labels: &str) -> Result<Vec<K>, Failure> {
        let (mut all, mut next) = (Vec::new(), None);
        loop {
            all.extend(self.page(labels, PAGE, &mut next).await?);
            if next.is_none() {
                return Ok(all);
            }
        }
    }

    /// Reads the page at `next`, or the first, and sets `next` to the following one. An empty namespace means all.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn page<K: Kind>(
        &self,
        labels: &str,
        limit: u32,
        next: &mut Option<String>,
    ) -> Result<Vec<K>, Failure> {
        let params =
            ListParams { continue_token: next.take(), ..ListParams::default() }.labels(labels).limit(limit);
        let api = if self.namespace.is_empty() { Api::all(self.client.clone()) } else { self.api::<K>() };
        let page = timed(&doing::<K>("list", labels), api.list(&params)).await?;
        *next = page.metadata.continue_.filter(|token| !token.is_empty());
        Ok(page.items)
    }

    /// Creates an object; `None` if the name exists already.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn create<K: Kind + Serialize>(&self, object: &K) -> Result<Option<K>, Failure> {
        let doing = doing::<K>("create", &object.name_any());
        let text = serde_json::to_value(object);
        self.create_from(&text.map_err(|error| Failure::api(doing, kube::Error::SerdeError(error)))?).await
    }

    /// Creates an object that may have fields that its type lacks; `None` if the name exists already.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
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

    /// Lets the API server check an object without creating it. It refuses unknown fields.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn rehearse<K: Kind>(&self, object: &Value) -> Result<(), Failure> {
        self.post::<K>(object, true).await.map(drop)
    }

    async fn post<K: Kind>(&self, object: &Value, is_rehearsal: bool) -> Result<K, Failure> {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let doing = doing::<K>(if is_rehearsal { "check" } else { "create" }, name);
        let manager = Some(names::MANAGER.to_owned());
        let params = PostParams { field_manager: manager, dry_run: is_rehearsal };
        let path = K::url_path(&(), Some(&self.namespace));
        let call = async {
            let request = Request::new(path).create(&params, object.to_string().into_bytes());
            let mut request = request.map_err(kube::Error::BuildRequest)?;
            if is_rehearsal {
                // `PostParams` has no such field.
                let strict = format!("{}&fieldValidation=Strict", request.uri());
                *request.uri_mut() =
                    strict.parse().map_err(|error| kube::Error::HttpError(From::from(error)))?;
            }
            self.client.request(request).await
        };
        timed(&doing, call).await
    }

    /// Applies an object (server-side apply).
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn apply<K: Kind + Serialize>(&self, object: &K) -> Result<K, Failure> {
        let name = object.name_any();
        let doing = doing::<K>("apply", &name);
        let params = PatchParams::apply(names::MANAGER).force();
        let api = self.api::<K>();
        let applied = timed(&doing, api.patch(&name, &params, &Patch::Apply(object))).await?;
        self.metrics.wrote("apply", &K::kind(&()));
        Ok(applied)
    }

    /// Changes single fields of an object.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn merge<K: Kind>(&self, name: &str, change: &Value) -> Result<K, Failure> {
        let doing = doing::<K>("patch", name);
        let params = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
        let api = self.api::<K>();
        let patched = timed(&doing, api.patch(name, &params, &Patch::Merge(change))).await?;
        self.metrics.wrote("patch", &K::kind(&()));
        Ok(patched)
    }

    /// Applies the part of a status that `manager` owns. With a version, this fails if the object has changed since.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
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
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
    pub async fn delete<K: Kind>(&self, name: &str, uid: Option<&str>) -> Result<(), Failure> {
        let preconditions =
            uid.map(|uid| Preconditions { uid: Some(uid.to_owned()), resource_version: None });
        self.delete_if::<K>(name, preconditions).await
    }

    /// Deletes an object unless it has changed since it was read.
    ///
    /// # Errors
    /// When the API server refuses or does not answer.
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
