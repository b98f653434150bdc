"""register.py KEY ADDRESS: keeps a service registered for as long as this process runs."""

import signal
import sys

import dtkv

key, address = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
with dtkv.Client(timeout=60) as client, client.store().register(key, address) as registration:
    while registration.wait_held():
        print("registered", flush=True)
        registration.wait_lost()
        print("lost", flush=True)
