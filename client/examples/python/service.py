"""service.py NAME ADDRESS: registers itself, and follows its configuration."""

import signal
import sys

import dtkv

name, address = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # leaves the `with` blocks, which deregisters

with dtkv.Client(timeout=60) as client:
    store = client.store()  # DTKV_KEYSPACE
    with store.register(f"services.{dtkv.escape(name)}", address), store.cache("config") as config:
        for values in config.snapshots():
            print("greeting:", values.get("config.greeting", b"(none)").decode(), flush=True)
