"""Increments a counter with get and put, and prints each new number."""

import argparse
import contextlib
import time

import dtkv


def main(key: str, pause_ms: int) -> None:
    with dtkv.Client(timeout=60) as client:
        store = client.store()
        while True:
            node = store.get(key)
            number, index = (int(node.text) + 1, node.update_index) if node else (1, 0)
            # A write happens once, so a conflict comes from another client, never from our own retry.
            with contextlib.suppress(dtkv.Conflict):
                store.put(key, str(number), expect_index=index, create_parents=True)
                print(number, flush=True)
                time.sleep(pause_ms / 1000)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("key")
    parser.add_argument("pause_ms", type=int)
    arguments = parser.parse_args()
    main(arguments.key, arguments.pause_ms)
