"""bulk.py KEY...: writes a megabyte to each key with gzip, then reads all of them in pages."""

import sys

import grpc

from dtkv.v1 import kv_pb2 as pb
from errors import expect
from store import GROUP, Store


def main(keys: list[bytes]) -> None:
    store = Store(grpc.Compression.Gzip)
    for key in keys:
        put = pb.PutRequest(group_id=GROUP, key=key, value=b"x" * 1_000_000, create_parents=True)
        expect(store.write(lambda kv: kv.Put, put).code, pb.SUCCESS, pb.SUCCESS_OVERWRITE)
    while keys:
        page = store.read(lambda kv: kv.BatchGetPage, pb.BatchGetRequest(group_id=GROUP, keys=keys))
        for item in page.items:
            expect(item.code, pb.SUCCESS)
            print(item.node.key.decode(), len(item.node.value))
        keys = keys[len(page.items) :]


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    main([key.encode() for key in sys.argv[1:]])
