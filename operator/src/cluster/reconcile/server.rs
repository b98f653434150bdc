//! An in-memory fake of the API server for tests, with the features that the operator needs: resource versions, label
//! selectors, field managers of a status, and refusals. Cluster-scoped kinds are forbidden. Watches end immediately,
//! which forces a relist.

use http::{Method, Request, Response, StatusCode};
use kube::client::Body;
use kube::{Client, Resource};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A handle to the fake server. Cheap to clone.
#[derive(Clone, Default)]
pub struct Server(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Objects by plural of their kind and by name; outside the namespace shop, by `NAMESPACE/NAME`.
    objects: BTreeMap<(String, String), Value>,
    /// Fields of a status by their manager.
    owned: BTreeMap<(String, String, String), Vec<String>>,
    version: u64,
    /// Method and part of the URL of refused requests.
    refused: Vec<(Method, String)>,
    /// A kind whose objects never change, as if a policy reverted all changes.
    unchanging: Option<String>,
    /// Status fields that the CRDs lack.
    undeclared: Vec<String>,
    /// Answers for paths outside namespaces.
    documents: BTreeMap<String, Value>,
    /// Plurals of kinds without a CRD.
    undefined: Vec<String>,
    /// The prefixes of object keys in namespaces that do not exist.
    deleted: Vec<String>,
    /// Method and path of all requests, in order.
    call: Vec<String>,
}

struct Call {
    method: Method,
    address: String,
    /// The prefix of object keys: empty in the namespace `shop`, otherwise `NAMESPACE/`.
    elsewhere: String,
    plural: String,
    name: Option<String>,
    is_status: bool,
    is_apply: bool,
    body: Value,
}

type ApiResponse = Result<Value, (StatusCode, String)>;

fn elsewhere(namespace: Option<String>) -> String {
    namespace.filter(|it| it != "shop").map(|it| it + "/").unwrap_or_default()
}

fn refusal(code: StatusCode, reason: &str) -> (StatusCode, String) {
    (code, reason.to_owned())
}

impl Server {
    pub fn client(&self) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request| {
            let server = server.clone();
            async move { server.answer(request).await }
        });
        Client::new(service, "default")
    }

    async fn answer(&self, request: Request<Body>) -> Result<Response<Body>, std::io::Error> {
        let (parts, body) = request.into_parts();
        let address = parts.uri.to_string();
        let path = parts.uri.path().to_owned();
        let mut path = path.split('/').skip_while(|part| *part != "namespaces").skip(1).map(str::to_owned);
        let elsewhere = elsewhere(path.next());
        let body = body.collect_bytes().await.map_err(std::io::Error::other)?;
        let kind = parts.headers.get(http::header::CONTENT_TYPE);
        let call = Call {
            method: parts.method,
            plural: path.next().unwrap_or_default(),
            name: path.next().map(|name| format!("{elsewhere}{name}")),
            elsewhere,
            is_status: path.next().is_some(),
            is_apply: kind.is_some_and(|kind| kind == "application/apply-patch+yaml"),
            body: serde_json::from_slice(&body).unwrap_or_default(),
            address,
        };
        let (code, answer) = match self.0.lock().answer(call) {
            Ok(answer) => (StatusCode::OK, answer),
            Err((code, reason)) => (code, failure(code, &reason)),
        };
        let mut response = Response::new(Body::from(answer.to_string().into_bytes()));
        *response.status_mut() = code;
        Ok(response)
    }

    /// Refuses requests with this method and this part in their URL from now on.
    pub fn refuse(&self, method: Method, part: &str) {
        self.0.lock().refused.push((method, part.to_owned()));
    }

    /// Accepts changes of these objects but reverts them.
    pub fn undo_changes<K: Resource<DynamicType = ()>>(&self) {
        self.0.lock().unchanging = Some(K::plural(&()).into_owned());
    }

    /// Removes this status field from the CRDs, as in earlier versions.
    pub fn lack(&self, field: &str) {
        self.0.lock().undeclared.push(field.to_owned());
    }

    pub fn lack_kind<K: Resource<DynamicType = ()>>(&self) {
        self.0.lock().undefined.push(K::plural(&()).into_owned());
    }

    /// Deletes a namespace other than `shop`, with its objects.
    pub fn lack_namespace(&self, namespace: &str) {
        let prefix = format!("{namespace}/");
        let mut state = self.0.lock();
        state.objects.retain(|key, _| !key.1.starts_with(&prefix));
        state.deleted.push(prefix);
    }

    pub fn serve(&self, path: &str, document: Value) {
        self.0.lock().documents.insert(path.to_owned(), document);
    }

    pub fn lack_nothing(&self) {
        self.0.lock().undeclared.clear();
    }

    pub fn refuse_nothing(&self) {
        self.0.lock().refused.clear();
    }

    /// Method and path of the requests since the last call.
    pub fn asked(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().call)
    }

    pub fn put<K: Resource<DynamicType = ()> + Serialize>(&self, object: &K) {
        let name = object.meta().name.as_ref().expect("a name");
        let key = (K::plural(&()).into_owned(), elsewhere(object.meta().namespace.clone()) + name);
        let value = serde_json::to_value(object).expect("JSON");
        self.0.lock().store(key, value);
    }

    pub fn remove<K: Resource<DynamicType = ()>>(&self, name: &str) {
        self.0.lock().objects.remove(&(K::plural(&()).into_owned(), name.to_owned()));
    }

    pub fn get<K: Resource<DynamicType = ()> + DeserializeOwned>(&self, name: &str) -> Option<K> {
        let key = (K::plural(&()).into_owned(), name.to_owned());
        let value = self.0.lock().objects.get(&key).cloned();
        value.map(|value| serde_json::from_value(value).expect("an object"))
    }

    pub fn names<K: Resource<DynamicType = ()>>(&self) -> Vec<String> {
        let plural = K::plural(&());
        self.0.lock().objects.keys().filter(|key| key.0 == plural).map(|key| key.1.clone()).collect()
    }
}

fn failure(code: StatusCode, reason: &str) -> Value {
    let code = code.as_u16();
    json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": reason, "reason": reason, "code": code})
}

impl State {
    fn answer(&mut self, call: Call) -> ApiResponse {
        let path = call.address.split('?').next().unwrap_or_default();
        self.call.push(format!("{} {path}", call.method));
        let is_refused =
            |(method, part): &(Method, String)| *method == call.method && call.address.contains(part);
        if !self.refused.iter().any(is_refused)
            && let Some(document) = self.documents.get(path)
        {
            return Ok(document.clone());
        }
        let lacks_namespace = call.method != Method::GET && self.deleted.contains(&call.elsewhere);
        if lacks_namespace || self.undefined.contains(&call.plural) {
            return Err(refusal(StatusCode::NOT_FOUND, "NotFound"));
        }
        if call.plural.is_empty() || self.refused.iter().any(is_refused) {
            // The message of an API server when the role lacks the permission.
            let verb = call.method.as_str().to_lowercase();
            let why = format!("User \"me\" cannot {verb} resource \"{}\" in API group \"\"", call.plural);
            return Err((StatusCode::FORBIDDEN, why));
        }
        if call.address.contains("watch=true") {
            return Ok(json!({"type": "ERROR", "object": failure(StatusCode::GONE, "Expired")}));
        }
        match (&call.method, &call.name) {
            (&Method::GET, Some(name)) => self.find(&call.plural, name),
            (&Method::GET, None) => Ok(self.list(&call, &selector(&call.address))),
            (&Method::POST, _) => self.create(call),
            (&Method::DELETE, Some(name)) => {
                let gone = self.find(&call.plural, name)?;
                self.objects.remove(&(call.plural, name.clone()));
                Ok(gone)
            }
            (_, Some(name)) => self.patch(name.clone(), &call),
            _ => Err(refusal(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed")),
        }
    }

    fn find(&self, plural: &str, name: &str) -> ApiResponse {
        let found = self.objects.get(&(plural.to_owned(), name.to_owned()));
        found.cloned().ok_or_else(|| refusal(StatusCode::NOT_FOUND, "NotFound"))
    }

    fn list(&self, call: &Call, labels: &[(String, String)]) -> Value {
        let is_selected = |object: &&Value| {
            labels.iter().all(|(name, value)| object["metadata"]["labels"][name] == **value)
        };
        let is_here = |name: &str| name.strip_prefix(&call.elsewhere).is_some_and(|rest| !rest.contains('/'));
        let of_kind = self
            .objects
            .iter()
            .filter(|(key, _)| key.0 == call.plural && is_here(&key.1))
            .map(|(_, value)| value);
        let items: Vec<&Value> = of_kind.filter(is_selected).collect();
        let number = |name: &str| {
            call.address.split(['?', '&']).find_map(|it| it.strip_prefix(name)?.parse::<usize>().ok())
        };
        let first = number("continue=").unwrap_or(0).min(items.len());
        let end = number("limit=").map_or(items.len(), |limit| items.len().min(first + limit));
        let metadata =
            json!({"resourceVersion": "1", "continue": (end < items.len()).then(|| end.to_string())});
        json!({"apiVersion": "v1", "kind": "List", "metadata": metadata, "items": items[first..end]})
    }

    fn create(&mut self, Call { plural, elsewhere, body: object, .. }: Call) -> ApiResponse {
        let name = elsewhere + object["metadata"]["name"].as_str().unwrap_or("event");
        if self.find(&plural, &name).is_ok() {
            return Err(refusal(StatusCode::CONFLICT, "AlreadyExists"));
        }
        Ok(self.store((plural, name), object))
    }

    fn store(&mut self, key: (String, String), mut object: Value) -> Value {
        self.version += 1;
        let metadata = &mut object["metadata"];
        metadata["namespace"] = json!(key.1.split_once('/').map_or("shop", |(namespace, _)| namespace));
        metadata["resourceVersion"] = json!(self.version.to_string());
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(format!("uid-{}", self.version));
        }
        self.objects.insert(key, object.clone());
        object
    }

    fn patch(&mut self, name: String, call: &Call) -> ApiResponse {
        let key = (call.plural.clone(), name);
        let body = &call.body;
        let mut object = match self.find(&key.0, &key.1) {
            Err(_) if call.is_apply && !call.is_status => return Ok(self.store(key, body.clone())),
            found => found?,
        };
        let version = &body["metadata"]["resourceVersion"];
        if !version.is_null() && *version != object["metadata"]["resourceVersion"] {
            return Err(refusal(StatusCode::CONFLICT, "Conflict"));
        }
        if !call.is_status {
            if self.unchanging.as_ref() != Some(&key.0) {
                merge(&mut object, body);
                // Server-side apply removes the keys that it omits.
                if call.is_apply && body["data"].is_object() {
                    object["data"] = body["data"].clone();
                }
                if call.is_apply && key.0 == "certificates" {
                    object["spec"] = body["spec"].clone();
                }
            }
            return Ok(self.store(key, object));
        }
        let manager = call.address.split("fieldManager=").nth(1).unwrap_or_default();
        let manager = manager.split('&').next().unwrap_or_default().to_owned();
        let new: Map<String, Value> = body["status"].as_object().cloned().unwrap_or_default();
        // Like a real API server, name only the first undeclared field.
        if let Some(field) = new.keys().find(|field| self.undeclared.contains(field)) {
            let why = format!(".status.{field}: field not declared in schema");
            return Err(refusal(StatusCode::INTERNAL_SERVER_ERROR, &why));
        }
        let fields = new.keys().cloned().collect();
        let before = self.owned.insert((key.0.clone(), key.1.clone(), manager), fields);
        let mut status = object["status"].as_object().cloned().unwrap_or_default();
        status.retain(|field, _| !before.iter().flatten().any(|old| old == field));
        status.extend(new);
        object["status"] = Value::Object(status);
        Ok(self.store(key, object))
    }
}

/// The label selector of a list, as pairs.
fn selector(address: &str) -> Vec<(String, String)> {
    let address = address.replace("%2F", "/").replace("%3D", "=").replace("%2C", ",");
    let text =
        address.split("labelSelector=").nth(1).unwrap_or_default().split('&').next().unwrap_or_default();
    text.split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .collect()
}

fn merge(base: &mut Value, over: &Value) {
    let Value::Object(over) = over else {
        *base = over.clone();
        return;
    };
    if !base.is_object() {
        *base = json!({});
    }
    for (name, value) in over {
        match base.as_object_mut() {
            Some(base) if value.is_null() => drop(base.remove(name)),
            _ => merge(&mut base[name], value),
        }
    }
}
