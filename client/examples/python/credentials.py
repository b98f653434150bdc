"""TLS and a token from the directory DTKV_CREDENTIALS. Without it, connections are plaintext."""

import os
import uuid
from collections.abc import Sequence
from pathlib import Path

import grpc

from dtkv.v1.admin_pb2 import WhoAmIRequest
from dtkv.v1.admin_pb2_grpc import AdminStub

DIRECTORY = os.environ.get("DTKV_CREDENTIALS", "")
TOKEN = Path(DIRECTORY, "token")
HAS_TOKEN = bool(DIRECTORY) and TOKEN.exists()


class Bearer(grpc.AuthMetadataPlugin):
    """Reads the token for each call, because Kubernetes replaces it while the program runs."""

    def __call__(self, context: grpc.AuthMetadataContext, callback: grpc.AuthMetadataPluginCallback) -> None:
        callback((("authorization", f"Bearer {TOKEN.read_text().strip()}"),), None)


def open_channel(
    address: str, options: Sequence[tuple[str, int]], compression: grpc.Compression | None
) -> grpc.Channel:
    if not DIRECTORY:
        return grpc.insecure_channel(address, options, compression)
    tls = grpc.ssl_channel_credentials(Path(DIRECTORY, "ca.crt").read_bytes())
    if HAS_TOKEN:
        tls = grpc.composite_channel_credentials(tls, grpc.metadata_call_credentials(Bearer()))
    return grpc.secure_channel(address, tls, options, compression)


def new_client_id(channel: grpc.Channel, timeout: float) -> bytes:
    """A random UUID. With a token, it begins with the prefix that ties it to our identity."""
    prefix = AdminStub(channel).WhoAmI(WhoAmIRequest(), timeout=timeout).owner_prefix if HAS_TOKEN else b""
    return prefix + uuid.uuid4().bytes[len(prefix) :]
