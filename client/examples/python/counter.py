"""counter.py KEY PAUSE_MS: increments a counter with get and put, and prints each new number."""

import sys
import time

from dtkv.v1 import kv_pb2 as pb
from errors import expect
from store import GROUP, Store


def increment(store: Store, key: bytes) -> int:
    while True:
        read = store.read(lambda kv: kv.Get, pb.GetRequest(group_id=GROUP, key=key))
        expect(read.code, pb.SUCCESS, pb.NOT_FOUND)
        number = int(read.node.value or 0) + 1
        put = pb.PutRequest(
            group_id=GROUP,
            key=key,
            value=str(number).encode(),
            create_parents=True,
            expect_index=read.node.update_index,
        )
        code = store.write(lambda kv: kv.Put, put).code
        # The write is numbered, so a mismatch comes from another client, never from our own retry.
        if code != pb.CAS_MISMATCH:
            expect(code, pb.SUCCESS, pb.SUCCESS_OVERWRITE)
            return number


def main(key: bytes, pause_ms: int) -> None:
    store = Store()
    while True:
        print(increment(store, key), flush=True)
        time.sleep(pause_ms / 1000)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1].encode(), int(sys.argv[2]))
