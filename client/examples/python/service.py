"""Registers itself, and follows its configuration."""

import argparse
import signal
import sys

import dtkv


def main(name: str, address: str) -> None:
    with dtkv.Client(timeout=60) as client:
        store = client.store()  # DTKV_KEYSPACE
        with store.register(f"services.{dtkv.escape(name)}", address), store.cache("config") as config:
            for values in config.snapshots():
                print("greeting:", values.get("config.greeting", b"(none)").decode(), flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name")
    parser.add_argument("address")
    arguments = parser.parse_args()
    # Leaves the `with` blocks, which release what the program has in the store.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    main(arguments.name, arguments.address)
