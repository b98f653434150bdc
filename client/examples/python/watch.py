"""watch.py DIRECTORY: prints everything below a directory, then every change."""

import asyncio
import sys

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


asyncio.run(main(sys.argv[1] if len(sys.argv) == 2 else sys.exit(__doc__)))
