"""Prints everything below a directory, then every change."""

import argparse
import asyncio

import dtkv


async def main(directory: str) -> None:
    async with dtkv.aio.Client(timeout=60) as client, client.store().watch(directory) as watch:
        async for change in watch:
            if isinstance(change, dtkv.Resync):
                print("LISTING", flush=True)
                for node in change.nodes:
                    print("NODE", node.key, (node.value or b"").decode(errors="replace"), flush=True)
            else:
                print(change.kind, change.key, (change.value or b"").decode(errors="replace"), flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory")
    arguments = parser.parse_args()
    asyncio.run(main(arguments.directory))
