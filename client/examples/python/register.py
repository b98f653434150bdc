"""register.py KEY ADDRESS: keeps a service registered for as long as this process runs."""

import contextlib
import signal
import sys
import time

from dtkv.v1 import kv_pb2 as pb
from errors import expect
from store import GROUP, Store

TTL_MS = 10_000


def register_or_renew(store: Store, key: bytes, address: bytes) -> None:
    renewed = store.write(lambda kv: kv.KeepAlive, pb.KeepAliveRequest(group_id=GROUP))
    expect(renewed.code, pb.SUCCESS)
    if renewed.count > 0:
        return
    # We own nothing: this is the first call, or the key has expired.
    put = pb.PutRequest(group_id=GROUP, key=key, value=address, ttl_ms=TTL_MS, create_parents=True)
    code = store.write(lambda kv: kv.Put, put).code
    expect(code, pb.SUCCESS, pb.SUCCESS_OVERWRITE, pb.NOT_OWNER)
    # After a crash, the key belongs to the previous process until it expires.
    print("taken" if code == pb.NOT_OWNER else "registered", flush=True)


def main(key: bytes, address: bytes) -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    store = Store()
    with contextlib.suppress(KeyboardInterrupt):
        while True:
            register_or_renew(store, key, address)
            time.sleep(TTL_MS / 1000 / 3)
    expect(store.write(lambda kv: kv.DropOwner, pb.DropOwnerRequest(group_id=GROUP)).code, pb.SUCCESS)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1].encode(), sys.argv[2].encode())
