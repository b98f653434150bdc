from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Code(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SUCCESS: _ClassVar[Code]
    NOT_FOUND: _ClassVar[Code]
    SUCCESS_OVERWRITE: _ClassVar[Code]
    DIR_EXISTS: _ClassVar[Code]
    VALUE_EXISTS: _ClassVar[Code]
    PARENT_NOT_DIR: _ClassVar[Code]
    INVALID_KEY: _ClassVar[Code]
    INVALID_VALUE: _ClassVar[Code]
    PARENT_DIR_NOT_EXISTS: _ClassVar[Code]
    HAS_CHILDREN: _ClassVar[Code]
    KEY_TOO_LONG: _ClassVar[Code]
    VALUE_TOO_LONG: _ClassVar[Code]
    INSTALL_SNAPSHOT: _ClassVar[Code]
    CAS_MISMATCH: _ClassVar[Code]
    CLIENT_REQ_ERROR: _ClassVar[Code]
    REMOVE_WATCH: _ClassVar[Code]
    REMOVE_ALL_WATCH: _ClassVar[Code]
    NOT_OWNER: _ClassVar[Code]
    NOT_TEMP_NODE: _ClassVar[Code]
    IS_TEMP_NODE: _ClassVar[Code]
    INVALID_TTL: _ClassVar[Code]
    TTL_INDEX_MISMATCH: _ClassVar[Code]
    UNDER_TEMP_DIR: _ClassVar[Code]
    PARENT_IS_LOCK: _ClassVar[Code]
    NOT_LOCK_NODE: _ClassVar[Code]
    IS_LOCK_NODE: _ClassVar[Code]
    LOCK_BY_SELF: _ClassVar[Code]
    LOCK_BY_OTHER: _ClassVar[Code]
    FENCED: _ClassVar[Code]
    SESSION_EXPIRED: _ClassVar[Code]
    COMPACTED: _ClassVar[Code]
    FORBIDDEN: _ClassVar[Code]
    INDEX_AHEAD: _ClassVar[Code]
    CROSS_PARTITION: _ClassVar[Code]
    ABOVE_PARTITION: _ClassVar[Code]
    WRONG_SHARD: _ClassVar[Code]
    UNRECOVERABLE: _ClassVar[Code]

class Consistency(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LINEARIZABLE: _ClassVar[Consistency]
    LEASE: _ClassVar[Consistency]
    STALE: _ClassVar[Consistency]

class WatchMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WATCH_STATE: _ClassVar[WatchMode]
    WATCH_EVENTS: _ClassVar[WatchMode]

class EventKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EVENT_UNSPECIFIED: _ClassVar[EventKind]
    EVENT_PUT: _ClassVar[EventKind]
    EVENT_REMOVE: _ClassVar[EventKind]
    EVENT_EXPIRE: _ClassVar[EventKind]
    EVENT_MKDIR: _ClassVar[EventKind]
SUCCESS: Code
NOT_FOUND: Code
SUCCESS_OVERWRITE: Code
DIR_EXISTS: Code
VALUE_EXISTS: Code
PARENT_NOT_DIR: Code
INVALID_KEY: Code
INVALID_VALUE: Code
PARENT_DIR_NOT_EXISTS: Code
HAS_CHILDREN: Code
KEY_TOO_LONG: Code
VALUE_TOO_LONG: Code
INSTALL_SNAPSHOT: Code
CAS_MISMATCH: Code
CLIENT_REQ_ERROR: Code
REMOVE_WATCH: Code
REMOVE_ALL_WATCH: Code
NOT_OWNER: Code
NOT_TEMP_NODE: Code
IS_TEMP_NODE: Code
INVALID_TTL: Code
TTL_INDEX_MISMATCH: Code
UNDER_TEMP_DIR: Code
PARENT_IS_LOCK: Code
NOT_LOCK_NODE: Code
IS_LOCK_NODE: Code
LOCK_BY_SELF: Code
LOCK_BY_OTHER: Code
FENCED: Code
SESSION_EXPIRED: Code
COMPACTED: Code
FORBIDDEN: Code
INDEX_AHEAD: Code
CROSS_PARTITION: Code
ABOVE_PARTITION: Code
WRONG_SHARD: Code
UNRECOVERABLE: Code
LINEARIZABLE: Consistency
LEASE: Consistency
STALE: Consistency
WATCH_STATE: WatchMode
WATCH_EVENTS: WatchMode
EVENT_UNSPECIFIED: EventKind
EVENT_PUT: EventKind
EVENT_REMOVE: EventKind
EVENT_EXPIRE: EventKind
EVENT_MKDIR: EventKind

class Session(_message.Message):
    __slots__ = ("client_id", "sequence", "acknowledged_below", "retry", "generation")
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_BELOW_FIELD_NUMBER: _ClassVar[int]
    RETRY_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    client_id: bytes
    sequence: int
    acknowledged_below: int
    retry: bool
    generation: int
    def __init__(self, client_id: _Optional[bytes] = ..., sequence: _Optional[int] = ..., acknowledged_below: _Optional[int] = ..., retry: _Optional[bool] = ..., generation: _Optional[int] = ...) -> None: ...

class Guard(_message.Message):
    __slots__ = ("lock", "fencing_token")
    LOCK_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    lock: bytes
    fencing_token: int
    def __init__(self, lock: _Optional[bytes] = ..., fencing_token: _Optional[int] = ...) -> None: ...

class Node(_message.Message):
    __slots__ = ("key", "value", "create_index", "create_time_ms", "update_index", "update_time_ms", "dir", "temp", "lock", "child_count", "ttl_remaining_ms", "owner", "owner_label")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    CREATE_INDEX_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATE_INDEX_FIELD_NUMBER: _ClassVar[int]
    UPDATE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    DIR_FIELD_NUMBER: _ClassVar[int]
    TEMP_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    CHILD_COUNT_FIELD_NUMBER: _ClassVar[int]
    TTL_REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    OWNER_LABEL_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    create_index: int
    create_time_ms: int
    update_index: int
    update_time_ms: int
    dir: bool
    temp: bool
    lock: bool
    child_count: int
    ttl_remaining_ms: int
    owner: bytes
    owner_label: OwnerLabel
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., create_index: _Optional[int] = ..., create_time_ms: _Optional[int] = ..., update_index: _Optional[int] = ..., update_time_ms: _Optional[int] = ..., dir: _Optional[bool] = ..., temp: _Optional[bool] = ..., lock: _Optional[bool] = ..., child_count: _Optional[int] = ..., ttl_remaining_ms: _Optional[int] = ..., owner: _Optional[bytes] = ..., owner_label: _Optional[_Union[OwnerLabel, _Mapping]] = ...) -> None: ...

class OwnerLabel(_message.Message):
    __slots__ = ("name", "identity", "host")
    NAME_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    name: str
    identity: str
    host: str
    def __init__(self, name: _Optional[str] = ..., identity: _Optional[str] = ..., host: _Optional[str] = ...) -> None: ...

class PutRequest(_message.Message):
    __slots__ = ("group_id", "key", "value", "create_parents", "session", "guard", "ttl_ms", "expect_index", "allow_empty")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    CREATE_PARENTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    EXPECT_INDEX_FIELD_NUMBER: _ClassVar[int]
    ALLOW_EMPTY_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    value: bytes
    create_parents: bool
    session: Session
    guard: Guard
    ttl_ms: int
    expect_index: int
    allow_empty: bool
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., create_parents: _Optional[bool] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ..., ttl_ms: _Optional[int] = ..., expect_index: _Optional[int] = ..., allow_empty: _Optional[bool] = ...) -> None: ...

class WriteResponse(_message.Message):
    __slots__ = ("code", "index", "lowest_sequence")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LOWEST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    code: Code
    index: int
    lowest_sequence: int
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., index: _Optional[int] = ..., lowest_sequence: _Optional[int] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ("group_id", "key", "consistency")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    consistency: Consistency
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class GetResponse(_message.Message):
    __slots__ = ("code", "index", "node", "lag_ms")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    code: Code
    index: int
    node: Node
    lag_ms: int
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., index: _Optional[int] = ..., node: _Optional[_Union[Node, _Mapping]] = ..., lag_ms: _Optional[int] = ...) -> None: ...

class ListRequest(_message.Message):
    __slots__ = ("group_id", "key", "consistency", "limit", "continuation", "keys_only", "recursive")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    RECURSIVE_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    consistency: Consistency
    limit: int
    continuation: bytes
    keys_only: bool
    recursive: bool
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., limit: _Optional[int] = ..., continuation: _Optional[bytes] = ..., keys_only: _Optional[bool] = ..., recursive: _Optional[bool] = ...) -> None: ...

class ListResponse(_message.Message):
    __slots__ = ("code", "index", "nodes", "continuation", "lag_ms", "watch_cursor")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    WATCH_CURSOR_FIELD_NUMBER: _ClassVar[int]
    code: Code
    index: int
    nodes: _containers.RepeatedCompositeFieldContainer[Node]
    continuation: bytes
    lag_ms: int
    watch_cursor: bytes
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., index: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[Node, _Mapping]]] = ..., continuation: _Optional[bytes] = ..., lag_ms: _Optional[int] = ..., watch_cursor: _Optional[bytes] = ...) -> None: ...

class RemoveRequest(_message.Message):
    __slots__ = ("group_id", "key", "recursive", "session", "guard", "expect_index", "unrecoverable")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    RECURSIVE_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    EXPECT_INDEX_FIELD_NUMBER: _ClassVar[int]
    UNRECOVERABLE_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    recursive: bool
    session: Session
    guard: Guard
    expect_index: int
    unrecoverable: bool
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., recursive: _Optional[bool] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ..., expect_index: _Optional[int] = ..., unrecoverable: _Optional[bool] = ...) -> None: ...

class MkdirRequest(_message.Message):
    __slots__ = ("group_id", "key", "create_parents", "session", "guard", "ttl_ms")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CREATE_PARENTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    create_parents: bool
    session: Session
    guard: Guard
    ttl_ms: int
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., create_parents: _Optional[bool] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class KeyValue(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ...) -> None: ...

class BatchPutRequest(_message.Message):
    __slots__ = ("group_id", "items", "create_parents", "session", "guard", "allow_empty")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    CREATE_PARENTS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    ALLOW_EMPTY_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    items: _containers.RepeatedCompositeFieldContainer[KeyValue]
    create_parents: bool
    session: Session
    guard: Guard
    allow_empty: bool
    def __init__(self, group_id: _Optional[int] = ..., items: _Optional[_Iterable[_Union[KeyValue, _Mapping]]] = ..., create_parents: _Optional[bool] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ..., allow_empty: _Optional[bool] = ...) -> None: ...

class BatchWriteResponse(_message.Message):
    __slots__ = ("index", "codes", "code", "lowest_sequence", "indexes")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    CODES_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    LOWEST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    index: int
    codes: _containers.RepeatedScalarFieldContainer[Code]
    code: Code
    lowest_sequence: int
    indexes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, index: _Optional[int] = ..., codes: _Optional[_Iterable[_Union[Code, str]]] = ..., code: _Optional[_Union[Code, str]] = ..., lowest_sequence: _Optional[int] = ..., indexes: _Optional[_Iterable[int]] = ...) -> None: ...

class BatchGetRequest(_message.Message):
    __slots__ = ("group_id", "keys", "consistency")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    consistency: Consistency
    def __init__(self, group_id: _Optional[int] = ..., keys: _Optional[_Iterable[bytes]] = ..., consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class BatchGetResponse(_message.Message):
    __slots__ = ("index", "items", "lag_ms", "remaining")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    index: int
    items: _containers.RepeatedCompositeFieldContainer[BatchGetItem]
    lag_ms: int
    remaining: int
    def __init__(self, index: _Optional[int] = ..., items: _Optional[_Iterable[_Union[BatchGetItem, _Mapping]]] = ..., lag_ms: _Optional[int] = ..., remaining: _Optional[int] = ...) -> None: ...

class BatchGetItem(_message.Message):
    __slots__ = ("code", "node")
    CODE_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    code: Code
    node: Node
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., node: _Optional[_Union[Node, _Mapping]] = ...) -> None: ...

class BatchRemoveRequest(_message.Message):
    __slots__ = ("group_id", "keys", "session", "guard")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    session: Session
    guard: Guard
    def __init__(self, group_id: _Optional[int] = ..., keys: _Optional[_Iterable[bytes]] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ...) -> None: ...

class CompareAndSetRequest(_message.Message):
    __slots__ = ("group_id", "key", "expect", "new", "expect_index", "session", "guard", "allow_empty")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    EXPECT_FIELD_NUMBER: _ClassVar[int]
    NEW_FIELD_NUMBER: _ClassVar[int]
    EXPECT_INDEX_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    ALLOW_EMPTY_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    expect: bytes
    new: bytes
    expect_index: int
    session: Session
    guard: Guard
    allow_empty: bool
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., expect: _Optional[bytes] = ..., new: _Optional[bytes] = ..., expect_index: _Optional[int] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ..., allow_empty: _Optional[bool] = ...) -> None: ...

class UpdateTtlRequest(_message.Message):
    __slots__ = ("group_id", "key", "ttl_ms", "session", "guard")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    ttl_ms: int
    session: Session
    guard: Guard
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., ttl_ms: _Optional[int] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ...) -> None: ...

class KeepAliveRequest(_message.Message):
    __slots__ = ("group_id", "session")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    session: Session
    def __init__(self, group_id: _Optional[int] = ..., session: _Optional[_Union[Session, _Mapping]] = ...) -> None: ...

class DropOwnerRequest(_message.Message):
    __slots__ = ("group_id", "session")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    session: Session
    def __init__(self, group_id: _Optional[int] = ..., session: _Optional[_Union[Session, _Mapping]] = ...) -> None: ...

class OwnedResponse(_message.Message):
    __slots__ = ("code", "index", "count", "lowest_sequence", "is_from_parent")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    LOWEST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    IS_FROM_PARENT_FIELD_NUMBER: _ClassVar[int]
    code: Code
    index: int
    count: int
    lowest_sequence: int
    is_from_parent: bool
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., index: _Optional[int] = ..., count: _Optional[int] = ..., lowest_sequence: _Optional[int] = ..., is_from_parent: _Optional[bool] = ...) -> None: ...

class ListOwnedRequest(_message.Message):
    __slots__ = ("group_id", "client_id", "consistency", "limit", "continuation", "keys_only")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    client_id: bytes
    consistency: Consistency
    limit: int
    continuation: bytes
    keys_only: bool
    def __init__(self, group_id: _Optional[int] = ..., client_id: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., limit: _Optional[int] = ..., continuation: _Optional[bytes] = ..., keys_only: _Optional[bool] = ...) -> None: ...

class TryLockRequest(_message.Message):
    __slots__ = ("group_id", "key", "hold_ms", "wait_ms", "session")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    hold_ms: int
    wait_ms: int
    session: Session
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., hold_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ..., session: _Optional[_Union[Session, _Mapping]] = ...) -> None: ...

class LockResponse(_message.Message):
    __slots__ = ("code", "index", "fencing_token", "lowest_sequence")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    FENCING_TOKEN_FIELD_NUMBER: _ClassVar[int]
    LOWEST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    code: Code
    index: int
    fencing_token: int
    lowest_sequence: int
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., index: _Optional[int] = ..., fencing_token: _Optional[int] = ..., lowest_sequence: _Optional[int] = ...) -> None: ...

class UnlockRequest(_message.Message):
    __slots__ = ("group_id", "key", "session", "guard")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    session: Session
    guard: Guard
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ...) -> None: ...

class UpdateLeaseRequest(_message.Message):
    __slots__ = ("group_id", "key", "hold_ms", "session", "guard")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    hold_ms: int
    session: Session
    guard: Guard
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., hold_ms: _Optional[int] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ...) -> None: ...

class Compare(_message.Message):
    __slots__ = ("key", "relation", "value", "update_index", "create_index", "lock_token")
    class Relation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        EQUAL: _ClassVar[Compare.Relation]
        NOT_EQUAL: _ClassVar[Compare.Relation]
        LESS: _ClassVar[Compare.Relation]
        GREATER: _ClassVar[Compare.Relation]
    EQUAL: Compare.Relation
    NOT_EQUAL: Compare.Relation
    LESS: Compare.Relation
    GREATER: Compare.Relation
    KEY_FIELD_NUMBER: _ClassVar[int]
    RELATION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    UPDATE_INDEX_FIELD_NUMBER: _ClassVar[int]
    CREATE_INDEX_FIELD_NUMBER: _ClassVar[int]
    LOCK_TOKEN_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    relation: Compare.Relation
    value: bytes
    update_index: int
    create_index: int
    lock_token: int
    def __init__(self, key: _Optional[bytes] = ..., relation: _Optional[_Union[Compare.Relation, str]] = ..., value: _Optional[bytes] = ..., update_index: _Optional[int] = ..., create_index: _Optional[int] = ..., lock_token: _Optional[int] = ...) -> None: ...

class TxnOp(_message.Message):
    __slots__ = ("put", "remove", "mkdir", "compare_and_set", "update_ttl", "get")
    PUT_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    MKDIR_FIELD_NUMBER: _ClassVar[int]
    COMPARE_AND_SET_FIELD_NUMBER: _ClassVar[int]
    UPDATE_TTL_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    put: PutRequest
    remove: RemoveRequest
    mkdir: MkdirRequest
    compare_and_set: CompareAndSetRequest
    update_ttl: UpdateTtlRequest
    get: GetRequest
    def __init__(self, put: _Optional[_Union[PutRequest, _Mapping]] = ..., remove: _Optional[_Union[RemoveRequest, _Mapping]] = ..., mkdir: _Optional[_Union[MkdirRequest, _Mapping]] = ..., compare_and_set: _Optional[_Union[CompareAndSetRequest, _Mapping]] = ..., update_ttl: _Optional[_Union[UpdateTtlRequest, _Mapping]] = ..., get: _Optional[_Union[GetRequest, _Mapping]] = ...) -> None: ...

class TxnRequest(_message.Message):
    __slots__ = ("group_id", "compares", "then_ops", "else_ops", "session", "guard")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    COMPARES_FIELD_NUMBER: _ClassVar[int]
    THEN_OPS_FIELD_NUMBER: _ClassVar[int]
    ELSE_OPS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    compares: _containers.RepeatedCompositeFieldContainer[Compare]
    then_ops: _containers.RepeatedCompositeFieldContainer[TxnOp]
    else_ops: _containers.RepeatedCompositeFieldContainer[TxnOp]
    session: Session
    guard: Guard
    def __init__(self, group_id: _Optional[int] = ..., compares: _Optional[_Iterable[_Union[Compare, _Mapping]]] = ..., then_ops: _Optional[_Iterable[_Union[TxnOp, _Mapping]]] = ..., else_ops: _Optional[_Iterable[_Union[TxnOp, _Mapping]]] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ...) -> None: ...

class TxnResponse(_message.Message):
    __slots__ = ("code", "index", "succeeded", "failed_op", "results", "lowest_sequence")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_OP_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    LOWEST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    code: Code
    index: int
    succeeded: bool
    failed_op: int
    results: _containers.RepeatedCompositeFieldContainer[TxnOpResult]
    lowest_sequence: int
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., index: _Optional[int] = ..., succeeded: _Optional[bool] = ..., failed_op: _Optional[int] = ..., results: _Optional[_Iterable[_Union[TxnOpResult, _Mapping]]] = ..., lowest_sequence: _Optional[int] = ...) -> None: ...

class TxnOpResult(_message.Message):
    __slots__ = ("code", "node")
    CODE_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    code: Code
    node: Node
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., node: _Optional[_Union[Node, _Mapping]] = ...) -> None: ...

class Moment(_message.Message):
    __slots__ = ("index", "time_ms")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    index: int
    time_ms: int
    def __init__(self, index: _Optional[int] = ..., time_ms: _Optional[int] = ...) -> None: ...

class KeyState(_message.Message):
    __slots__ = ("kind", "value", "gap", "index", "child_count")
    class Kind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        ABSENT: _ClassVar[KeyState.Kind]
        VALUE: _ClassVar[KeyState.Kind]
        DIRECTORY: _ClassVar[KeyState.Kind]
        UNKNOWN: _ClassVar[KeyState.Kind]
        TEMPORARY: _ClassVar[KeyState.Kind]
    ABSENT: KeyState.Kind
    VALUE: KeyState.Kind
    DIRECTORY: KeyState.Kind
    UNKNOWN: KeyState.Kind
    TEMPORARY: KeyState.Kind
    class Gap(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        NONE: _ClassVar[KeyState.Gap]
        FORGOTTEN: _ClassVar[KeyState.Gap]
        TOO_LARGE: _ClassVar[KeyState.Gap]
    NONE: KeyState.Gap
    FORGOTTEN: KeyState.Gap
    TOO_LARGE: KeyState.Gap
    KIND_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    GAP_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    CHILD_COUNT_FIELD_NUMBER: _ClassVar[int]
    kind: KeyState.Kind
    value: bytes
    gap: KeyState.Gap
    index: int
    child_count: int
    def __init__(self, kind: _Optional[_Union[KeyState.Kind, str]] = ..., value: _Optional[bytes] = ..., gap: _Optional[_Union[KeyState.Gap, str]] = ..., index: _Optional[int] = ..., child_count: _Optional[int] = ...) -> None: ...

class Edit(_message.Message):
    __slots__ = ("key", "before", "after")
    KEY_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    before: KeyState
    after: KeyState
    def __init__(self, key: _Optional[bytes] = ..., before: _Optional[_Union[KeyState, _Mapping]] = ..., after: _Optional[_Union[KeyState, _Mapping]] = ...) -> None: ...

class ApplyRequest(_message.Message):
    __slots__ = ("group_id", "edits", "session", "guard")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    EDITS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    edits: _containers.RepeatedCompositeFieldContainer[Edit]
    session: Session
    guard: Guard
    def __init__(self, group_id: _Optional[int] = ..., edits: _Optional[_Iterable[_Union[Edit, _Mapping]]] = ..., session: _Optional[_Union[Session, _Mapping]] = ..., guard: _Optional[_Union[Guard, _Mapping]] = ...) -> None: ...

class ApplyResponse(_message.Message):
    __slots__ = ("code", "index", "key", "lowest_sequence")
    CODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LOWEST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    code: Code
    index: int
    key: bytes
    lowest_sequence: int
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., index: _Optional[int] = ..., key: _Optional[bytes] = ..., lowest_sequence: _Optional[int] = ...) -> None: ...

class ListChangesRequest(_message.Message):
    __slots__ = ("group_id", "key", "consistency", "limit", "continuation", "keys_only", "recursive", "removals_only", "check_removal", "fold_above", "index_min", "index_max")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    RECURSIVE_FIELD_NUMBER: _ClassVar[int]
    REMOVALS_ONLY_FIELD_NUMBER: _ClassVar[int]
    CHECK_REMOVAL_FIELD_NUMBER: _ClassVar[int]
    FOLD_ABOVE_FIELD_NUMBER: _ClassVar[int]
    INDEX_MIN_FIELD_NUMBER: _ClassVar[int]
    INDEX_MAX_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    consistency: Consistency
    limit: int
    continuation: bytes
    keys_only: bool
    recursive: bool
    removals_only: bool
    check_removal: bool
    fold_above: int
    index_min: int
    index_max: int
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., limit: _Optional[int] = ..., continuation: _Optional[bytes] = ..., keys_only: _Optional[bool] = ..., recursive: _Optional[bool] = ..., removals_only: _Optional[bool] = ..., check_removal: _Optional[bool] = ..., fold_above: _Optional[int] = ..., index_min: _Optional[int] = ..., index_max: _Optional[int] = ...) -> None: ...

class ListChangesResponse(_message.Message):
    __slots__ = ("index", "changes", "continuation", "lag_ms", "horizon_index", "horizon_ms", "is_removal_too_large", "refuses_unrecoverable", "now_ms")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    HORIZON_INDEX_FIELD_NUMBER: _ClassVar[int]
    HORIZON_MS_FIELD_NUMBER: _ClassVar[int]
    IS_REMOVAL_TOO_LARGE_FIELD_NUMBER: _ClassVar[int]
    REFUSES_UNRECOVERABLE_FIELD_NUMBER: _ClassVar[int]
    NOW_MS_FIELD_NUMBER: _ClassVar[int]
    index: int
    changes: _containers.RepeatedCompositeFieldContainer[KeyChange]
    continuation: bytes
    lag_ms: int
    horizon_index: int
    horizon_ms: int
    is_removal_too_large: bool
    refuses_unrecoverable: bool
    now_ms: int
    def __init__(self, index: _Optional[int] = ..., changes: _Optional[_Iterable[_Union[KeyChange, _Mapping]]] = ..., continuation: _Optional[bytes] = ..., lag_ms: _Optional[int] = ..., horizon_index: _Optional[int] = ..., horizon_ms: _Optional[int] = ..., is_removal_too_large: _Optional[bool] = ..., refuses_unrecoverable: _Optional[bool] = ..., now_ms: _Optional[int] = ...) -> None: ...

class KeyChange(_message.Message):
    __slots__ = ("key", "index", "time_ms", "author", "reason", "before", "after", "folded")
    KEY_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    FOLDED_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    index: int
    time_ms: int
    author: OwnerLabel
    reason: str
    before: KeyState
    after: KeyState
    folded: FoldedWrite
    def __init__(self, key: _Optional[bytes] = ..., index: _Optional[int] = ..., time_ms: _Optional[int] = ..., author: _Optional[_Union[OwnerLabel, _Mapping]] = ..., reason: _Optional[str] = ..., before: _Optional[_Union[KeyState, _Mapping]] = ..., after: _Optional[_Union[KeyState, _Mapping]] = ..., folded: _Optional[_Union[FoldedWrite, _Mapping]] = ...) -> None: ...

class FoldedWrite(_message.Message):
    __slots__ = ("directory", "created", "changed", "removed")
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    directory: bytes
    created: int
    changed: int
    removed: int
    def __init__(self, directory: _Optional[bytes] = ..., created: _Optional[int] = ..., changed: _Optional[int] = ..., removed: _Optional[int] = ...) -> None: ...

class GetAtRequest(_message.Message):
    __slots__ = ("group_id", "key", "consistency", "moment")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    MOMENT_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    consistency: Consistency
    moment: Moment
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., moment: _Optional[_Union[Moment, _Mapping]] = ...) -> None: ...

class ListAtRequest(_message.Message):
    __slots__ = ("group_id", "key", "consistency", "limit", "continuation", "keys_only", "recursive", "moment")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    RECURSIVE_FIELD_NUMBER: _ClassVar[int]
    MOMENT_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    consistency: Consistency
    limit: int
    continuation: bytes
    keys_only: bool
    recursive: bool
    moment: Moment
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., limit: _Optional[int] = ..., continuation: _Optional[bytes] = ..., keys_only: _Optional[bool] = ..., recursive: _Optional[bool] = ..., moment: _Optional[_Union[Moment, _Mapping]] = ...) -> None: ...

class DiffRequest(_message.Message):
    __slots__ = ("group_id", "key", "consistency", "limit", "continuation", "keys_only", "to")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    consistency: Consistency
    limit: int
    continuation: bytes
    keys_only: bool
    to: Moment
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., limit: _Optional[int] = ..., continuation: _Optional[bytes] = ..., keys_only: _Optional[bool] = ..., to: _Optional[_Union[Moment, _Mapping]] = ..., **kwargs) -> None: ...

class DiffResponse(_message.Message):
    __slots__ = ("index", "edits", "continuation", "lag_ms")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EDITS_FIELD_NUMBER: _ClassVar[int]
    CONTINUATION_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    index: int
    edits: _containers.RepeatedCompositeFieldContainer[Edit]
    continuation: bytes
    lag_ms: int
    def __init__(self, index: _Optional[int] = ..., edits: _Optional[_Iterable[_Union[Edit, _Mapping]]] = ..., continuation: _Optional[bytes] = ..., lag_ms: _Optional[int] = ...) -> None: ...

class ForgetHistoryRequest(_message.Message):
    __slots__ = ("group_id", "key", "recursive")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    RECURSIVE_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    key: bytes
    recursive: bool
    def __init__(self, group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., recursive: _Optional[bool] = ...) -> None: ...

class ForgetHistoryResponse(_message.Message):
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class Frame(_message.Message):
    __slots__ = ("id", "group_id", "count", "ops", "consistency", "read", "timeout_ms", "generation", "shard_stamp", "reason")
    ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    OPS_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    READ_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_STAMP_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    id: int
    group_id: int
    count: int
    ops: bytes
    consistency: Consistency
    read: bool
    timeout_ms: int
    generation: int
    shard_stamp: int
    reason: str
    def __init__(self, id: _Optional[int] = ..., group_id: _Optional[int] = ..., count: _Optional[int] = ..., ops: _Optional[bytes] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., read: _Optional[bool] = ..., timeout_ms: _Optional[int] = ..., generation: _Optional[int] = ..., shard_stamp: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class FrameReply(_message.Message):
    __slots__ = ("id", "index", "results", "failure", "lag_ms", "generation", "lowest_sequence")
    ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    LOWEST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    id: int
    index: int
    results: bytes
    failure: Failure
    lag_ms: int
    generation: int
    lowest_sequence: int
    def __init__(self, id: _Optional[int] = ..., index: _Optional[int] = ..., results: _Optional[bytes] = ..., failure: _Optional[_Union[Failure, _Mapping]] = ..., lag_ms: _Optional[int] = ..., generation: _Optional[int] = ..., lowest_sequence: _Optional[int] = ...) -> None: ...

class Failure(_message.Message):
    __slots__ = ("reason", "message", "outcome_unknown", "leader", "retry_after_ms", "field")
    class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        UNSPECIFIED: _ClassVar[Failure.Reason]
        NOT_LEADER: _ClassVar[Failure.Reason]
        GROUP_NOT_FOUND: _ClassVar[Failure.Reason]
        GROUP_NOT_READY: _ClassVar[Failure.Reason]
        OVERLOADED: _ClassVar[Failure.Reason]
        STOPPING: _ClassVar[Failure.Reason]
        TIMEOUT: _ClassVar[Failure.Reason]
        INVALID_ARGUMENT: _ClassVar[Failure.Reason]
        INTERNAL: _ClassVar[Failure.Reason]
        PRECONDITION: _ClassVar[Failure.Reason]
        GROUP_DESTROYED: _ClassVar[Failure.Reason]
        UNAUTHENTICATED: _ClassVar[Failure.Reason]
        FORBIDDEN: _ClassVar[Failure.Reason]
        CLUSTER_MISMATCH: _ClassVar[Failure.Reason]
        KEYSPACE_NOT_FOUND: _ClassVar[Failure.Reason]
        WRONG_SHARD: _ClassVar[Failure.Reason]
        QUOTA_EXCEEDED: _ClassVar[Failure.Reason]
        CROSS_PARTITION: _ClassVar[Failure.Reason]
        ABOVE_PARTITION: _ClassVar[Failure.Reason]
        NO_HISTORY: _ClassVar[Failure.Reason]
    UNSPECIFIED: Failure.Reason
    NOT_LEADER: Failure.Reason
    GROUP_NOT_FOUND: Failure.Reason
    GROUP_NOT_READY: Failure.Reason
    OVERLOADED: Failure.Reason
    STOPPING: Failure.Reason
    TIMEOUT: Failure.Reason
    INVALID_ARGUMENT: Failure.Reason
    INTERNAL: Failure.Reason
    PRECONDITION: Failure.Reason
    GROUP_DESTROYED: Failure.Reason
    UNAUTHENTICATED: Failure.Reason
    FORBIDDEN: Failure.Reason
    CLUSTER_MISMATCH: Failure.Reason
    KEYSPACE_NOT_FOUND: Failure.Reason
    WRONG_SHARD: Failure.Reason
    QUOTA_EXCEEDED: Failure.Reason
    CROSS_PARTITION: Failure.Reason
    ABOVE_PARTITION: Failure.Reason
    NO_HISTORY: Failure.Reason
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    reason: Failure.Reason
    message: str
    outcome_unknown: bool
    leader: NodeAddress
    retry_after_ms: int
    field: str
    def __init__(self, reason: _Optional[_Union[Failure.Reason, str]] = ..., message: _Optional[str] = ..., outcome_unknown: _Optional[bool] = ..., leader: _Optional[_Union[NodeAddress, _Mapping]] = ..., retry_after_ms: _Optional[int] = ..., field: _Optional[str] = ...) -> None: ...

class NodeAddress(_message.Message):
    __slots__ = ("node_id", "client_address", "peer_address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    client_address: str
    peer_address: str
    def __init__(self, node_id: _Optional[int] = ..., client_address: _Optional[str] = ..., peer_address: _Optional[str] = ...) -> None: ...

class WatchRequest(_message.Message):
    __slots__ = ("create", "cancel", "acknowledged_bytes")
    CREATE_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_BYTES_FIELD_NUMBER: _ClassVar[int]
    create: _containers.RepeatedCompositeFieldContainer[WatchCreate]
    cancel: _containers.RepeatedScalarFieldContainer[int]
    acknowledged_bytes: int
    def __init__(self, create: _Optional[_Iterable[_Union[WatchCreate, _Mapping]]] = ..., cancel: _Optional[_Iterable[int]] = ..., acknowledged_bytes: _Optional[int] = ...) -> None: ...

class WatchCreate(_message.Message):
    __slots__ = ("watch_id", "group_id", "key", "mode", "index", "keys_only", "kinds", "generation", "shard_stamp")
    WATCH_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SHARD_STAMP_FIELD_NUMBER: _ClassVar[int]
    watch_id: int
    group_id: int
    key: bytes
    mode: WatchMode
    index: int
    keys_only: bool
    kinds: _containers.RepeatedScalarFieldContainer[EventKind]
    generation: int
    shard_stamp: int
    def __init__(self, watch_id: _Optional[int] = ..., group_id: _Optional[int] = ..., key: _Optional[bytes] = ..., mode: _Optional[_Union[WatchMode, str]] = ..., index: _Optional[int] = ..., keys_only: _Optional[bool] = ..., kinds: _Optional[_Iterable[_Union[EventKind, str]]] = ..., generation: _Optional[int] = ..., shard_stamp: _Optional[int] = ...) -> None: ...

class WatchResponse(_message.Message):
    __slots__ = ("bytes", "opened", "created", "deliveries", "ended", "progress", "refused")
    BYTES_FIELD_NUMBER: _ClassVar[int]
    OPENED_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    opened: WatchOpened
    created: _containers.RepeatedCompositeFieldContainer[WatchCreated]
    deliveries: bytes
    ended: _containers.RepeatedCompositeFieldContainer[WatchEnded]
    progress: _containers.RepeatedCompositeFieldContainer[WatchProgress]
    refused: _containers.RepeatedCompositeFieldContainer[WatchEnded]
    def __init__(self, bytes: _Optional[int] = ..., opened: _Optional[_Union[WatchOpened, _Mapping]] = ..., created: _Optional[_Iterable[_Union[WatchCreated, _Mapping]]] = ..., deliveries: _Optional[bytes] = ..., ended: _Optional[_Iterable[_Union[WatchEnded, _Mapping]]] = ..., progress: _Optional[_Iterable[_Union[WatchProgress, _Mapping]]] = ..., refused: _Optional[_Iterable[_Union[WatchEnded, _Mapping]]] = ...) -> None: ...

class WatchOpened(_message.Message):
    __slots__ = ("progress_interval_ms", "window_bytes", "watches_max")
    PROGRESS_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_BYTES_FIELD_NUMBER: _ClassVar[int]
    WATCHES_MAX_FIELD_NUMBER: _ClassVar[int]
    progress_interval_ms: int
    window_bytes: int
    watches_max: int
    def __init__(self, progress_interval_ms: _Optional[int] = ..., window_bytes: _Optional[int] = ..., watches_max: _Optional[int] = ...) -> None: ...

class WatchCreated(_message.Message):
    __slots__ = ("watch_id", "index", "generation")
    WATCH_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    watch_id: int
    index: int
    generation: int
    def __init__(self, watch_id: _Optional[int] = ..., index: _Optional[int] = ..., generation: _Optional[int] = ...) -> None: ...

class WatchEnded(_message.Message):
    __slots__ = ("watch_ids", "code", "oldest_index", "failure", "latest_index")
    WATCH_IDS_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    OLDEST_INDEX_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    LATEST_INDEX_FIELD_NUMBER: _ClassVar[int]
    watch_ids: _containers.RepeatedScalarFieldContainer[int]
    code: Code
    oldest_index: int
    failure: Failure
    latest_index: int
    def __init__(self, watch_ids: _Optional[_Iterable[int]] = ..., code: _Optional[_Union[Code, str]] = ..., oldest_index: _Optional[int] = ..., failure: _Optional[_Union[Failure, _Mapping]] = ..., latest_index: _Optional[int] = ...) -> None: ...

class WatchProgress(_message.Message):
    __slots__ = ("group_id", "index", "lag_ms")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    index: int
    lag_ms: int
    def __init__(self, group_id: _Optional[int] = ..., index: _Optional[int] = ..., lag_ms: _Optional[int] = ...) -> None: ...

class WatchStateRequest(_message.Message):
    __slots__ = ("group_id", "keys", "keys_only", "generation")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    keys: _containers.RepeatedCompositeFieldContainer[WatchedKey]
    keys_only: bool
    generation: int
    def __init__(self, group_id: _Optional[int] = ..., keys: _Optional[_Iterable[_Union[WatchedKey, _Mapping]]] = ..., keys_only: _Optional[bool] = ..., generation: _Optional[int] = ...) -> None: ...

class WatchedKey(_message.Message):
    __slots__ = ("key", "index")
    KEY_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    index: int
    def __init__(self, key: _Optional[bytes] = ..., index: _Optional[int] = ...) -> None: ...

class WatchStateResponse(_message.Message):
    __slots__ = ("states", "generation", "progress_interval_ms", "end")
    STATES_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    states: _containers.RepeatedCompositeFieldContainer[WatchedState]
    generation: int
    progress_interval_ms: int
    end: WatchEnd
    def __init__(self, states: _Optional[_Iterable[_Union[WatchedState, _Mapping]]] = ..., generation: _Optional[int] = ..., progress_interval_ms: _Optional[int] = ..., end: _Optional[_Union[WatchEnd, _Mapping]] = ...) -> None: ...

class WatchedState(_message.Message):
    __slots__ = ("key", "exists", "dir", "value", "index", "lock")
    KEY_FIELD_NUMBER: _ClassVar[int]
    EXISTS_FIELD_NUMBER: _ClassVar[int]
    DIR_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    exists: bool
    dir: bool
    value: bytes
    index: int
    lock: bool
    def __init__(self, key: _Optional[bytes] = ..., exists: _Optional[bool] = ..., dir: _Optional[bool] = ..., value: _Optional[bytes] = ..., index: _Optional[int] = ..., lock: _Optional[bool] = ...) -> None: ...

class WatchEventsRequest(_message.Message):
    __slots__ = ("group_id", "keys", "cursor", "keys_only", "kinds")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    group_id: int
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    cursor: WatchCursor
    keys_only: bool
    kinds: _containers.RepeatedScalarFieldContainer[EventKind]
    def __init__(self, group_id: _Optional[int] = ..., keys: _Optional[_Iterable[bytes]] = ..., cursor: _Optional[_Union[WatchCursor, _Mapping]] = ..., keys_only: _Optional[bool] = ..., kinds: _Optional[_Iterable[_Union[EventKind, str]]] = ...) -> None: ...

class WatchCursor(_message.Message):
    __slots__ = ("index", "skip", "generation")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    SKIP_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    index: int
    skip: int
    generation: int
    def __init__(self, index: _Optional[int] = ..., skip: _Optional[int] = ..., generation: _Optional[int] = ...) -> None: ...

class WatchEventsResponse(_message.Message):
    __slots__ = ("events", "cursor", "progress_interval_ms", "end")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[WatchedEvent]
    cursor: WatchCursor
    progress_interval_ms: int
    end: WatchEnd
    def __init__(self, events: _Optional[_Iterable[_Union[WatchedEvent, _Mapping]]] = ..., cursor: _Optional[_Union[WatchCursor, _Mapping]] = ..., progress_interval_ms: _Optional[int] = ..., end: _Optional[_Union[WatchEnd, _Mapping]] = ...) -> None: ...

class WatchedEvent(_message.Message):
    __slots__ = ("kind", "key", "value", "dir", "index", "prev_index", "time_ms", "lock", "more", "temp")
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    DIR_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PREV_INDEX_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    TEMP_FIELD_NUMBER: _ClassVar[int]
    kind: EventKind
    key: bytes
    value: bytes
    dir: bool
    index: int
    prev_index: int
    time_ms: int
    lock: bool
    more: bool
    temp: bool
    def __init__(self, kind: _Optional[_Union[EventKind, str]] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., dir: _Optional[bool] = ..., index: _Optional[int] = ..., prev_index: _Optional[int] = ..., time_ms: _Optional[int] = ..., lock: _Optional[bool] = ..., more: _Optional[bool] = ..., temp: _Optional[bool] = ...) -> None: ...

class WatchEnd(_message.Message):
    __slots__ = ("code", "oldest_index", "latest_index")
    CODE_FIELD_NUMBER: _ClassVar[int]
    OLDEST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LATEST_INDEX_FIELD_NUMBER: _ClassVar[int]
    code: Code
    oldest_index: int
    latest_index: int
    def __init__(self, code: _Optional[_Union[Code, str]] = ..., oldest_index: _Optional[int] = ..., latest_index: _Optional[int] = ...) -> None: ...

class WatchKeyspaceRequest(_message.Message):
    __slots__ = ("keys", "cursor", "keys_only", "kinds")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    cursor: bytes
    keys_only: bool
    kinds: _containers.RepeatedScalarFieldContainer[EventKind]
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ..., cursor: _Optional[bytes] = ..., keys_only: _Optional[bool] = ..., kinds: _Optional[_Iterable[_Union[EventKind, str]]] = ...) -> None: ...

class WatchKeyspaceResponse(_message.Message):
    __slots__ = ("events", "cursor", "progress_interval_ms", "end", "shard", "missing_shards")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    MISSING_SHARDS_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[WatchedEvent]
    cursor: bytes
    progress_interval_ms: int
    end: WatchEnd
    shard: int
    missing_shards: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, events: _Optional[_Iterable[_Union[WatchedEvent, _Mapping]]] = ..., cursor: _Optional[bytes] = ..., progress_interval_ms: _Optional[int] = ..., end: _Optional[_Union[WatchEnd, _Mapping]] = ..., shard: _Optional[int] = ..., missing_shards: _Optional[_Iterable[int]] = ...) -> None: ...
