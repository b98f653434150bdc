"""Runs the requests of the scenario in e2e: one JSON object per line, each on its own thread."""

import asyncio
import inspect
import json
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import dtkv
from dtkv import txn

Json = dict[str, Any]

objects: dict[int, Any] = {}
clients: dict[int, dtkv.Client | dtkv.aio.Client] = {}
calls: dict[int, list[object]] = {}
output = threading.Lock()
loop = asyncio.new_event_loop()


def send(message: Json) -> None:
    with output:
        print(json.dumps(message, default=bytes.decode), flush=True)


def done(result: Any) -> Any:
    """Awaits the calls of a client for asyncio."""
    return asyncio.run_coroutine_threadsafe(result, loop).result() if inspect.iscoroutine(result) else result


def fields(source: object, *names: str) -> Json:
    return {name: getattr(source, name) for name in names}


def node(found: dtkv.Node | None) -> Json | None:
    return fields(found, "key", "value", "dir", "temp", "update_index") if found else None


def failure(error: Exception) -> Json:
    if isinstance(error, dtkv.Error):
        return {"name": error.name, "unknown": isinstance(error, dtkv.OutcomeUnknown), "message": str(error)}
    if isinstance(error, ValueError):
        return {"name": "INVALID_ARGUMENT", "unknown": False, "message": str(error)}
    return {"name": "DRIVER", "unknown": False, "message": traceback.format_exc()}


def codes(batch: Callable[[], list[str]]) -> Json:
    try:
        return {"codes": batch(), "failed": None}
    except dtkv.Error as error:
        if error.results and all(isinstance(result, str) for result in error.results):
            return {"codes": error.results, "failed": failure(error)}
        raise


def condition(given: Json) -> txn.Condition:
    if "value" in given:
        return txn.value(given["key"], "==", given["value"])
    return txn.update_index(given["key"], "==", given["update_index"])


def operation(given: Json) -> txn.Operation:
    if given["op"] == "put":
        return txn.put(given["key"], given["value"])
    return txn.get(given["key"]) if given["op"] == "get" else txn.remove(given["key"])


def event(change: dtkv.Event | dtkv.Resync) -> Json:
    if isinstance(change, dtkv.Resync):
        return {"kind": "RESYNC", "nodes": [*map(node, change.nodes)], "cursor": change.cursor}
    return fields(change, "kind", "key", "value", "index", "prev_index", "cursor")


def past(change: dtkv.Change) -> Json:
    states = {"before": change.before.value, "after": change.after.value}
    return {
        **fields(change, "key", "index", "time_ms", "reason"),
        "identity": change.author.identity,
        **states,
    }


def summary(values: dict[str, bytes]) -> Json:
    return {"count": len(values), "distinct": len(set(values.values()))}


def in_memory(directory: str) -> dtkv.Credentials:
    parts = {"ca": "ca.crt", "certificate": "tls.crt", "key": "tls.key", "token": "token"}
    paths = {part: Path(directory, name) for part, name in parts.items()}
    return dtkv.Credentials(**{part: path.read_bytes() for part, path in paths.items() if path.exists()})


def counter(seen: list[object]) -> object:
    # The other clients show that the library works without grpcio.
    from grpc.aio import UnaryUnaryClientInterceptor

    class Counter(UnaryUnaryClientInterceptor):
        async def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
            seen.append(details.method)
            return await continuation(details, request)

    return Counter()


def push(id: int, events: Iterator[Json]) -> None:
    try:
        for one in events:
            send({"id": id, "event": one})
    except Exception as error:
        send({"id": id, "event": {"kind": "ERROR", **failure(error)}})


def run(request: Json) -> Json:
    id, on, key = request["id"], request.get("on", -1), request.get("key", "")
    ttl = request.get("ttl_ms", 0) / 1000
    names = (
        "allow_empty",
        "expect_index",
        "recursive",
        "page_size",
        "credentials",
        "gzip",
        "cursor",
        "from_index",
    )
    options = {name: request[name] for name in names if name in request}
    if "at_index" in request:
        options["at"] = request["at_index"]
    if "at_ms" in request:
        options["at"] = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=request["at_ms"])
    match request["op"]:
        case "connect":
            if request.get("in_memory"):
                options["credentials"] = in_memory(request["credentials"])
            if request.get("count_calls"):
                options["interceptors"] = [counter(calls.setdefault(id, []))]
            kind = dtkv.aio.Client if request.get("async") else dtkv.Client
            client = clients[id] = kind(request["addresses"], timeout=request["timeout_ms"] / 1000, **options)
            name = request.get("keyspace")
            objects[id] = client.keyspace(name) if name else client.group(request["group"])
            return {}
        case "path":
            key = dtkv.path_to_key(request["path"])
            return {"key": key, "path": dtkv.key_to_path(key)}
    store: dtkv.Store = objects[on]
    if "guard" in request:
        store = store.guarded(objects[request["guard"]].guard)
    if "reason" in request:
        store = store.with_reason(request["reason"])
    match request["op"]:
        case "close":
            done(clients.get(on, objects[on]).close())
        case "get":
            return {"node": node(done(store.get(key, **options)))}
        case "put":
            return fields(
                done(store.put(key, request["value"], create_parents=True, **options)), "index", "created"
            )
        case "remove":
            return {"existed": done(store.remove(key, **options))}
        case "mkdir":
            store.mkdir(key, create_parents=True)
        case "cas":
            return {"swapped": done(store.compare_and_set(key, request.get("expect"), request.get("new")))}
        case "list":
            return {"nodes": [*map(node, store.list(key, **options))]}
        case "batch_put":
            return codes(lambda: store.batch_put(request["items"], create_parents=True, **options))
        case "batch_get":
            return {"nodes": [*map(node, store.batch_get(request["keys"]))]}
        case "batch_remove":
            return codes(lambda: store.batch_remove(request["keys"]))
        case "txn":
            then, otherwise = map(operation, request["then"]), map(operation, request["else"])
            result = store.txn(when=map(condition, request["if"]), then=then, otherwise=otherwise)
            return {"succeeded": result.succeeded, "nodes": [*map(node, result.nodes)]}
        case "register":
            objects[id] = store.register(key, request["value"], ttl=ttl)
        case "lock":
            try:
                wait = request["wait_ms"] / 1000 if "wait_ms" in request else None
                objects[id] = store.lock(key, ttl=ttl, wait=wait)
            except dtkv.Taken:
                return {"token": None}
            return fields(objects[id], "token")
        case "elect":
            objects[id] = store.elect(key, request["value"], ttl=ttl)
            return fields(objects[id], "token")
        case "lost":
            if not objects[on].losses:
                objects[on].wait_lost()
        case "leader":
            leader = store.leader(key)
            return {"value": leader and leader.value}
        case "observe":
            objects[id] = store.observe(key)
            leaders = ({"value": leader and leader.value} for leader in objects[id])
            threading.Thread(target=push, args=(id, leaders)).start()
        case "watch":
            objects[id] = store.watch(key, **options)
            threading.Thread(target=push, args=(id, map(event, objects[id]))).start()
        case "cache":
            objects[id] = store.cache(key)
            if request.get("report"):
                threading.Thread(target=push, args=(id, map(summary, objects[id].snapshots()))).start()
        case "cached":
            return {"behind": not objects[on].connected, "values": objects[on].snapshot()}
        case "set" if isinstance(objects[on], dtkv.Leadership):
            objects[on].proclaim(request["value"])
        case "set":
            objects[on].set(request["value"])
        case "history":
            return {"changes": [*map(past, store.history(key, **options))]}
        case "calls":
            return {"count": len(calls[on])}
        case other:
            raise ValueError(f"no such operation: {other}")
    return {}


def answer(request: Json) -> None:
    try:
        send({"id": request["id"], "ok": run(request)})
    except Exception as error:
        send({"id": request["id"], "error": failure(error)})


if __name__ == "__main__":
    threading.Thread(target=loop.run_forever, daemon=True).start()
    for line in sys.stdin.buffer:
        threading.Thread(target=answer, args=(json.loads(line),)).start()
