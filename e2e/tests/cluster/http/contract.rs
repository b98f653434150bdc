//! The OpenAPI document: it describes the responses, the manual shows all its calls, and it only grows.

use super::curl::{Curl, HttpResponse};
use anyhow::{Context, Result, ensure};
use dtkv_e2e::cluster::Cluster;
use dtkv_e2e::released;
use serde_json::Value;
use std::collections::BTreeSet;

#[derive(Clone)]
pub struct Contract(pub Value);

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl Contract {
    pub fn check(&self, method: &str, path: &str, answer: &HttpResponse) -> Result<()> {
        if method == "HEAD"
            || !path.starts_with("/v1/")
            || path == "/v1/openapi.json"
            || answer.json["code"] == "NO_SUCH_CALL"
        {
            return Ok(());
        }
        let is_for = |template: &str| {
            let mut parts = path.split('?').next().unwrap_or_default().split('/');
            let fits = |part: &str| {
                parts.next().map_or(part == "{key}", |found| part == found || part.starts_with('{'))
            };
            template.split('/').all(fits)
        };
        let (_, calls) = fields(&self.0["paths"])
            .filter(|(template, _)| is_for(template))
            .max_by_key(|(template, _)| template.len())
            .context("an unknown path")?;
        let status = if answer.status < 400 { answer.status.to_string() } else { "default".to_owned() };
        let response = calls[method.to_lowercase()]["responses"].get(status).context("an unknown status")?;
        if answer.status == 304 {
            return Ok(());
        }
        let kind = answer.header("content-type");
        let content = response["content"].get(kind).context("an unknown content type")?;
        if kind.ends_with("json") { self.fits(&content["schema"], &answer.json) } else { Ok(()) }
    }

    /// Stricter than JSON Schema: every field must be described, and none may be null.
    pub fn fits(&self, schema: &Value, value: &Value) -> Result<()> {
        if let Some(target) = schema["$ref"].as_str().or(schema["anyOf"][0]["$ref"].as_str()) {
            return self.fits(self.0.pointer(&target[1..]).context("a broken reference")?, value);
        }
        let has_type =
            match schema["type"].as_str().or(schema["type"][0].as_str()).context("not described")? {
                "object" => value.is_object(),
                "array" => value.is_array(),
                "string" => value.is_string(),
                "boolean" => value.is_boolean(),
                "integer" => value.is_u64(),
                _ => value.is_number(),
            };
        let is_complete =
            items(&schema["required"]).filter_map(Value::as_str).all(|name| value.get(name).is_some());
        let is_listed = schema["enum"].as_array().is_none_or(|values| values.contains(value));
        ensure!(has_type && is_complete && is_listed, "{value} does not fit {schema}");
        items(value).try_for_each(|item| self.fits(&schema["items"], item))?;
        fields(value)
            .try_for_each(|(name, field)| self.fits(&schema["properties"][name], field).context(name.clone()))
    }
}

/// Whether a line of the manual makes this call.
fn shows(line: &str, method: &str, path: &str) -> bool {
    let options = [
        ("-X PUT", "put"),
        ("-T ", "put"),
        ("-X POST", "post"),
        ("-d ", "post"),
        ("-X PATCH", "patch"),
        ("-X DELETE", "delete"),
    ];
    let used =
        options.into_iter().find(|(option, _)| line.contains(option)).map_or("get", |(_, method)| method);
    let path = path.replace("/v1/groups/{group}/", "$KV/").replace("/v1/keyspaces/{keyspace}/", "$KV/");
    line.starts_with("$ ") && used == method && line.contains(path.split('{').next().unwrap_or_default())
}

#[tokio::test]
async fn the_manual_shows_every_call_and_released_ones_stay() -> Result<()> {
    let cluster = Cluster::share("openapi", 1).await?;
    let Contract(document) = Curl::new(&cluster, 1).await?.contract;
    let mut lines = BTreeSet::new();
    let manual = include_str!("../../../../client/docs/http.md");
    for (path, calls) in fields(&document["paths"]) {
        for (method, call) in fields(calls) {
            ensure!(manual.lines().any(|line| shows(line, method, path)), "the manual lacks {method} {path}");
            let names = items(&call["parameters"]).filter_map(|parameter| parameter["name"].as_str());
            lines.extend(names.map(|name| format!("{method} {path} {name}")));
        }
    }
    for (name, schema) in fields(&document["components"]["schemas"]) {
        lines.extend(fields(&schema["properties"]).map(|(field, _)| format!("{name}.{field}")));
        lines.extend(items(&schema["enum"]).map(|value| format!("{name} {value}")));
    }
    released::check("http", &lines, |_| false)
}
