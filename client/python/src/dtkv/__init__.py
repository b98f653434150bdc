"""The client for DtKV. `dtkv.Client` blocks, and `dtkv.aio.Client` is for asyncio."""

from dtkv import aio, txn
from dtkv._blocking import Cache, Client, Leadership, Lock, Observer, Registration, Store, Watch
from dtkv._credentials import Credentials
from dtkv._errors import (
    Conflict,
    DidNotHappen,
    Error,
    Fenced,
    NoHistory,
    OutcomeUnknown,
    PartialBatch,
    Refused,
    Taken,
)
from dtkv._history import Author, Change, KeyState
from dtkv._names import OWN_VALUE, escape, key_to_path, path_to_key, unescape
from dtkv._values import Event, Guard, Leader, Node, Page, Resync, TxnResult, Written

__all__ = [
    "OWN_VALUE",
    "Author",
    "Cache",
    "Change",
    "Client",
    "Conflict",
    "Credentials",
    "DidNotHappen",
    "Error",
    "Event",
    "Fenced",
    "Guard",
    "KeyState",
    "Leader",
    "Leadership",
    "Lock",
    "NoHistory",
    "Node",
    "Observer",
    "OutcomeUnknown",
    "Page",
    "PartialBatch",
    "Refused",
    "Registration",
    "Resync",
    "Store",
    "Taken",
    "TxnResult",
    "Watch",
    "Written",
    "aio",
    "escape",
    "key_to_path",
    "path_to_key",
    "txn",
    "unescape",
]
