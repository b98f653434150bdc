from dtkv.v1 import kv_pb2 as _kv_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Role(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLE_UNSPECIFIED: _ClassVar[Role]
    LEADER: _ClassVar[Role]
    FOLLOWER: _ClassVar[Role]
    CANDIDATE: _ClassVar[Role]
    LEARNER: _ClassVar[Role]
    SHUTDOWN: _ClassVar[Role]

class Integrity(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INTEGRITY_UNSPECIFIED: _ClassVar[Integrity]
    INTEGRITY_SOUND: _ClassVar[Integrity]
    INTEGRITY_DAMAGED: _ClassVar[Integrity]
    INTEGRITY_DISPUTED: _ClassVar[Integrity]
ROLE_UNSPECIFIED: Role
LEADER: Role
FOLLOWER: Role
CANDIDATE: Role
LEARNER: Role
SHUTDOWN: Role
INTEGRITY_UNSPECIFIED: Integrity
INTEGRITY_SOUND: Integrity
INTEGRITY_DAMAGED: Integrity
INTEGRITY_DISPUTED: Integrity

class IdentityRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class IdentityResponse(_message.Message):
    __slots__ = ("cluster_id", "node_id", "incarnation", "version", "disk_format_version", "operator_epoch", "draining", "evicting_leaders", "durability", "address", "uptime_ms", "groups", "leaders", "disk_free_bytes", "disk_reserve_bytes", "disk_low", "memory_bytes", "problems", "memory_limit_bytes", "memory_low", "tls", "access", "states_set_aside", "resigned_recently", "backups", "knows_catalog", "unoptimized", "restore", "awaits_restore", "known_groups", "health", "next_first_index", "zone", "load", "headroom", "marks_temp_events")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    DISK_FORMAT_VERSION_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_EPOCH_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    EVICTING_LEADERS_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    UPTIME_MS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    LEADERS_FIELD_NUMBER: _ClassVar[int]
    DISK_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_RESERVE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_LOW_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LOW_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    STATES_SET_ASIDE_FIELD_NUMBER: _ClassVar[int]
    RESIGNED_RECENTLY_FIELD_NUMBER: _ClassVar[int]
    BACKUPS_FIELD_NUMBER: _ClassVar[int]
    KNOWS_CATALOG_FIELD_NUMBER: _ClassVar[int]
    UNOPTIMIZED_FIELD_NUMBER: _ClassVar[int]
    RESTORE_FIELD_NUMBER: _ClassVar[int]
    AWAITS_RESTORE_FIELD_NUMBER: _ClassVar[int]
    KNOWN_GROUPS_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    HEADROOM_FIELD_NUMBER: _ClassVar[int]
    MARKS_TEMP_EVENTS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    node_id: int
    incarnation: str
    version: str
    disk_format_version: int
    operator_epoch: int
    draining: bool
    evicting_leaders: bool
    durability: str
    address: _kv_pb2.NodeAddress
    uptime_ms: int
    groups: int
    leaders: int
    disk_free_bytes: int
    disk_reserve_bytes: int
    disk_low: bool
    memory_bytes: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    memory_limit_bytes: int
    memory_low: bool
    tls: TlsState
    access: AccessState
    states_set_aside: int
    resigned_recently: bool
    backups: BackupHistory
    knows_catalog: bool
    unoptimized: bool
    restore: RestoreState
    awaits_restore: bool
    known_groups: _containers.RepeatedCompositeFieldContainer[KnownGroup]
    health: NodeHealth
    next_first_index: int
    zone: str
    load: NodeLoad
    headroom: Headroom
    marks_temp_events: bool
    def __init__(self, cluster_id: _Optional[str] = ..., node_id: _Optional[int] = ..., incarnation: _Optional[str] = ..., version: _Optional[str] = ..., disk_format_version: _Optional[int] = ..., operator_epoch: _Optional[int] = ..., draining: _Optional[bool] = ..., evicting_leaders: _Optional[bool] = ..., durability: _Optional[str] = ..., address: _Optional[_Union[_kv_pb2.NodeAddress, _Mapping]] = ..., uptime_ms: _Optional[int] = ..., groups: _Optional[int] = ..., leaders: _Optional[int] = ..., disk_free_bytes: _Optional[int] = ..., disk_reserve_bytes: _Optional[int] = ..., disk_low: _Optional[bool] = ..., memory_bytes: _Optional[int] = ..., problems: _Optional[_Iterable[str]] = ..., memory_limit_bytes: _Optional[int] = ..., memory_low: _Optional[bool] = ..., tls: _Optional[_Union[TlsState, _Mapping]] = ..., access: _Optional[_Union[AccessState, _Mapping]] = ..., states_set_aside: _Optional[int] = ..., resigned_recently: _Optional[bool] = ..., backups: _Optional[_Union[BackupHistory, _Mapping]] = ..., knows_catalog: _Optional[bool] = ..., unoptimized: _Optional[bool] = ..., restore: _Optional[_Union[RestoreState, _Mapping]] = ..., awaits_restore: _Optional[bool] = ..., known_groups: _Optional[_Iterable[_Union[KnownGroup, _Mapping]]] = ..., health: _Optional[_Union[NodeHealth, _Mapping]] = ..., next_first_index: _Optional[int] = ..., zone: _Optional[str] = ..., load: _Optional[_Union[NodeLoad, _Mapping]] = ..., headroom: _Optional[_Union[Headroom, _Mapping]] = ..., marks_temp_events: _Optional[bool] = ...) -> None: ...

class Headroom(_message.Message):
    __slots__ = ("memory_bytes", "disk_bytes")
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_BYTES_FIELD_NUMBER: _ClassVar[int]
    memory_bytes: int
    disk_bytes: int
    def __init__(self, memory_bytes: _Optional[int] = ..., disk_bytes: _Optional[int] = ...) -> None: ...

class NodeLoad(_message.Message):
    __slots__ = ("processor_percent", "busy_ms", "groups")
    PROCESSOR_PERCENT_FIELD_NUMBER: _ClassVar[int]
    BUSY_MS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    processor_percent: int
    busy_ms: int
    groups: _containers.RepeatedCompositeFieldContainer[GroupLoad]
    def __init__(self, processor_percent: _Optional[int] = ..., busy_ms: _Optional[int] = ..., groups: _Optional[_Iterable[_Union[GroupLoad, _Mapping]]] = ...) -> None: ...

class GroupLoad(_message.Message):
    __slots__ = ("group_id", "operations_per_second")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    operations_per_second: int
    def __init__(self, group_id: _Optional[int] = ..., operations_per_second: _Optional[int] = ...) -> None: ...

class NodeHealth(_message.Message):
    __slots__ = ("stopping", "disk_wait_ms", "disk_stalled", "replicas_gone_back", "overload", "certificate_problem", "rules_problem", "links", "rules_warning", "keyspaces", "sync_ms", "storage_problem", "connections", "connections_max", "duplicates", "fenced", "enforces_rate_limits")
    STOPPING_FIELD_NUMBER: _ClassVar[int]
    DISK_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    DISK_STALLED_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_GONE_BACK_FIELD_NUMBER: _ClassVar[int]
    OVERLOAD_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    RULES_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    LINKS_FIELD_NUMBER: _ClassVar[int]
    RULES_WARNING_FIELD_NUMBER: _ClassVar[int]
    KEYSPACES_FIELD_NUMBER: _ClassVar[int]
    SYNC_MS_FIELD_NUMBER: _ClassVar[int]
    STORAGE_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_MAX_FIELD_NUMBER: _ClassVar[int]
    DUPLICATES_FIELD_NUMBER: _ClassVar[int]
    FENCED_FIELD_NUMBER: _ClassVar[int]
    ENFORCES_RATE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    stopping: bool
    disk_wait_ms: int
    disk_stalled: bool
    replicas_gone_back: int
    overload: str
    certificate_problem: str
    rules_problem: str
    links: _containers.RepeatedCompositeFieldContainer[PeerLink]
    rules_warning: str
    keyspaces: _containers.RepeatedCompositeFieldContainer[KeyspaceActivity]
    sync_ms: int
    storage_problem: str
    connections: int
    connections_max: int
    duplicates: _containers.RepeatedCompositeFieldContainer[DuplicateNode]
    fenced: bool
    enforces_rate_limits: bool
    def __init__(self, stopping: _Optional[bool] = ..., disk_wait_ms: _Optional[int] = ..., disk_stalled: _Optional[bool] = ..., replicas_gone_back: _Optional[int] = ..., overload: _Optional[str] = ..., certificate_problem: _Optional[str] = ..., rules_problem: _Optional[str] = ..., links: _Optional[_Iterable[_Union[PeerLink, _Mapping]]] = ..., rules_warning: _Optional[str] = ..., keyspaces: _Optional[_Iterable[_Union[KeyspaceActivity, _Mapping]]] = ..., sync_ms: _Optional[int] = ..., storage_problem: _Optional[str] = ..., connections: _Optional[int] = ..., connections_max: _Optional[int] = ..., duplicates: _Optional[_Iterable[_Union[DuplicateNode, _Mapping]]] = ..., fenced: _Optional[bool] = ..., enforces_rate_limits: _Optional[bool] = ...) -> None: ...

class DuplicateNode(_message.Message):
    __slots__ = ("node_id", "accepted_address", "refused_address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    accepted_address: str
    refused_address: str
    def __init__(self, node_id: _Optional[int] = ..., accepted_address: _Optional[str] = ..., refused_address: _Optional[str] = ...) -> None: ...

class KeyspaceActivity(_message.Message):
    __slots__ = ("number", "inflight_bytes", "watches", "watch_bytes", "load_millicores", "paced", "operations_per_second", "bytes_per_second")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    INFLIGHT_BYTES_FIELD_NUMBER: _ClassVar[int]
    WATCHES_FIELD_NUMBER: _ClassVar[int]
    WATCH_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOAD_MILLICORES_FIELD_NUMBER: _ClassVar[int]
    PACED_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    number: int
    inflight_bytes: int
    watches: int
    watch_bytes: int
    load_millicores: int
    paced: bool
    operations_per_second: int
    bytes_per_second: int
    def __init__(self, number: _Optional[int] = ..., inflight_bytes: _Optional[int] = ..., watches: _Optional[int] = ..., watch_bytes: _Optional[int] = ..., load_millicores: _Optional[int] = ..., paced: _Optional[bool] = ..., operations_per_second: _Optional[int] = ..., bytes_per_second: _Optional[int] = ...) -> None: ...

class PeerLink(_message.Message):
    __slots__ = ("node_id", "connected", "unanswered_ms", "failure", "last_contact_ms", "lookup_problem", "clock_offset_ms")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CONNECTED_FIELD_NUMBER: _ClassVar[int]
    UNANSWERED_MS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    LAST_CONTACT_MS_FIELD_NUMBER: _ClassVar[int]
    LOOKUP_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    CLOCK_OFFSET_MS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    connected: bool
    unanswered_ms: int
    failure: str
    last_contact_ms: int
    lookup_problem: str
    clock_offset_ms: int
    def __init__(self, node_id: _Optional[int] = ..., connected: _Optional[bool] = ..., unanswered_ms: _Optional[int] = ..., failure: _Optional[str] = ..., last_contact_ms: _Optional[int] = ..., lookup_problem: _Optional[str] = ..., clock_offset_ms: _Optional[int] = ...) -> None: ...

class TlsState(_message.Message):
    __slots__ = ("mode", "cluster", "not_after", "certificate", "issuer", "authorities", "problem", "plaintext", "encrypted", "expiring_ca")
    MODE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    AUTHORITIES_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    PLAINTEXT_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    EXPIRING_CA_FIELD_NUMBER: _ClassVar[int]
    mode: str
    cluster: str
    not_after: int
    certificate: str
    issuer: str
    authorities: _containers.RepeatedScalarFieldContainer[str]
    problem: str
    plaintext: ClientConnections
    encrypted: ClientConnections
    expiring_ca: str
    def __init__(self, mode: _Optional[str] = ..., cluster: _Optional[str] = ..., not_after: _Optional[int] = ..., certificate: _Optional[str] = ..., issuer: _Optional[str] = ..., authorities: _Optional[_Iterable[str]] = ..., problem: _Optional[str] = ..., plaintext: _Optional[_Union[ClientConnections, _Mapping]] = ..., encrypted: _Optional[_Union[ClientConnections, _Mapping]] = ..., expiring_ca: _Optional[str] = ...) -> None: ...

class ClientConnections(_message.Message):
    __slots__ = ("open", "idle_ms", "addresses")
    OPEN_FIELD_NUMBER: _ClassVar[int]
    IDLE_MS_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    open: int
    idle_ms: int
    addresses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, open: _Optional[int] = ..., idle_ms: _Optional[int] = ..., addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class AccessState(_message.Message):
    __slots__ = ("mode", "file_hash", "problem", "open_operate", "supports_oidc")
    MODE_FIELD_NUMBER: _ClassVar[int]
    FILE_HASH_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    OPEN_OPERATE_FIELD_NUMBER: _ClassVar[int]
    SUPPORTS_OIDC_FIELD_NUMBER: _ClassVar[int]
    mode: str
    file_hash: str
    problem: str
    open_operate: bool
    supports_oidc: bool
    def __init__(self, mode: _Optional[str] = ..., file_hash: _Optional[str] = ..., problem: _Optional[str] = ..., open_operate: _Optional[bool] = ..., supports_oidc: _Optional[bool] = ...) -> None: ...

class WhoAmIRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class WhoAmIResponse(_message.Message):
    __slots__ = ("identity", "mode", "rules", "may_operate", "owner_prefix", "not_after", "fingerprint")
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    MAY_OPERATE_FIELD_NUMBER: _ClassVar[int]
    OWNER_PREFIX_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    identity: str
    mode: str
    rules: _containers.RepeatedScalarFieldContainer[str]
    may_operate: bool
    owner_prefix: bytes
    not_after: int
    fingerprint: str
    def __init__(self, identity: _Optional[str] = ..., mode: _Optional[str] = ..., rules: _Optional[_Iterable[str]] = ..., may_operate: _Optional[bool] = ..., owner_prefix: _Optional[bytes] = ..., not_after: _Optional[int] = ..., fingerprint: _Optional[str] = ...) -> None: ...

class LimitsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class LimitsResponse(_message.Message):
    __slots__ = ("key_bytes_max", "value_bytes_max", "batch_items_max", "batch_bytes_max", "list_bytes_max", "frame_ops_max", "frame_bytes_max", "request_bytes_max", "inflight_bytes_max", "streams_per_connection_max", "request_timeout_ms", "answer_bytes_max", "sessions_max", "session_answers_max", "session_bytes_max", "sessions_bytes_max", "session_idle_ms", "ttl_ms_max", "lock_key_bytes_max", "watches_per_stream_max", "watches_max", "watch_window_bytes", "watch_history_bytes_max")
    KEY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    VALUE_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    BATCH_ITEMS_MAX_FIELD_NUMBER: _ClassVar[int]
    BATCH_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    LIST_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    FRAME_OPS_MAX_FIELD_NUMBER: _ClassVar[int]
    FRAME_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    REQUEST_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    INFLIGHT_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    STREAMS_PER_CONNECTION_MAX_FIELD_NUMBER: _ClassVar[int]
    REQUEST_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_MAX_FIELD_NUMBER: _ClassVar[int]
    SESSION_ANSWERS_MAX_FIELD_NUMBER: _ClassVar[int]
    SESSION_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    SESSION_IDLE_MS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_MAX_FIELD_NUMBER: _ClassVar[int]
    LOCK_KEY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    WATCHES_PER_STREAM_MAX_FIELD_NUMBER: _ClassVar[int]
    WATCHES_MAX_FIELD_NUMBER: _ClassVar[int]
    WATCH_WINDOW_BYTES_FIELD_NUMBER: _ClassVar[int]
    WATCH_HISTORY_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    key_bytes_max: int
    value_bytes_max: int
    batch_items_max: int
    batch_bytes_max: int
    list_bytes_max: int
    frame_ops_max: int
    frame_bytes_max: int
    request_bytes_max: int
    inflight_bytes_max: int
    streams_per_connection_max: int
    request_timeout_ms: int
    answer_bytes_max: int
    sessions_max: int
    session_answers_max: int
    session_bytes_max: int
    sessions_bytes_max: int
    session_idle_ms: int
    ttl_ms_max: int
    lock_key_bytes_max: int
    watches_per_stream_max: int
    watches_max: int
    watch_window_bytes: int
    watch_history_bytes_max: int
    def __init__(self, key_bytes_max: _Optional[int] = ..., value_bytes_max: _Optional[int] = ..., batch_items_max: _Optional[int] = ..., batch_bytes_max: _Optional[int] = ..., list_bytes_max: _Optional[int] = ..., frame_ops_max: _Optional[int] = ..., frame_bytes_max: _Optional[int] = ..., request_bytes_max: _Optional[int] = ..., inflight_bytes_max: _Optional[int] = ..., streams_per_connection_max: _Optional[int] = ..., request_timeout_ms: _Optional[int] = ..., answer_bytes_max: _Optional[int] = ..., sessions_max: _Optional[int] = ..., session_answers_max: _Optional[int] = ..., session_bytes_max: _Optional[int] = ..., sessions_bytes_max: _Optional[int] = ..., session_idle_ms: _Optional[int] = ..., ttl_ms_max: _Optional[int] = ..., lock_key_bytes_max: _Optional[int] = ..., watches_per_stream_max: _Optional[int] = ..., watches_max: _Optional[int] = ..., watch_window_bytes: _Optional[int] = ..., watch_history_bytes_max: _Optional[int] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups",)
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[GroupStatus]
    def __init__(self, groups: _Optional[_Iterable[_Union[GroupStatus, _Mapping]]] = ...) -> None: ...

class GroupStatusRequest(_message.Message):
    __slots__ = ("group_id", "confirm")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    confirm: bool
    def __init__(self, group_id: _Optional[int] = ..., confirm: _Optional[bool] = ...) -> None: ...

class GroupStatus(_message.Message):
    __slots__ = ("group_id", "node_id", "role", "term", "leader_id", "voters", "learners", "outgoing_voters", "config_index", "last_index", "commit_index", "applied_index", "purged_index", "log_bytes", "tree_bytes", "tree_nodes", "peers", "confirmed", "parked", "config_committed", "last_contact_ms", "ready", "failure", "history_bytes", "gone_back", "last_term", "integrity", "integrity_detail", "compared_index", "starved", "unloaded_bytes", "generation", "origin", "changed_at_ms", "of_keyspaces", "shard", "used_bytes", "answers_bytes", "copied_answers_bytes", "marker_bytes", "pinned_ms", "commit_wait_ms", "first_index", "largest_partition", "busiest_partition", "history", "bytes_by_hash", "large_partitions")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_FIELD_NUMBER: _ClassVar[int]
    OUTGOING_VOTERS_FIELD_NUMBER: _ClassVar[int]
    CONFIG_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    PURGED_INDEX_FIELD_NUMBER: _ClassVar[int]
    LOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    TREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    TREE_NODES_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    CONFIG_COMMITTED_FIELD_NUMBER: _ClassVar[int]
    LAST_CONTACT_MS_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    HISTORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    GONE_BACK_FIELD_NUMBER: _ClassVar[int]
    LAST_TERM_FIELD_NUMBER: _ClassVar[int]
    INTEGRITY_FIELD_NUMBER: _ClassVar[int]
    INTEGRITY_DETAIL_FIELD_NUMBER: _ClassVar[int]
    COMPARED_INDEX_FIELD_NUMBER: _ClassVar[int]
    STARVED_FIELD_NUMBER: _ClassVar[int]
    UNLOADED_BYTES_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    CHANGED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    OF_KEYSPACES_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPIED_ANSWERS_BYTES_FIELD_NUMBER: _ClassVar[int]
    MARKER_BYTES_FIELD_NUMBER: _ClassVar[int]
    PINNED_MS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LARGEST_PARTITION_FIELD_NUMBER: _ClassVar[int]
    BUSIEST_PARTITION_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    BYTES_BY_HASH_FIELD_NUMBER: _ClassVar[int]
    LARGE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    node_id: int
    role: Role
    term: int
    leader_id: int
    voters: _containers.RepeatedScalarFieldContainer[int]
    learners: _containers.RepeatedScalarFieldContainer[int]
    outgoing_voters: _containers.RepeatedScalarFieldContainer[int]
    config_index: int
    last_index: int
    commit_index: int
    applied_index: int
    purged_index: int
    log_bytes: int
    tree_bytes: int
    tree_nodes: int
    peers: _containers.RepeatedCompositeFieldContainer[PeerProgress]
    confirmed: bool
    parked: bool
    config_committed: bool
    last_contact_ms: int
    ready: bool
    failure: str
    history_bytes: int
    gone_back: bool
    last_term: int
    integrity: Integrity
    integrity_detail: str
    compared_index: int
    starved: bool
    unloaded_bytes: int
    generation: int
    origin: GroupOrigin
    changed_at_ms: int
    of_keyspaces: bool
    shard: Shard
    used_bytes: int
    answers_bytes: int
    copied_answers_bytes: int
    marker_bytes: int
    pinned_ms: int
    commit_wait_ms: int
    first_index: int
    largest_partition: bytes
    busiest_partition: bytes
    history: HistoryStatus
    bytes_by_hash: _containers.RepeatedScalarFieldContainer[int]
    large_partitions: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, group_id: _Optional[int] = ..., node_id: _Optional[int] = ..., role: _Optional[_Union[Role, str]] = ..., term: _Optional[int] = ..., leader_id: _Optional[int] = ..., voters: _Optional[_Iterable[int]] = ..., learners: _Optional[_Iterable[int]] = ..., outgoing_voters: _Optional[_Iterable[int]] = ..., config_index: _Optional[int] = ..., last_index: _Optional[int] = ..., commit_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., purged_index: _Optional[int] = ..., log_bytes: _Optional[int] = ..., tree_bytes: _Optional[int] = ..., tree_nodes: _Optional[int] = ..., peers: _Optional[_Iterable[_Union[PeerProgress, _Mapping]]] = ..., confirmed: _Optional[bool] = ..., parked: _Optional[bool] = ..., config_committed: _Optional[bool] = ..., last_contact_ms: _Optional[int] = ..., ready: _Optional[bool] = ..., failure: _Optional[str] = ..., history_bytes: _Optional[int] = ..., gone_back: _Optional[bool] = ..., last_term: _Optional[int] = ..., integrity: _Optional[_Union[Integrity, str]] = ..., integrity_detail: _Optional[str] = ..., compared_index: _Optional[int] = ..., starved: _Optional[bool] = ..., unloaded_bytes: _Optional[int] = ..., generation: _Optional[int] = ..., origin: _Optional[_Union[GroupOrigin, _Mapping]] = ..., changed_at_ms: _Optional[int] = ..., of_keyspaces: _Optional[bool] = ..., shard: _Optional[_Union[Shard, _Mapping]] = ..., used_bytes: _Optional[int] = ..., answers_bytes: _Optional[int] = ..., copied_answers_bytes: _Optional[int] = ..., marker_bytes: _Optional[int] = ..., pinned_ms: _Optional[int] = ..., commit_wait_ms: _Optional[int] = ..., first_index: _Optional[int] = ..., largest_partition: _Optional[bytes] = ..., busiest_partition: _Optional[bytes] = ..., history: _Optional[_Union[HistoryStatus, _Mapping]] = ..., bytes_by_hash: _Optional[_Iterable[int]] = ..., large_partitions: _Optional[_Iterable[bytes]] = ...) -> None: ...

class PeerProgress(_message.Message):
    __slots__ = ("node_id", "match_index", "last_contact_ms", "snapshot_in_flight", "snapshot_sent_bytes")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    MATCH_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_CONTACT_MS_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_SENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    match_index: int
    last_contact_ms: int
    snapshot_in_flight: bool
    snapshot_sent_bytes: int
    def __init__(self, node_id: _Optional[int] = ..., match_index: _Optional[int] = ..., last_contact_ms: _Optional[int] = ..., snapshot_in_flight: _Optional[bool] = ..., snapshot_sent_bytes: _Optional[int] = ...) -> None: ...

class ListNodesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListNodesResponse(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeStatus]
    def __init__(self, nodes: _Optional[_Iterable[_Union[NodeStatus, _Mapping]]] = ...) -> None: ...

class NodeStatus(_message.Message):
    __slots__ = ("address", "connected", "tombstone", "last_contact_ms", "self")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    CONNECTED_FIELD_NUMBER: _ClassVar[int]
    TOMBSTONE_FIELD_NUMBER: _ClassVar[int]
    LAST_CONTACT_MS_FIELD_NUMBER: _ClassVar[int]
    SELF_FIELD_NUMBER: _ClassVar[int]
    address: _kv_pb2.NodeAddress
    connected: bool
    tombstone: bool
    last_contact_ms: int
    self: bool
    def __init__(self_, address: _Optional[_Union[_kv_pb2.NodeAddress, _Mapping]] = ..., connected: _Optional[bool] = ..., tombstone: _Optional[bool] = ..., last_contact_ms: _Optional[int] = ..., self: _Optional[bool] = ...) -> None: ...

class AddNodesRequest(_message.Message):
    __slots__ = ("epoch", "nodes")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    nodes: _containers.RepeatedCompositeFieldContainer[_kv_pb2.NodeAddress]
    def __init__(self, epoch: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[_kv_pb2.NodeAddress, _Mapping]]] = ...) -> None: ...

class AddNodesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ExternalAddress(_message.Message):
    __slots__ = ("node_id", "address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    address: str
    def __init__(self, node_id: _Optional[int] = ..., address: _Optional[str] = ...) -> None: ...

class ListExternalAddressesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListExternalAddressesResponse(_message.Message):
    __slots__ = ("addresses",)
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    addresses: _containers.RepeatedCompositeFieldContainer[ExternalAddress]
    def __init__(self, addresses: _Optional[_Iterable[_Union[ExternalAddress, _Mapping]]] = ...) -> None: ...

class SetExternalAddressesRequest(_message.Message):
    __slots__ = ("epoch", "addresses")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    addresses: _containers.RepeatedCompositeFieldContainer[ExternalAddress]
    def __init__(self, epoch: _Optional[int] = ..., addresses: _Optional[_Iterable[_Union[ExternalAddress, _Mapping]]] = ...) -> None: ...

class SetExternalAddressesResponse(_message.Message):
    __slots__ = ("changed",)
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    changed: bool
    def __init__(self, changed: _Optional[bool] = ...) -> None: ...

class JoinClusterRequest(_message.Message):
    __slots__ = ("epoch", "cluster_id", "nodes")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    cluster_id: str
    nodes: _containers.RepeatedCompositeFieldContainer[_kv_pb2.NodeAddress]
    def __init__(self, epoch: _Optional[int] = ..., cluster_id: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[_kv_pb2.NodeAddress, _Mapping]]] = ...) -> None: ...

class JoinClusterResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BootstrapRequest(_message.Message):
    __slots__ = ("epoch", "cluster_id", "group_id", "members", "layout_hash", "preferred_leader")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    LAYOUT_HASH_FIELD_NUMBER: _ClassVar[int]
    PREFERRED_LEADER_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    cluster_id: str
    group_id: int
    members: _containers.RepeatedScalarFieldContainer[int]
    layout_hash: str
    preferred_leader: int
    def __init__(self, epoch: _Optional[int] = ..., cluster_id: _Optional[str] = ..., group_id: _Optional[int] = ..., members: _Optional[_Iterable[int]] = ..., layout_hash: _Optional[str] = ..., preferred_leader: _Optional[int] = ...) -> None: ...

class BootstrapResponse(_message.Message):
    __slots__ = ("created",)
    CREATED_FIELD_NUMBER: _ClassVar[int]
    created: bool
    def __init__(self, created: _Optional[bool] = ...) -> None: ...

class AddLearnerRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "node", "expected_config_index", "wait")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_CONFIG_INDEX_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    node: _kv_pb2.NodeAddress
    expected_config_index: int
    wait: bool
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., node: _Optional[_Union[_kv_pb2.NodeAddress, _Mapping]] = ..., expected_config_index: _Optional[int] = ..., wait: _Optional[bool] = ...) -> None: ...

class ChangeMembershipRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "expected_config_index", "voters", "learners")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_CONFIG_INDEX_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    LEARNERS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    expected_config_index: int
    voters: _containers.RepeatedScalarFieldContainer[int]
    learners: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., expected_config_index: _Optional[int] = ..., voters: _Optional[_Iterable[int]] = ..., learners: _Optional[_Iterable[int]] = ...) -> None: ...

class MembershipResponse(_message.Message):
    __slots__ = ("config_index",)
    CONFIG_INDEX_FIELD_NUMBER: _ClassVar[int]
    config_index: int
    def __init__(self, config_index: _Optional[int] = ...) -> None: ...

class TransferLeaderRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "to", "timeout_ms")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    to: int
    timeout_ms: int
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., to: _Optional[int] = ..., timeout_ms: _Optional[int] = ...) -> None: ...

class TransferLeaderResponse(_message.Message):
    __slots__ = ("leader_id", "term", "pinned_ms")
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    PINNED_MS_FIELD_NUMBER: _ClassVar[int]
    leader_id: int
    term: int
    pinned_ms: int
    def __init__(self, leader_id: _Optional[int] = ..., term: _Optional[int] = ..., pinned_ms: _Optional[int] = ...) -> None: ...

class SetLeaderEvictionRequest(_message.Message):
    __slots__ = ("epoch", "ttl_ms")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    ttl_ms: int
    def __init__(self, epoch: _Optional[int] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class SetLeaderEvictionResponse(_message.Message):
    __slots__ = ("leaders",)
    LEADERS_FIELD_NUMBER: _ClassVar[int]
    leaders: int
    def __init__(self, leaders: _Optional[int] = ...) -> None: ...

class SetDrainingRequest(_message.Message):
    __slots__ = ("epoch", "draining")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    draining: bool
    def __init__(self, epoch: _Optional[int] = ..., draining: _Optional[bool] = ...) -> None: ...

class SetDrainingResponse(_message.Message):
    __slots__ = ("replicas",)
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    replicas: int
    def __init__(self, replicas: _Optional[int] = ...) -> None: ...

class DestroyReplicaRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "removed_at_config_index")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    REMOVED_AT_CONFIG_INDEX_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    removed_at_config_index: int
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., removed_at_config_index: _Optional[int] = ...) -> None: ...

class DestroyReplicaResponse(_message.Message):
    __slots__ = ("destroyed",)
    DESTROYED_FIELD_NUMBER: _ClassVar[int]
    destroyed: bool
    def __init__(self, destroyed: _Optional[bool] = ...) -> None: ...

class DestroyGroupRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "cluster_id")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    cluster_id: str
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., cluster_id: _Optional[str] = ...) -> None: ...

class DestroyGroupResponse(_message.Message):
    __slots__ = ("destroyed",)
    DESTROYED_FIELD_NUMBER: _ClassVar[int]
    destroyed: bool
    def __init__(self, destroyed: _Optional[bool] = ...) -> None: ...

class TombstoneRequest(_message.Message):
    __slots__ = ("epoch", "node_id")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    node_id: int
    def __init__(self, epoch: _Optional[int] = ..., node_id: _Optional[int] = ...) -> None: ...

class TombstoneResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class KnownGroup(_message.Message):
    __slots__ = ("group_id", "voters", "revision", "destroyed")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DESTROYED_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    voters: int
    revision: int
    destroyed: bool
    def __init__(self, group_id: _Optional[int] = ..., voters: _Optional[int] = ..., revision: _Optional[int] = ..., destroyed: _Optional[bool] = ...) -> None: ...

class RecordGroupsRequest(_message.Message):
    __slots__ = ("epoch", "groups")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    groups: _containers.RepeatedCompositeFieldContainer[KnownGroup]
    def __init__(self, epoch: _Optional[int] = ..., groups: _Optional[_Iterable[_Union[KnownGroup, _Mapping]]] = ...) -> None: ...

class RecordGroupsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AcceptLossRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "cluster_id", "newest_term", "newest_index")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NEWEST_TERM_FIELD_NUMBER: _ClassVar[int]
    NEWEST_INDEX_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    cluster_id: str
    newest_term: int
    newest_index: int
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., cluster_id: _Optional[str] = ..., newest_term: _Optional[int] = ..., newest_index: _Optional[int] = ...) -> None: ...

class AcceptLossResponse(_message.Message):
    __slots__ = ("accepted",)
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    accepted: bool
    def __init__(self, accepted: _Optional[bool] = ...) -> None: ...

class TreeDigestRequest(_message.Message):
    __slots__ = ("group_id",)
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    def __init__(self, group_id: _Optional[int] = ...) -> None: ...

class TreeDigestResponse(_message.Message):
    __slots__ = ("applied_index", "digest", "nodes")
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    applied_index: int
    digest: str
    nodes: int
    def __init__(self, applied_index: _Optional[int] = ..., digest: _Optional[str] = ..., nodes: _Optional[int] = ...) -> None: ...

class RepairReplicaRequest(_message.Message):
    __slots__ = ("group_id", "source_node_id")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    source_node_id: int
    def __init__(self, group_id: _Optional[int] = ..., source_node_id: _Optional[int] = ...) -> None: ...

class RepairReplicaResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SetAside(_message.Message):
    __slots__ = ("name", "group_id", "index", "bytes", "time_ms", "reason")
    NAME_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    name: str
    group_id: int
    index: int
    bytes: int
    time_ms: int
    reason: str
    def __init__(self, name: _Optional[str] = ..., group_id: _Optional[int] = ..., index: _Optional[int] = ..., bytes: _Optional[int] = ..., time_ms: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class ListSetAsideRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListSetAsideResponse(_message.Message):
    __slots__ = ("states",)
    STATES_FIELD_NUMBER: _ClassVar[int]
    states: _containers.RepeatedCompositeFieldContainer[SetAside]
    def __init__(self, states: _Optional[_Iterable[_Union[SetAside, _Mapping]]] = ...) -> None: ...

class ReadSetAsideRequest(_message.Message):
    __slots__ = ("name", "offset")
    NAME_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    name: str
    offset: int
    def __init__(self, name: _Optional[str] = ..., offset: _Optional[int] = ...) -> None: ...

class ReadSetAsideResponse(_message.Message):
    __slots__ = ("data",)
    DATA_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    def __init__(self, data: _Optional[bytes] = ...) -> None: ...

class RemoveSetAsideRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class RemoveSetAsideResponse(_message.Message):
    __slots__ = ("removed",)
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    removed: bool
    def __init__(self, removed: _Optional[bool] = ...) -> None: ...

class SetAsideReplicaRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "cluster_id", "generation")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    cluster_id: str
    generation: int
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., cluster_id: _Optional[str] = ..., generation: _Optional[int] = ...) -> None: ...

class SetAsideReplicaResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GroupOrigin(_message.Message):
    __slots__ = ("backup", "replaced_generation", "proposal", "voters")
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    REPLACED_GENERATION_FIELD_NUMBER: _ClassVar[int]
    PROPOSAL_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    backup: str
    replaced_generation: int
    proposal: str
    voters: int
    def __init__(self, backup: _Optional[str] = ..., replaced_generation: _Optional[int] = ..., proposal: _Optional[str] = ..., voters: _Optional[int] = ...) -> None: ...

class BackupGroupRequest(_message.Message):
    __slots__ = ("group_id", "min_index", "generation", "as_ancestor")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MIN_INDEX_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    AS_ANCESTOR_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    min_index: int
    generation: int
    as_ancestor: bool
    def __init__(self, group_id: _Optional[int] = ..., min_index: _Optional[int] = ..., generation: _Optional[int] = ..., as_ancestor: _Optional[bool] = ...) -> None: ...

class BackupChunk(_message.Message):
    __slots__ = ("header", "records", "end")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    header: BackupHeader
    records: bytes
    end: RecordsSum
    def __init__(self, header: _Optional[_Union[BackupHeader, _Mapping]] = ..., records: _Optional[bytes] = ..., end: _Optional[_Union[RecordsSum, _Mapping]] = ...) -> None: ...

class BackupHeader(_message.Message):
    __slots__ = ("cluster_id", "generation", "term", "index", "version", "data_format", "memory_bytes", "shard", "complete_at_ms")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    DATA_FORMAT_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_AT_MS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    generation: int
    term: int
    index: int
    version: str
    data_format: int
    memory_bytes: int
    shard: Shard
    complete_at_ms: int
    def __init__(self, cluster_id: _Optional[str] = ..., generation: _Optional[int] = ..., term: _Optional[int] = ..., index: _Optional[int] = ..., version: _Optional[str] = ..., data_format: _Optional[int] = ..., memory_bytes: _Optional[int] = ..., shard: _Optional[_Union[Shard, _Mapping]] = ..., complete_at_ms: _Optional[int] = ...) -> None: ...

class RecordsSum(_message.Message):
    __slots__ = ("records", "bytes", "digest")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    records: int
    bytes: int
    digest: str
    def __init__(self, records: _Optional[int] = ..., bytes: _Optional[int] = ..., digest: _Optional[str] = ...) -> None: ...

class RestoreGroupRequest(_message.Message):
    __slots__ = ("header", "records")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    header: RestoreHeader
    records: bytes
    def __init__(self, header: _Optional[_Union[RestoreHeader, _Mapping]] = ..., records: _Optional[bytes] = ...) -> None: ...

class RestoreHeader(_message.Message):
    __slots__ = ("cluster_id", "group_id", "origin", "state", "sum")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SUM_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    group_id: int
    origin: GroupOrigin
    state: BackupHeader
    sum: RecordsSum
    def __init__(self, cluster_id: _Optional[str] = ..., group_id: _Optional[int] = ..., origin: _Optional[_Union[GroupOrigin, _Mapping]] = ..., state: _Optional[_Union[BackupHeader, _Mapping]] = ..., sum: _Optional[_Union[RecordsSum, _Mapping]] = ...) -> None: ...

class RestoreGroupResponse(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class ReviveGroupRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "cluster_id", "lost_nodes", "generation", "last_term", "last_index", "proposal")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    LOST_NODES_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    LAST_TERM_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    PROPOSAL_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    cluster_id: str
    lost_nodes: _containers.RepeatedScalarFieldContainer[int]
    generation: int
    last_term: int
    last_index: int
    proposal: str
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., cluster_id: _Optional[str] = ..., lost_nodes: _Optional[_Iterable[int]] = ..., generation: _Optional[int] = ..., last_term: _Optional[int] = ..., last_index: _Optional[int] = ..., proposal: _Optional[str] = ...) -> None: ...

class ReviveGroupResponse(_message.Message):
    __slots__ = ("revived",)
    REVIVED_FIELD_NUMBER: _ClassVar[int]
    revived: bool
    def __init__(self, revived: _Optional[bool] = ...) -> None: ...

class DestroyGenerationRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "cluster_id", "generation", "set_aside")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SET_ASIDE_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    cluster_id: str
    generation: int
    set_aside: bool
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., cluster_id: _Optional[str] = ..., generation: _Optional[int] = ..., set_aside: _Optional[bool] = ...) -> None: ...

class BackupHistory(_message.Message):
    __slots__ = ("newest_id", "newest_at_ms", "restored_at_ms", "restored_from")
    NEWEST_ID_FIELD_NUMBER: _ClassVar[int]
    NEWEST_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RESTORED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FROM_FIELD_NUMBER: _ClassVar[int]
    newest_id: str
    newest_at_ms: int
    restored_at_ms: int
    restored_from: str
    def __init__(self, newest_id: _Optional[str] = ..., newest_at_ms: _Optional[int] = ..., restored_at_ms: _Optional[int] = ..., restored_from: _Optional[str] = ...) -> None: ...

class RestoreState(_message.Message):
    __slots__ = ("revision", "former_clusters", "unfinished")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    FORMER_CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    UNFINISHED_FIELD_NUMBER: _ClassVar[int]
    revision: int
    former_clusters: _containers.RepeatedScalarFieldContainer[str]
    unfinished: UnfinishedRestore
    def __init__(self, revision: _Optional[int] = ..., former_clusters: _Optional[_Iterable[str]] = ..., unfinished: _Optional[_Union[UnfinishedRestore, _Mapping]] = ...) -> None: ...

class UnfinishedRestore(_message.Message):
    __slots__ = ("backup", "groups", "keyspaces", "is_open", "replaces")
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    KEYSPACES_FIELD_NUMBER: _ClassVar[int]
    IS_OPEN_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    backup: str
    groups: _containers.RepeatedScalarFieldContainer[int]
    keyspaces: _containers.RepeatedScalarFieldContainer[str]
    is_open: bool
    replaces: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, backup: _Optional[str] = ..., groups: _Optional[_Iterable[int]] = ..., keyspaces: _Optional[_Iterable[str]] = ..., is_open: _Optional[bool] = ..., replaces: _Optional[_Iterable[str]] = ...) -> None: ...

class ListDestroyedRequest(_message.Message):
    __slots__ = ("group_ids",)
    GROUP_IDS_FIELD_NUMBER: _ClassVar[int]
    group_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, group_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class ListDestroyedResponse(_message.Message):
    __slots__ = ("generations",)
    GENERATIONS_FIELD_NUMBER: _ClassVar[int]
    generations: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, generations: _Optional[_Iterable[int]] = ...) -> None: ...

class RecordBackupRequest(_message.Message):
    __slots__ = ("id", "at_ms")
    ID_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    id: str
    at_ms: int
    def __init__(self, id: _Optional[str] = ..., at_ms: _Optional[int] = ...) -> None: ...

class RecordRestoreRequest(_message.Message):
    __slots__ = ("at_ms", "restored_from")
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FROM_FIELD_NUMBER: _ClassVar[int]
    at_ms: int
    restored_from: str
    def __init__(self, at_ms: _Optional[int] = ..., restored_from: _Optional[str] = ...) -> None: ...

class Keyspace(_message.Message):
    __slots__ = ("name", "number", "kind", "partition_depth", "shards", "quota_bytes", "state", "first_members", "backup", "first_index", "max_shards", "growth", "history", "refuses_unrecoverable")
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        TREE: _ClassVar[Keyspace.Kind]
    TREE: Keyspace.Kind
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CREATING: _ClassVar[Keyspace.State]
        READY: _ClassVar[Keyspace.State]
        DESTROYING: _ClassVar[Keyspace.State]
    CREATING: Keyspace.State
    READY: Keyspace.State
    DESTROYING: Keyspace.State
    NAME_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    PARTITION_DEPTH_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    QUOTA_BYTES_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    FIRST_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    MAX_SHARDS_FIELD_NUMBER: _ClassVar[int]
    GROWTH_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    REFUSES_UNRECOVERABLE_FIELD_NUMBER: _ClassVar[int]
    name: str
    number: int
    kind: Keyspace.Kind
    partition_depth: int
    shards: int
    quota_bytes: int
    state: Keyspace.State
    first_members: _containers.RepeatedCompositeFieldContainer[FirstMembers]
    backup: str
    first_index: int
    max_shards: int
    growth: Growth
    history: HistoryLimits
    refuses_unrecoverable: bool
    def __init__(self, name: _Optional[str] = ..., number: _Optional[int] = ..., kind: _Optional[_Union[Keyspace.Kind, str]] = ..., partition_depth: _Optional[int] = ..., shards: _Optional[int] = ..., quota_bytes: _Optional[int] = ..., state: _Optional[_Union[Keyspace.State, str]] = ..., first_members: _Optional[_Iterable[_Union[FirstMembers, _Mapping]]] = ..., backup: _Optional[str] = ..., first_index: _Optional[int] = ..., max_shards: _Optional[int] = ..., growth: _Optional[_Union[Growth, _Mapping]] = ..., history: _Optional[_Union[HistoryLimits, _Mapping]] = ..., refuses_unrecoverable: _Optional[bool] = ...) -> None: ...

class HistoryLimits(_message.Message):
    __slots__ = ("age_ms", "size_bytes")
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    age_ms: int
    size_bytes: int
    def __init__(self, age_ms: _Optional[int] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class HistoryStatus(_message.Message):
    __slots__ = ("limits", "used_bytes", "horizon_index", "horizon_ms", "is_cut_short", "refuses_unrecoverable")
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    HORIZON_INDEX_FIELD_NUMBER: _ClassVar[int]
    HORIZON_MS_FIELD_NUMBER: _ClassVar[int]
    IS_CUT_SHORT_FIELD_NUMBER: _ClassVar[int]
    REFUSES_UNRECOVERABLE_FIELD_NUMBER: _ClassVar[int]
    limits: HistoryLimits
    used_bytes: int
    horizon_index: int
    horizon_ms: int
    is_cut_short: bool
    refuses_unrecoverable: bool
    def __init__(self, limits: _Optional[_Union[HistoryLimits, _Mapping]] = ..., used_bytes: _Optional[int] = ..., horizon_index: _Optional[int] = ..., horizon_ms: _Optional[int] = ..., is_cut_short: _Optional[bool] = ..., refuses_unrecoverable: _Optional[bool] = ...) -> None: ...

class Growth(_message.Message):
    __slots__ = ("split", "note", "failure", "ended_at_ms", "partition")
    SPLIT_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    split: Split
    note: str
    failure: str
    ended_at_ms: int
    partition: str
    def __init__(self, split: _Optional[_Union[Split, _Mapping]] = ..., note: _Optional[str] = ..., failure: _Optional[str] = ..., ended_at_ms: _Optional[int] = ..., partition: _Optional[str] = ...) -> None: ...

class Split(_message.Message):
    __slots__ = ("shard", "nodes", "attempt")
    SHARD_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    shard: int
    nodes: _containers.RepeatedScalarFieldContainer[int]
    attempt: int
    def __init__(self, shard: _Optional[int] = ..., nodes: _Optional[_Iterable[int]] = ..., attempt: _Optional[int] = ...) -> None: ...

class FirstMembers(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, nodes: _Optional[_Iterable[int]] = ...) -> None: ...

class Shard(_message.Message):
    __slots__ = ("keyspace", "partition_depth", "number", "level")
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_DEPTH_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    partition_depth: int
    number: int
    level: int
    def __init__(self, keyspace: _Optional[str] = ..., partition_depth: _Optional[int] = ..., number: _Optional[int] = ..., level: _Optional[int] = ...) -> None: ...

class GetKeyspaceRequest(_message.Message):
    __slots__ = ("name", "fresh")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FRESH_FIELD_NUMBER: _ClassVar[int]
    name: str
    fresh: bool
    def __init__(self, name: _Optional[str] = ..., fresh: _Optional[bool] = ...) -> None: ...

class ListKeyspacesRequest(_message.Message):
    __slots__ = ("fresh",)
    FRESH_FIELD_NUMBER: _ClassVar[int]
    fresh: bool
    def __init__(self, fresh: _Optional[bool] = ...) -> None: ...

class ListKeyspacesResponse(_message.Message):
    __slots__ = ("keyspaces", "hidden", "last_number", "rate_limits", "replica_counts")
    KEYSPACES_FIELD_NUMBER: _ClassVar[int]
    HIDDEN_FIELD_NUMBER: _ClassVar[int]
    LAST_NUMBER_FIELD_NUMBER: _ClassVar[int]
    RATE_LIMITS_FIELD_NUMBER: _ClassVar[int]
    REPLICA_COUNTS_FIELD_NUMBER: _ClassVar[int]
    keyspaces: _containers.RepeatedCompositeFieldContainer[Keyspace]
    hidden: int
    last_number: int
    rate_limits: _containers.RepeatedCompositeFieldContainer[RateLimits]
    replica_counts: _containers.RepeatedCompositeFieldContainer[KeyspaceReplicas]
    def __init__(self, keyspaces: _Optional[_Iterable[_Union[Keyspace, _Mapping]]] = ..., hidden: _Optional[int] = ..., last_number: _Optional[int] = ..., rate_limits: _Optional[_Iterable[_Union[RateLimits, _Mapping]]] = ..., replica_counts: _Optional[_Iterable[_Union[KeyspaceReplicas, _Mapping]]] = ...) -> None: ...

class KeyspaceReplicas(_message.Message):
    __slots__ = ("number", "replicas", "revision")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    number: int
    replicas: int
    revision: int
    def __init__(self, number: _Optional[int] = ..., replicas: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class RateLimits(_message.Message):
    __slots__ = ("number", "operations_per_second", "bytes_per_second")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    OPERATIONS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    number: int
    operations_per_second: int
    bytes_per_second: int
    def __init__(self, number: _Optional[int] = ..., operations_per_second: _Optional[int] = ..., bytes_per_second: _Optional[int] = ...) -> None: ...

class DefineShardRequest(_message.Message):
    __slots__ = ("epoch", "group_id", "shard")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    group_id: int
    shard: Shard
    def __init__(self, epoch: _Optional[int] = ..., group_id: _Optional[int] = ..., shard: _Optional[_Union[Shard, _Mapping]] = ...) -> None: ...

class DefineShardResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
