"""The client for DtKV. `dtkv.Client` blocks, and `dtkv.aio.Client` is for asyncio."""

from dtkv import aio, txn
from dtkv._blocking import Cache, Client, Leadership, Lock, Observer, Registration, Store, Watch
from dtkv._errors import Conflict, DidNotHappen, Error, Fenced, OutcomeUnknown, PartialBatch, Refused, Taken
from dtkv._names import OWN_VALUE, escape, key_to_path, path_to_key, unescape
from dtkv._values import Event, Guard, Leader, Node, Page, Resync, TxnResult, Written

__all__ = [
    "OWN_VALUE",
    "Cache",
    "Client",
    "Conflict",
    "DidNotHappen",
    "Error",
    "Event",
    "Fenced",
    "Guard",
    "Leader",
    "Leadership",
    "Lock",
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
