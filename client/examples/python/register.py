"""Keeps a service registered for as long as this process runs."""

import argparse
import signal
import sys

import dtkv


def main(key: str, address: str) -> None:
    with dtkv.Client(timeout=60) as client, client.store().register(key, address) as registration:
        while registration.wait_held():
            print("registered", flush=True)
            registration.wait_lost()
            print("lost", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("key")
    parser.add_argument("address")
    arguments = parser.parse_args()
    # Leaves the `with` blocks, which release what the program has in the store.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    main(arguments.key, arguments.address)
