"""Competes for a lock, and writes its fencing token to a key."""

import argparse
import contextlib
import signal
import sys

import dtkv


def main(name: str, key: str) -> None:
    with dtkv.Client(timeout=60) as client:
        store = client.store()
        while True:
            with store.lock(name) as lock, contextlib.suppress(dtkv.Fenced):
                print("acquired", lock.token, flush=True)
                # The lock can expire at any time, for example in a long pause. The guard makes that safe.
                store.guarded(lock.guard).put(key, str(lock.token), create_parents=True)
                lock.wait_lost()
            print("lost", lock.token, flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", help="the key of the lock")
    parser.add_argument("key")
    arguments = parser.parse_args()
    # Leaves the `with` blocks, which release what the program has in the store.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    main(arguments.name, arguments.key)
