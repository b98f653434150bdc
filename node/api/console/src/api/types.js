// The JSON of the HTTP API, as far as the console uses it. /v1/openapi.json describes each field.

/**
 * @typedef {object} KeyNode
 * @property {string} key
 * @property {string} [key_base64]
 * @property {"value" | "dir" | "lock" | "lock_entry"} kind
 * @property {string} [value]
 * @property {string} [value_base64]
 * @property {number} create_index
 * @property {number} create_time_ms
 * @property {number} update_index
 * @property {number} update_time_ms
 * @property {number} [child_count]
 * @property {string} [owner]
 * @property {Label} [owner_label]
 * @property {number} [lag_ms]
 * @property {number} [ttl_remaining_ms]
 * @property {number} [ticket]
 * @property {number} [fencing_token]
 *
 * @typedef {{ nodes?: KeyNode[], next?: string, scanned?: number, discovered?: number, matched?: number }} KeyPage
 */

/**
 * @typedef {Pick<KeyNode, "key" | "key_base64" | "value" | "value_base64">} KeyValue
 * @typedef {{ content: string, keys: number, omitted: number, notes: string[] }} ExportResult
 * @typedef {KeyValue & { action: string, old?: KeyValue }} ImportChange
 * @typedef {Record<"created" | "changed" | "same" | "kept" | "moved" | "removed", number>} ImportCounts
 * @typedef {ImportCounts & Record<"growth_bytes" | "freed_bytes", number>} ImportTotals
 * @typedef {{ plan: string, unrecoverable?: boolean }} Planned
 * @typedef {ImportTotals & { file_format: string, changes: ImportChange[], notes: string[] } & Planned} ImportResult
 */

/**
 * @typedef {Pick<KeyNode, "key" | "key_base64">} KeyName
 * @typedef {Pick<KeyNode, "value" | "value_base64">} ValueText
 * @typedef {ValueText & { kind: "absent" | "value" | "dir" | "unknown" | "temporary", gap?: string }} KeyState
 * @typedef {KeyName & { action: string, before: KeyState, after: KeyState }} KeyEdit
 * @typedef {{ name?: string, identity?: string, host?: string }} Label
 * @typedef {KeyName & Record<"created" | "changed" | "removed", number>} FoldedWrite
 * @typedef {{ index: number, time_ms: number, author?: Label, reason?: string }} Write
 * @typedef {KeyEdit & Write & { folded?: FoldedWrite }} KeyChange
 * @typedef {{ removal_too_large?: boolean, refuses_unrecoverable?: boolean }} RemovalCheck
 * @typedef {RemovalCheck & { changes: KeyChange[], next?: string, horizon: { time_ms: number } }} ChangePage
 * @typedef {Record<"created" | "changed" | "removed" | "kept", number> & { excepted?: number }} PlanCounts
 * @typedef {PlanCounts & { changes: KeyEdit[], left_alone: KeyName[], warning?: string } & Planned} PlanResult
 */

/**
 * @typedef {{ prefix: string, groups?: number[], keyspaces?: string[], read: boolean, write: boolean }} Right
 *
 * @typedef {object} Caller
 * @property {string} identity
 * @property {"off" | "log" | "enforce"} mode
 * @property {boolean} [may_act_for_owners]
 * @property {string} [owner_prefix]
 * @property {number} [expires_ms]
 * @property {Right[]} rights
 */

/**
 * @typedef {object} Status
 * @property {string} [cluster_id]
 * @property {{ text: string }} [backups]
 * @property {number} node_id
 * @property {number} time_ms
 * @property {Problem[]} problems
 * @property {ClusterNode[]} nodes
 * @property {Keyspace[]} [keyspaces]
 * @property {Group} [catalog]
 * @property {Group[]} groups
 *
 * @typedef {{ severity: "error" | "warning", text: string, advice: string }} Problem
 */

/**
 * @typedef {object} ClusterNode
 * @property {number} id
 * @property {"up" | "draining" | "evicting" | "empty" | "down" | "unknown"} state
 * @property {string} address
 * @property {string} [version]
 * @property {number} [uptime_ms]
 * @property {number} [replicas]
 * @property {number} [leaders]
 * @property {number} [disk_free_bytes]
 * @property {number} [memory_bytes]
 * @property {number} [memory_limit_bytes]
 * @property {string} [zone]
 */

/** @typedef {{ operations_per_second?: number, bytes_per_second?: number }} Rates */

/**
 * @typedef {object} Keyspace
 * @property {string} name
 * @property {"creating" | "ready" | "destroying"} state
 * @property {Group["state"]} health
 * @property {number} partition_depth
 * @property {number} used_bytes
 * @property {number} [answers_bytes]
 * @property {number} [watches]
 * @property {number} [load_millicores]
 * @property {number} [operations_per_second]
 * @property {number} [bytes_per_second]
 * @property {Rates} [rate_limits]
 * @property {boolean} [is_paced]
 * @property {string} [growth]
 * @property {number} [quota_bytes]
 * @property {{ age_ms: number, size_bytes: number }} [history]
 * @property {Group[]} shards
 */

/**
 * @typedef {object} Group
 * @property {number} id
 * @property {"ok" | "degraded" | "unavailable"} state
 * @property {number} [leader]
 * @property {number} [keys]
 * @property {number} [bytes]
 * @property {number} [temporary]
 * @property {Replica[]} replicas
 */

/**
 * @typedef {object} Replica
 * @property {number} node
 * @property {"leader" | "follower" | "learner"} role
 * @property {"ok" | "lagging" | "away" | "stopped"} state
 * @property {number} [lag]
 * @property {"unchecked" | "sound" | "damaged" | "disputed"} [integrity]
 */

/**
 * @typedef {`${"write" | "read"}${"s_per_second" | "_p50_ms" | "_p99_ms"}` | "disk_free_bytes" | "memory_bytes"} Metric
 * @typedef {{ failures_per_second?: number, failures?: { reason: string, per_second: number }[] }} Failures
 * @typedef {{ busiest_groups?: { group: number, per_second: number }[] }} Groups
 * @typedef {{ time_ms: number } & Partial<Record<Metric, number>> & Failures & Groups} Sample
 * @typedef {{ interval_ms: number, time_ms: number, samples: Sample[] }} History
 */

export {};
