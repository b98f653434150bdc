"""watch.py DIRECTORY: prints everything below a directory, then every change."""

import sys

import grpc

from dtkv.v1 import kv_pb2 as pb
from errors import expect
from store import GROUP, METADATA, Store


def show(what: str, key: bytes, value: bytes) -> None:
    print(what, key.decode(errors="replace"), value.decode(errors="replace"), flush=True)


def list_all(store: Store, directory: bytes) -> int:
    """Returns the index of the first page. Later pages may be newer; a watch from there misses nothing."""
    request = pb.ListRequest(group_id=GROUP, key=directory, recursive=True)
    first = page = store.read(lambda kv: kv.List, request)
    print("LISTING", first.index, flush=True)
    while True:
        expect(page.code, pb.SUCCESS, pb.NOT_FOUND)
        for node in page.nodes:
            show("NODE", node.key, node.value)
        if not page.continuation:
            return first.index
        request.continuation = page.continuation
        page = store.read(lambda kv: kv.List, request)


def follow(store: Store, directory: bytes, index: int) -> None:
    """Returns when the history no longer has the next event."""
    request = pb.WatchEventsRequest(group_id=GROUP, keys=[directory], cursor=pb.WatchCursor(index=index))
    while True:
        try:
            for response in store.kv.WatchEvents(request, metadata=METADATA):
                for event in response.events:
                    show(pb.EventKind.Name(event.kind), event.key, event.value)
                if response.HasField("end"):
                    return
                request.cursor.CopyFrom(response.cursor)
        except grpc.RpcError as error:
            store.recover(error)


def main(directory: bytes) -> None:
    store = Store()
    while True:
        follow(store, directory, list_all(store, directory) + 1)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1].encode())
