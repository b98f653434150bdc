"""lock.py LOCK KEY: competes for a lock, and writes its fencing token to KEY."""

import contextlib
import signal
import sys

import dtkv

name, key = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with dtkv.Client(timeout=60) as client:
    store = client.store()
    while True:
        with store.lock(name) as lock, contextlib.suppress(dtkv.Fenced):
            print("acquired", lock.token, flush=True)
            # The lock can expire at any time, for example in a long pause. The guard makes that safe.
            store.guarded(lock.guard).put(key, str(lock.token), create_parents=True)
            lock.wait_lost()
        print("lost", lock.token, flush=True)
