//! The query parameters and headers of requests.

/// A parameter of some routes.
#[derive(Clone, Copy)]
pub struct Parameter {
    pub name: &'static str,
    pub kind: Kind,
    pub is_required: bool,
    pub about: &'static str,
}

/// The type of a parameter. All kinds but `Header` are in the query.
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    /// `?name`, or with `true` or `false`.
    Flag,
    /// A number between these inclusive bounds.
    Number(u64, u64),
    /// A duration like `30s`.
    Time,
    Text,
    /// Text that can be given several times.
    Texts,
    /// Text with blanks, which forms and curl encode as `+`.
    Prose,
    Choice(&'static [&'static str]),
    Header,
}

impl Parameter {
    pub const fn required(self) -> Parameter {
        Parameter { is_required: true, ..self }
    }
}

/// The most items in a page.
pub const LIMIT_MAX: u32 = 10_000;

/// Calls for a group do not take these.
pub const FOR_KEYSPACES: [Parameter; 3] = [CURSOR, ALLOW_MISSING, PARTITION];

/// A route that lists `SEQUENCE` takes these too.
pub const WITH_SEQUENCE: [Parameter; 2] = [CLIENT, ACKNOWLEDGED_BELOW];

macro_rules! parameters {
    ($(#[doc = $about:literal] $constant:ident = $name:literal, $kind:expr;)*) => {$(
        pub const $constant: Parameter =
            Parameter { name: $name, kind: $kind, is_required: false, about: $about.trim_ascii() };
    )*};
}

parameters! {
    /// How long the node waits for the group. Default: `limits.request_timeout_ms`.
    TIMEOUT = "timeout", Kind::Time;
    /// How fresh the read must be.
    CONSISTENCY = "consistency", Kind::Choice(&["linearizable", "lease", "stale"]);
    /// JSON, or the value itself and a listing as text. If it is not sent, `Accept` decides.
    FORMAT = "format", Kind::Choice(&["json", "raw"]);
    /// Omits the values from JSON, listings and events.
    KEYS_ONLY = "keys_only", Kind::Flag;
    /// Everything below the directory.
    RECURSIVE = "recursive", Kind::Flag;
    /// Removes keys even if the history cannot hold them, so that no rollback brings them back.
    UNRECOVERABLE = "unrecoverable", Kind::Flag;
    /// Maximum number of nodes or changes in a page. Default: 1,000, but a listing as text is then whole or refused.
    LIMIT = "limit", Kind::Number(1, LIMIT_MAX as u64);
    /// The page begins after this: `next` of the previous page or, in a directory of the present, any key below it.
    AFTER = "after", Kind::Text;
    /// Number of nodes to leave out before the page.
    SKIP = "skip", Kind::Number(0, u32::MAX as u64);
    /// Only nodes whose path below the directory contains this, in any ASCII case.
    SEARCH = "search", Kind::Text;
    /// Only temporary nodes and lock entries.
    TEMPORARY = "temporary", Kind::Flag;
    /// Counts the nodes instead of returning them.
    COUNT = "count", Kind::Flag;
    /// As it was at this moment: an age like `2h`, an RFC 3339 time with its zone, or an index. The keyspace must keep a history.
    AT = "at", Kind::Text;
    /// The moment of `before`: an age like `2h`, an RFC 3339 time with its zone, or an index.
    FROM_MOMENT = "from", Kind::Text;
    /// The moment of `after`: an age like `2h`, an RFC 3339 time with its zone, or an index. For a diff, the default is now.
    TO_MOMENT = "to", Kind::Text;
    /// Leaves out later changes: an age like `2h`, or an RFC 3339 time with its zone.
    UNTIL = "until", Kind::Text;
    /// Only the changes that have removed a key.
    REMOVALS_ONLY = "removals_only", Kind::Flag;
    /// A write that has more than this many of the selected changes is listed as one, with `folded`.
    FOLD_ABOVE = "fold_above", Kind::Number(1, 10_000);
    /// Only the changes with this index, which unfolds a write.
    WRITE_INDEX = "index", Kind::Number(1, u64::MAX);
    /// Asks for `removal_too_large` and `refuses_unrecoverable`.
    CHECK_REMOVAL = "check_removal", Kind::Flag;
    /// A full key that is left out, with everything below it. It can be given up to 1,000 times.
    EXCEPT = "except", Kind::Texts;
    /// Each page is read at its own moment, so a key that moves meanwhile can be missing or appear twice.
    LIVE = "live", Kind::Flag;
    /// The new key.
    TO_KEY = "to", Kind::Text;
    /// If the new key exists: `refuse` (the default), `merge` to overwrite what both have, or `replace` to remove the rest too.
    EXISTING = "existing", Kind::Choice(&["refuse", "merge", "replace"]);
    /// Sends every change, or the latest state, as server-sent events.
    WATCH = "watch", Kind::Choice(&["", "events", "state"]);
    /// First index whose events a watch sends. Default: only new ones.
    FROM = "from", Kind::Number(0, u64::MAX);
    /// Instead of `from`, for a directory above the partitions: `cursor` of its listing, or the id of an event.
    CURSOR = "cursor", Kind::Text;
    /// A watch above the partitions goes on while some shards fail, and names them in events of the type `missing`.
    ALLOW_MISSING = "allow_missing", Kind::Flag;
    /// Only the shard that has this key, instead of all shards. A removal covers only the partition of the key.
    PARTITION = "partition", Kind::Text;
    /// Creates missing parent directories.
    PARENTS = "parents", Kind::Flag;
    /// A value may be empty.
    ALLOW_EMPTY = "allow_empty", Kind::Flag;
    /// Creates a directory. The body must be empty.
    DIR = "dir", Kind::Flag;
    /// The node expires after this time unless it is renewed.
    TTL = "ttl", Kind::Time;
    /// The owner of temporary nodes and locks: a name, or an id of 32 hex digits.
    OWNER = "owner", Kind::Text;
    /// Acts for the owner with this id, whatever its identity. Under enforced rules, this needs the right to operate.
    AS_OWNER = "as_owner", Kind::Text;
    /// Only while this grant holds its lock: the `guard` of the grant, or `LOCK:FENCING_TOKEN`.
    GUARD = "guard", Kind::Text;
    /// How long the grant lasts unless it is renewed. Default: 30s, and for a renewal as long as before.
    HOLD = "hold", Kind::Time;
    /// How long to wait in the queue of the lock, up to 1h. Default: 0s.
    WAIT = "wait", Kind::Time;
    /// Only the node with this id.
    NODE = "node", Kind::Number(1, u64::MAX);
    /// `json` (the default of an export), `jsonl`, `yaml`, `env`, `properties` or `consul`; to import also `toml`, `csv` or `etcd`.
    FILE_FORMAT = "file_format", Kind::Text;
    /// Helps to recognize the format.
    FILE_NAME = "file_name", Kind::Text;
    /// The encoding of a file without a byte-order mark, like `latin1`. Default: UTF-8.
    ENCODING = "encoding", Kind::Text;
    /// What separates levels in the keys of the file, like `/`.
    SEPARATOR = "separator", Kind::Text;
    /// Every key in the file begins with this.
    PREFIX = "prefix", Kind::Text;
    /// Every key in the file begins with this, and loses it.
    STRIP_PREFIX = "strip_prefix", Kind::Text;
    /// Reads only this document of a YAML or properties file, instead of merging them.
    DOCUMENT = "document", Kind::Number(1, u32::MAX as u64);
    /// The active profiles of Spring Boot, with commas between them. Default: those that the file activates.
    PROFILE = "profile", Kind::Text;
    /// In nested JSON and YAML, a directory with exactly the children `0` to `n`, or with none, becomes a list.
    LISTS = "lists", Kind::Flag;
    /// Only reports what would change.
    DRY_RUN = "dry_run", Kind::Flag;
    /// Reports whole values in `changes`, instead of their first 256 bytes.
    WHOLE_VALUES = "whole_values", Kind::Flag;
    /// Overwrites no key.
    IF_ABSENT = "if_absent", Kind::Flag;
    /// After all writes, removes the permanent keys that the file lacks. It needs `plan` or `dry_run`.
    PRUNE = "prune", Kind::Flag;
    /// Writes all keys in one step, or none.
    ATOMIC = "atomic", Kind::Flag;
    /// Only if the changes are still those of the dry run that has returned this.
    PLAN = "plan", Kind::Text;
    /// Why the caller writes, for the history and the audit. At most 512 bytes.
    REASON = "reason", Kind::Prose;
    /// The same as `reason`, percent-encoded.
    REASON_HEADER = "Dtkv-Reason", Kind::Header;
    /// Only if the node has this ETag or, with `*`, exists.
    IF_MATCH = "If-Match", Kind::Header;
    /// Only if the node does not have this ETag or, with `*`, does not exist.
    IF_NONE_MATCH = "If-None-Match", Kind::Header;
    /// The same request with the same key happens only once.
    IDEMPOTENCY_KEY = "Idempotency-Key", Kind::Header;
    /// With `sequence`: a name for this process, like a random UUID. It is new at each start.
    CLIENT = "client", Kind::Text;
    /// The number of this write among those of `client`, from 1. A retry keeps it, and the write happens only once.
    SEQUENCE = "sequence", Kind::Number(1, u64::MAX - 1);
    /// With `sequence`: the lowest one that `client` may still send. The store drops the answers below it.
    ACKNOWLEDGED_BELOW = "acknowledged_below", Kind::Number(0, u64::MAX - 1);
    /// A watch continues after this event.
    LAST_EVENT_ID = "Last-Event-ID", Kind::Header;
}
