//! Every call of the HTTP API. A request can use only what its row lists, and the OpenAPI document is made of the same rows.
//! Each row for a group is also one for a keyspace.

use super::exchange::Exchange;
use super::handlers::transfer::{export, import, plan};
use super::handlers::{batch, cluster, history, keyspaces, locks, owners, read, txn, write_key};
use super::parameters::*;
use super::problem::ProblemDetails;
use super::reply::HttpResult;
use crate::monitoring::load;
use crate::monitoring::overview;
use axum::http::{Method, StatusCode};
use futures::future::BoxFuture;
use schemars::{JsonSchema, Schema, SchemaGenerator};

pub struct Route {
    pub name: &'static str,
    pub about: &'static str,
    pub method: &'static str,
    pub path: &'static str,
    own_parameters: &'static [Parameter],
    pub takes: BodyKind,
    /// The JSON schema of the response.
    pub returns: Describe,
    pub answer: fn(Exchange) -> BoxFuture<'static, HttpResult>,
}

/// The body of a request.
#[derive(Clone, Copy)]
pub enum BodyKind {
    Nothing,
    Value,
    File,
    Json(Describe),
}

type Describe = fn(&mut SchemaGenerator) -> Schema;

const fn json<T: JsonSchema>() -> BodyKind {
    BodyKind::Json(SchemaGenerator::subschema_for::<T>)
}

macro_rules! routes {
    ($(
        #[doc = $about:literal]
        $name:ident: $method:ident $path:literal [$($parameter:expr),*] $answer:path, $takes:expr => $returns:ty;
    )*) => {
        pub static ROUTES: &[Route] = &[$(Route {
            name: stringify!($name),
            about: $about.trim_ascii(),
            method: stringify!($method),
            path: $path,
            own_parameters: &[$($parameter),*],
            takes: $takes,
            returns: SchemaGenerator::subschema_for::<$returns>,
            answer: |exchange| Box::pin($answer(exchange)),
        }),*];
    };
}

routes! {
    /// Reads a value or a page of a directory, or watches either. The empty key is the root.
    Get: GET "/v1/groups/{group}/keys/{key}"
        [CONSISTENCY, KEYS_ONLY, RECURSIVE, LIMIT, AFTER, SKIP, SEARCH, TEMPORARY, COUNT, WATCH, FROM, IF_MATCH,
         IF_NONE_MATCH, LAST_EVENT_ID, FORMAT, CURSOR, ALLOW_MISSING, AT]
        read::get, BodyKind::Nothing => read::Found;
    /// Stores the body as a value, or creates a directory.
    Put: PUT "/v1/groups/{group}/keys/{key}"
        [PARENTS, DIR, TTL, OWNER, GUARD, IF_MATCH, IF_NONE_MATCH, IDEMPOTENCY_KEY, SEQUENCE, ALLOW_EMPTY]
        write_key::put, BodyKind::Value => write_key::Written;
    /// The same as PUT, for `curl -d`.
    Post: POST "/v1/groups/{group}/keys/{key}"
        [PARENTS, DIR, TTL, OWNER, GUARD, IF_MATCH, IF_NONE_MATCH, IDEMPOTENCY_KEY, SEQUENCE, ALLOW_EMPTY]
        write_key::put, BodyKind::Value => write_key::Written;
    /// Gives a temporary node a new TTL, starting now.
    UpdateTtl: PATCH "/v1/groups/{group}/keys/{key}" [TTL.required(), OWNER, GUARD, IF_MATCH, IF_NONE_MATCH, IDEMPOTENCY_KEY, SEQUENCE]
        write_key::renew, BodyKind::Nothing => write_key::Written;
    /// Removes a value or a directory.
    Remove: DELETE "/v1/groups/{group}/keys/{key}"
        [RECURSIVE, UNRECOVERABLE, OWNER, GUARD, IF_MATCH, IF_NONE_MATCH, IDEMPOTENCY_KEY, SEQUENCE, AS_OWNER]
        write_key::remove, BodyKind::Nothing => write_key::Written;

    /// Reads many nodes at the same index.
    BatchGet: POST "/v1/groups/{group}/batch/get" [CONSISTENCY]
        batch::get, json::<batch::Batch<batch::Key>>() => batch::BatchResult;
    /// Stores many values in one step. If an item fails, the others still happen.
    BatchPut: POST "/v1/groups/{group}/batch/put" [PARENTS, GUARD, IDEMPOTENCY_KEY, SEQUENCE, ALLOW_EMPTY]
        batch::put, json::<batch::Batch<batch::KeyValue>>() => batch::BatchResult;
    /// Removes many nodes in one step. If an item fails, the others still happen.
    BatchRemove: POST "/v1/groups/{group}/batch/remove" [OWNER, GUARD, IDEMPOTENCY_KEY, SEQUENCE]
        batch::remove, json::<batch::Batch<batch::Key>>() => batch::BatchResult;
    /// Applies a transaction: all or nothing. Without `else`, conditions that do not hold return 412.
    Txn: POST "/v1/groups/{group}/txn" [OWNER, GUARD, IDEMPOTENCY_KEY, SEQUENCE, ALLOW_EMPTY]
        txn::commit, json::<txn::Transaction>() => txn::TransactionResult;

    /// Returns the permanent keys of a directory as a file, with each partition as it was at one moment.
    Export: GET "/v1/groups/{group}/export/{key}" [FILE_FORMAT, SEPARATOR, PREFIX, LISTS, AT, LIVE, EXCEPT]
        export::run, BodyKind::Nothing => export::ExportResult;
    /// Writes the keys of a file into a directory. Without `atomic`, a failure can leave a part. It can be repeated.
    Import: POST "/v1/groups/{group}/import/{key}"
        [FILE_FORMAT, FILE_NAME, ENCODING, SEPARATOR, STRIP_PREFIX, DOCUMENT, PROFILE, DRY_RUN, WHOLE_VALUES, IF_ABSENT,
         PRUNE, PLAN, EXCEPT, ATOMIC, UNRECOVERABLE, IDEMPOTENCY_KEY]
        import::run, BodyKind::File => import::ImportResult;
    /// Copies a value or a directory in one step.
    Copy: POST "/v1/groups/{group}/copy/{key}"
        [TO_KEY.required(), EXISTING, EXCEPT, DRY_RUN, WHOLE_VALUES, PLAN, UNRECOVERABLE, GUARD, IDEMPOTENCY_KEY]
        plan::copy, BodyKind::Nothing => plan::PlanResult;
    /// Moves a value or a directory in one step.
    Move: POST "/v1/groups/{group}/move/{key}"
        [TO_KEY.required(), EXISTING, EXCEPT, DRY_RUN, WHOLE_VALUES, PLAN, UNRECOVERABLE, GUARD, IDEMPOTENCY_KEY]
        plan::move_keys, BodyKind::Nothing => plan::PlanResult;

    /// Lists who has changed a key, when, why and how, the newest change first. Only a keyspace can keep a history.
    ListChanges: GET "/v1/groups/{group}/history/{key}"
        [CONSISTENCY, KEYS_ONLY, RECURSIVE, LIMIT, AFTER, UNTIL, REMOVALS_ONLY, FOLD_ABOVE, WRITE_INDEX, CHECK_REMOVAL]
        history::list, BodyKind::Nothing => history::ChangePage;
    /// Lists the keys at or below a key that differ between two moments of the history.
    Diff: GET "/v1/groups/{group}/diff/{key}" [FROM_MOMENT.required(), TO_MOMENT, CONSISTENCY, KEYS_ONLY, LIMIT, AFTER]
        history::diff, BodyKind::Nothing => history::DiffPage;
    /// Makes a key, and everything below it, what it was at a moment of the history, in one step.
    Rollback: POST "/v1/groups/{group}/rollback/{key}"
        [TO_MOMENT.required(), EXCEPT, DRY_RUN, WHOLE_VALUES, PLAN, UNRECOVERABLE, GUARD, IDEMPOTENCY_KEY]
        plan::roll_back, BodyKind::Nothing => plan::PlanResult;
    /// Erases the earlier values of a key from the history. It needs the right to operate, and can be repeated.
    ForgetHistory: POST "/v1/groups/{group}/forget/{key}" [RECURSIVE]
        history::forget, BodyKind::Nothing => history::Forgotten;

    /// Shows who holds a lock and who waits for it.
    GetLock: GET "/v1/groups/{group}/locks/{key}" [CONSISTENCY]
        locks::show, BodyKind::Nothing => locks::Queue;
    /// Acquires a lock. Without `owner`, the request gets a new one.
    Lock: POST "/v1/groups/{group}/locks/{key}" [HOLD, WAIT, OWNER, IDEMPOTENCY_KEY, SEQUENCE, PARENTS]
        locks::acquire, BodyKind::Nothing => locks::Grant;
    /// Renews a lock that the owner holds.
    RenewLock: PATCH "/v1/groups/{group}/locks/{key}" [HOLD, OWNER.required(), GUARD, IDEMPOTENCY_KEY, SEQUENCE]
        locks::renew, BodyKind::Nothing => locks::Grant;
    /// Releases a lock. It needs `owner` or `as_owner`.
    Unlock: DELETE "/v1/groups/{group}/locks/{key}" [OWNER, GUARD, IDEMPOTENCY_KEY, SEQUENCE, AS_OWNER]
        locks::release, BodyKind::Nothing => write_key::Written;

    /// Lists an owner's temporary nodes and lock entries.
    ListOwned: GET "/v1/groups/{group}/owners/{owner}" [CONSISTENCY, KEYS_ONLY, LIMIT, AFTER, PARTITION]
        owners::list, BodyKind::Nothing => owners::Owned;
    /// Renews all temporary nodes and locks of an owner. Returns 404 if it has none left.
    KeepAlive: PATCH "/v1/groups/{group}/owners/{owner}" [IDEMPOTENCY_KEY, SEQUENCE, PARTITION]
        owners::renew, BodyKind::Nothing => owners::Counted;
    /// Removes all temporary nodes of an owner, and releases its locks.
    DropOwner: DELETE "/v1/groups/{group}/owners/{owner}" [IDEMPOTENCY_KEY, SEQUENCE, PARTITION]
        owners::remove, BodyKind::Nothing => owners::Counted;

    /// Lists the keyspaces in which the caller has any right.
    ListKeyspaces: GET "/v1/keyspaces" [] keyspaces::list, BodyKind::Nothing => keyspaces::Keyspaces;
    /// Shows a keyspace that is ready.
    GetKeyspace: GET "/v1/keyspaces/{keyspace}" [] keyspaces::show, BodyKind::Nothing => keyspaces::Keyspace;
    /// Shows the problems, nodes and groups of the cluster.
    Status: GET "/v1/status" [] cluster::status, BodyKind::Nothing => overview::Status;
    /// Shows the load of the last 15 minutes.
    History: GET "/v1/history" [NODE] cluster::history, BodyKind::Nothing => load::Load;
    /// Shows the identity and the rights of the caller.
    WhoAmI: GET "/v1/whoami" [] cluster::who_am_i, BodyKind::Nothing => cluster::Identity;
    /// Shows the limits for requests.
    Limits: GET "/v1/limits" [] cluster::limits, BodyKind::Nothing => cluster::Limits;
}

impl Route {
    pub fn parameters(&self) -> impl Iterator<Item = Parameter> {
        let is_write = self.method != "GET" && self.name != "BatchGet";
        let of_writes: &[Parameter] = if is_write { &[REASON, REASON_HEADER] } else { &[] };
        let is_numbered = self.own_parameters.iter().any(|parameter| parameter.name == SEQUENCE.name);
        let of_sequence: &[Parameter] = if is_numbered { &WITH_SEQUENCE } else { &[] };
        self.own_parameters.iter().chain(of_sequence).chain(of_writes).copied().chain([TIMEOUT])
    }

    /// The path of the same call in a keyspace, if this one is for a group.
    pub fn path_in_keyspace(&self) -> Option<String> {
        Some(format!("/v1/keyspaces/{{keyspace}}{}", self.path.strip_prefix("/v1/groups/{group}")?))
    }

    /// Reads a path of this route.
    pub fn matches<'p>(&self, path: &'p str) -> Option<PathParams<'p>> {
        let mut parts = path.splitn(self.path.split('/').count(), '/');
        let mut named = PathParams::default();
        let mut is_keyspace = false;
        for expected in self.path.split('/') {
            match (expected, parts.next()) {
                ("groups", Some("keyspaces")) => is_keyspace = true,
                ("{group}", group) if !is_keyspace => named.group = Some(group?),
                ("{group}" | "{keyspace}", name) => {
                    named.keyspace = Some(name.filter(|name| !name.contains('/'))?)
                }
                ("{key}" | "{owner}", key) => named.key = key.unwrap_or_default(),
                (_, part) if part == Some(expected) => {}
                _ => return None,
            }
        }
        Some(named)
    }
}

/// The variable parts of a path.
#[derive(Default)]
pub struct PathParams<'p> {
    pub group: Option<&'p str>,
    pub keyspace: Option<&'p str>,
    /// The rest of the path, which may be empty or contain slashes.
    pub key: &'p str,
}

pub fn find(method: &Method, path: &str) -> Result<&'static Route, ProblemDetails> {
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let here = ROUTES.iter().filter(|route| route.matches(path).is_some());
    if let Some(route) = here.clone().find(|route| route.method == method) {
        return Ok(route);
    }
    let allowed = here.map(|route| route.method).collect::<Vec<_>>().join(", ").replace("GET", "GET, HEAD");
    if allowed.is_empty() {
        let detail = "there is no such path; keys are at /v1/keyspaces/NAME/keys/KEY or /v1/groups/GROUP/keys/KEY, \
                      and /v1/openapi.json lists all calls";
        return Err(ProblemDetails::new(StatusCode::NOT_FOUND, "NO_SUCH_CALL", detail));
    }
    let detail = format!("this path takes {allowed}, not {method:.20}");
    Err(ProblemDetails::new(StatusCode::METHOD_NOT_ALLOWED, "NO_SUCH_CALL", detail)
        .with_header("allow", allowed))
}
