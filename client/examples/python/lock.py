"""lock.py LOCK KEY: competes for a lock, and writes KEY for as long as it holds the lock."""

import contextlib
import signal
import sys
import time

from dtkv.v1 import kv_pb2 as pb
from errors import expect
from store import GROUP, Store

HOLD_MS = 10_000


def acquire(store: Store, lock: bytes) -> pb.Guard:
    request = pb.TryLockRequest(group_id=GROUP, key=lock, hold_ms=HOLD_MS, wait_ms=HOLD_MS)
    # Asking again keeps our place in the queue.
    while (response := store.write(lambda kv: kv.TryLock, request)).code == pb.LOCK_BY_OTHER:
        time.sleep(1)
    expect(response.code, pb.SUCCESS, pb.LOCK_BY_SELF)
    return pb.Guard(lock=lock, fencing_token=response.fencing_token)


def work_until_lost(store: Store, guard: pb.Guard, key: bytes) -> None:
    # The lock can expire at any time, for example while this process is paused. The guard makes that safe.
    put = pb.PutRequest(group_id=GROUP, key=key, value=str(guard.fencing_token).encode(), guard=guard)
    renew = pb.UpdateLeaseRequest(group_id=GROUP, key=guard.lock, hold_ms=HOLD_MS, guard=guard)
    while (code := store.write(lambda kv: kv.Put, put).code) != pb.FENCED:
        expect(code, pb.SUCCESS, pb.SUCCESS_OVERWRITE)
        expect(store.write(lambda kv: kv.UpdateLease, renew).code, pb.SUCCESS, pb.FENCED)
        time.sleep(1)


def main(lock: bytes, key: bytes) -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    store = Store()
    with contextlib.suppress(KeyboardInterrupt):
        while True:
            guard = acquire(store, lock)
            print("acquired", guard.fencing_token, flush=True)
            work_until_lost(store, guard, key)
            print("lost", guard.fencing_token, flush=True)
    # Releases the lock or leaves its queue, so that the next client need not wait for the expiry.
    unlocked = store.write(lambda kv: kv.Unlock, pb.UnlockRequest(group_id=GROUP, key=lock))
    expect(unlocked.code, pb.SUCCESS, pb.LOCK_BY_OTHER, pb.NOT_FOUND)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1].encode(), sys.argv[2].encode())
