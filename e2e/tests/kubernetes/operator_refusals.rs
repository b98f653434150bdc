//! Invalid specifications, and the explanations of the API server.

use anyhow::{Context, Result, ensure};
use dtkv_crds::definitions;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, workspace};
use kube::api::{ApiResource, DeleteParams, DynamicObject, GetParams, GroupVersionKind, PostParams};
use kube::core::{Request, Status};
use kube::{Client, Resource};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Instant;

fn cluster(name: &str, spec: &str) -> String {
    format!("apiVersion: dtkv.dev/v1alpha1\nkind: DtKvCluster\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}

/// A specification, and words of the refusal.
const REFUSED: &[(&str, &str)] = &[
    ("{version: ''}", "version"),
    ("{version: latest}", "version"),
    ("{}", "version"),
    ("{version: 0.1.0, nodes: 0}", "nodes"),
    ("{version: 0.1.0, nodes: 2}", "groups.replicas"),
    ("{version: 0.1.0, nodes: 5, groups: {replicas: 4}}", "replicas"),
    ("{version: 0.1.0, groups: {count: 0}}", "count"),
    ("{version: 0.1.0, storage: {size: 0}}", "spec.storage.size must be a quantity of at least 64Mi"),
    ("{version: 0.1.0, storage: {size: 5}}", "spec.storage.size must be a quantity of at least 64Mi"),
    ("{version: 0.1.0, storage: {size: ten}}", "size"),
    ("{version: 0.1.0, storage: {whenDeleted: Burn}}", "whenDeleted"),
    ("{version: 0.1.0, rebalance: {maxConcurrentMoves: 0}}", "maxConcurrentMoves"),
    ("{version: 0.1.0, surprise: 1}", "surprise"),
];

/// A change to an existing cluster, and words of the refusal.
const UNCHANGEABLE: &[(&str, &str)] = &[
    ("{version: 0.1.0, groups: {count: 3}}", "only grow"),
    ("{version: 0.1.0, groups: {count: 4}, placement: {topologyKey: rack}}", "topologyKey"),
];

#[tokio::test]
async fn invalid_specifications_are_rejected_with_an_explanation() -> Result<()> {
    let managed = Managed::without_operator(Namespace::create("refusals").await?, "store").await?;
    let refused = async |name: &str, spec: &str, words: &str| {
        let output = managed.namespace.try_apply(&cluster(name, spec)).await?;
        ensure!(output.code != Some(0), "accepted: {spec}");
        ensure!(output.stderr.contains(words), "{spec}: expected {words:?} in: {}", output.stderr);
        anyhow::Ok(())
    };
    for (spec, words) in REFUSED {
        refused("bad", spec, words).await?;
    }
    refused(&"n".repeat(41), "{version: 0.1.0}", "40").await?;
    managed
        .namespace
        .apply(&cluster("good", "{version: 0.1.0, groups: {count: 4}, storage: {size: 2Gi}}"))
        .await?;
    for (spec, words) in UNCHANGEABLE {
        refused("good", spec, words).await?;
    }
    // Without this default, tools that wait for a cluster would consider it ready before an operator has seen it.
    let path = "jsonpath={.status.observedGeneration}";
    let seen = managed.namespace.kubectl(&["get", "dtkv", "good", "-o", path]).await?;
    ensure!(seen == "-1", "the generation that was seen is {seen:?}");
    managed.namespace.finish().await
}

/// Test cases of the package `crds`. A real API server must give the same results.
const CASES: [&str; 8] = [
    "access.yaml",
    "backup.yaml",
    "cluster.yaml",
    "keyspace.yaml",
    "node.yaml",
    "rebalance.yaml",
    "recovery.yaml",
    "schedule.yaml",
];

#[derive(Deserialize)]
struct Cases {
    base: Value,
    cases: Vec<Case>,
}

/// `old` is a merge patch for the base object, `new` a merge patch for the result.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    old: Option<Value>,
    new: Value,
    refused: Option<String>,
}

impl Case {
    /// Describes the difference between the expected and the actual result, if there is one.
    fn fault(&self, refusal: Option<&Status>) -> Option<String> {
        let fault = match (&self.refused, refusal) {
            (None, None) => return None,
            (None, Some(status)) => format!("refused: {}", status.message),
            (Some(words), None) => format!("accepted, not refused with {words:?}"),
            (Some(words), Some(status)) if is_invalid(status) && status.message.contains(words) => {
                return None;
            }
            (Some(words), Some(status)) => format!("refused, but not with {words:?}: {}", status.message),
        };
        Some(format!("{}: {fault}", self.name))
    }
}

/// Whether the API server rejected the object because of its content.
fn is_invalid(status: &Status) -> bool {
    ["is invalid", "strict decoding error"].iter().any(|words| status.message.contains(words))
}

fn patched(base: &Value, patch: &Value) -> Value {
    let Value::Object(patch) = patch else { return patch.clone() };
    let mut fields = base.as_object().cloned().unwrap_or_default();
    for (name, value) in patch {
        if value.is_null() {
            fields.remove(name);
        } else {
            let inner = patched(fields.get(name).unwrap_or(&Value::Null), value);
            fields.insert(name.clone(), inner);
        }
    }
    Value::Object(fields)
}

impl Cases {
    /// Converts a YAML file with `kubectl`, by adding the fields of an object to it.
    async fn read(managed: &Managed, file: &str) -> Result<Cases> {
        let path = workspace("crds/tests/cases").join(file);
        let text = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        let object = format!("apiVersion: dtkv.dev/v1alpha1\nmetadata: {{name: cases}}\n{text}");
        let command = ["create", "--dry-run=client", "--validate=false", "-o", "json", "-f", "-"];
        let json = managed.namespace.run("kubectl", &command, &object).await?.success()?;
        serde_json::from_str(&json).with_context(|| path.display().to_string())
    }

    /// Runs all cases and returns the differences. Cases with the same old object share it, because they use dry runs.
    async fn check_all(&self, managed: &Managed) -> Result<Vec<String>> {
        let objects = Objects::like(&self.base, &managed.namespace)?;
        let mut wrong = Vec::new();
        let mut left: Vec<&Case> = self.cases.iter().collect();
        while let Some(old) = left.first().map(|case| case.old.clone()) {
            let (alike, others) = left.into_iter().partition(|case| case.old == old);
            left = others;
            wrong.extend(self.judge_alike(&objects, old.as_ref(), alike).await?);
        }
        Ok(wrong)
    }

    async fn judge_alike(
        &self,
        objects: &Objects,
        old: Option<&Value>,
        alike: Vec<&Case>,
    ) -> Result<Vec<String>> {
        let written = old.map_or_else(|| self.base.clone(), |old| patched(&self.base, old));
        if old.is_some() {
            objects.store(&written).await.with_context(|| written.to_string())?;
        }
        let mut wrong = Vec::new();
        for case in alike {
            let new = patched(&written, &case.new);
            let write = match case.new.get("status") {
                _ if old.is_none() => Write::Create,
                None => Write::Replace,
                Some(_) => Write::ReplaceStatus,
            };
            let dry_run = PostParams { dry_run: true, ..PostParams::default() };
            let refusal = objects.write(write, &dry_run, new).await?;
            wrong.extend(case.fault(refusal.as_ref()));
        }
        if old.is_some() {
            objects.delete(&written).await?;
        }
        Ok(wrong)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    Create,
    Replace,
    ReplaceStatus,
}

/// The objects of one kind. This sends the requests of `kubectl` directly, because starting it for each case is too
/// slow.
struct Objects {
    client: Client,
    requests: Request,
}

impl Objects {
    fn like(object: &Value, namespace: &Namespace) -> Result<Objects> {
        let kind = object["kind"].as_str().context("a kind")?;
        let resource =
            ApiResource::from_gvk(&GroupVersionKind::gvk(dtkv_crds::GROUP, dtkv_crds::VERSION, kind));
        let path = DynamicObject::url_path(&resource, Some(namespace.name()));
        Ok(Objects { client: namespace.client(), requests: Request::new(path) })
    }

    /// Returns the refusal of the API server, if there is one.
    async fn write(
        &self,
        write: Write,
        parameters: &PostParams,
        mut object: Value,
    ) -> Result<Option<Status>> {
        let name = name_of(&object)?;
        if write != Write::Create {
            let stored: Value = self.client.request(self.requests.get(&name, &GetParams::default())?).await?;
            object["metadata"]["resourceVersion"] = stored["metadata"]["resourceVersion"].clone();
        }
        let body = serde_json::to_vec(&object)?;
        let mut request = match write {
            Write::Create => self.requests.create(parameters, body)?,
            Write::Replace => self.requests.replace(&name, parameters, body)?,
            Write::ReplaceStatus => self.requests.replace_subresource("status", &name, parameters, body)?,
        };
        // Otherwise the API server drops unknown fields. `PostParams` lacks this option.
        *request.uri_mut() = format!("{}&fieldValidation=Strict", request.uri()).parse()?;
        match self.client.request_text(request).await {
            Ok(_) => Ok(None),
            Err(kube::Error::Api(status)) => Ok(Some(*status)),
            Err(error) => Err(error.into()),
        }
    }

    /// Creates an object and then sets its status, because the API server ignores the status of new objects.
    async fn store(&self, object: &Value) -> Result<()> {
        let status = object.get("status").map(|_| Write::ReplaceStatus);
        for write in [Write::Create].into_iter().chain(status) {
            let refusal = self.write(write, &PostParams::default(), object.clone()).await?;
            ensure!(refusal.is_none(), "{refusal:?}");
        }
        Ok(())
    }

    async fn delete(&self, object: &Value) -> Result<()> {
        let request = self.requests.delete(&name_of(object)?, &DeleteParams::default())?;
        self.client.request_text(request).await?;
        Ok(())
    }
}

fn name_of(object: &Value) -> Result<String> {
    object["metadata"]["name"].as_str().map(str::to_owned).context("a name")
}

#[tokio::test]
async fn the_cases_of_the_definitions_are_judged_alike_by_a_real_api_server() -> Result<()> {
    let managed = Managed::without_operator(Namespace::create("cases").await?, "store").await?;
    for file in CASES {
        let began = Instant::now();
        let cases = Cases::read(&managed, file).await?;
        let wrong = cases.check_all(&managed).await?;
        let all = cases.cases.len();
        ensure!(wrong.is_empty(), "{file}, {} of {all} cases:\n{}", wrong.len(), wrong.join("\n"));
        println!("{file}: {all} cases in {:.1} s", began.elapsed().as_secs_f64());
    }
    managed.namespace.finish().await
}

#[tokio::test]
async fn every_example_is_accepted_by_a_real_api_server() -> Result<()> {
    let managed = Managed::without_operator(Namespace::create("examples").await?, "store").await?;
    let directory = workspace("crds/examples");
    let mut count = 0;
    for entry in std::fs::read_dir(&directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path().display().to_string();
        let apply = ["apply", "--server-side", "--dry-run=server", "-f", &path];
        let said = managed.namespace.kubectl(&apply).await.with_context(|| path.clone())?;
        ensure!(said.contains("serverside-applied (server dry run)"), "{path}: {said}");
        count += 1;
    }
    ensure!(count > 1, "{count} examples");
    managed.namespace.finish().await
}

/// Removes the line breaks and indentation that `kubectl` adds.
fn plain(text: &str) -> String {
    text.split_whitespace().collect::<Vec<&str>>().join(" ")
}

/// Descriptions of a part of a CRD and of its fields.
fn descriptions(resource: &str, path: &[&str]) -> Result<Vec<String>> {
    let all = definitions()?;
    let is_it = |value: &Value| value["spec"]["names"]["singular"] == json!(resource);
    let definition = all.into_iter().map(|it| it.value).find(is_it).context(resource.to_owned())?;
    let mut part = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    for name in path {
        part = &part["properties"][name];
    }
    let fields = part["properties"].as_object().into_iter().flat_map(|fields| fields.values());
    let texts = [part].into_iter().chain(fields).filter_map(|it| it["description"].as_str());
    Ok(texts.map(plain).collect())
}

/// What is explained, and one of the sentences.
const EXPLAINED: &[(&str, &[&str], &str)] = &[
    ("dtkvcluster", &["spec"], "Number of nodes, at least groups.replicas."),
    ("dtkvcluster", &["spec", "groups"], "Number of groups. It can grow, but never shrink."),
    ("dtkvcluster", &["status"], ""),
    ("dtkvnode", &["spec"], "Moves all groups to other nodes."),
    ("dtkvrebalance", &["spec"], ""),
];

#[tokio::test]
async fn kubectl_explains_the_fields_in_words() -> Result<()> {
    let managed = Managed::without_operator(Namespace::create("explain").await?, "store").await?;
    for (resource, path, sentence) in EXPLAINED {
        let field = [&[*resource], *path].concat().join(".");
        let explain = async || managed.namespace.kubectl(&["explain", &field]).await.map(Some);
        let said = plain(&poll_slowly("the API server has published the schema", LONG, explain).await?);
        let texts = descriptions(resource, path)?;
        ensure!(texts.len() > 2 && said.contains(sentence), "{field}: {said}");
        for text in texts {
            ensure!(said.contains(&text), "{field}: {text:?} is not in {said}");
        }
    }
    managed.namespace.finish().await
}
