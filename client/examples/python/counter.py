"""counter.py KEY PAUSE_MS: increments a counter with get and put, and prints each new number."""

import contextlib
import sys
import time

import dtkv

key, pause_ms = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
with dtkv.Client(timeout=60) as client:
    store = client.store()
    while True:
        node = store.get(key)
        number, index = (int(node.text) + 1, node.update_index) if node else (1, 0)
        # A write happens once, so a conflict comes from another client, never from our own retry.
        with contextlib.suppress(dtkv.Conflict):
            store.put(key, str(number), expect_index=index, create_parents=True)
            print(number, flush=True)
            time.sleep(int(pause_ms) / 1000)
