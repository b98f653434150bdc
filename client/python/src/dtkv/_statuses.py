"""The gRPC status of a response or a reset.

The tables are those of gRPC's PROTOCOL-HTTP2.md and http-grpc-status-mapping.md.
"""

import base64
import re
from urllib.parse import unquote_to_bytes

from google.rpc.code_pb2 import Code

from dtkv._channel import Headers, RpcError
from dtkv._frames import CANCEL, ENHANCE_YOUR_CALM, INADEQUATE_SECURITY, REFUSED_STREAM

_CONTENT_TYPE = re.compile(r"application/grpc($|[+;])", re.IGNORECASE)
_BY_NUMBER = {str(number): name for name, number in Code.items()}
_BY_HTTP_STATUS = {
    "400": "INTERNAL",
    "401": "UNAUTHENTICATED",
    "403": "PERMISSION_DENIED",
    "404": "UNIMPLEMENTED",
    "429": "UNAVAILABLE",
    "502": "UNAVAILABLE",
    "503": "UNAVAILABLE",
    "504": "UNAVAILABLE",
}
_BY_RESET = {
    REFUSED_STREAM: "UNAVAILABLE",
    CANCEL: "CANCELLED",
    ENHANCE_YOUR_CALM: "RESOURCE_EXHAUSTED",
    INADEQUATE_SECURITY: "PERMISSION_DENIED",
}


def is_grpc(headers: Headers) -> bool:
    """Whether the body consists of messages, and not of a page from a proxy or another kind of server."""
    return headers.get(":status") == "200" and bool(_CONTENT_TYPE.match(headers.get("content-type", "")))


def check_status(headers: Headers) -> None:
    """Raises `RpcError` unless the call has succeeded. `headers` includes the trailers."""
    status = headers.get("grpc-status")
    if status and status != "0":
        raise RpcError(_BY_NUMBER.get(status, "UNKNOWN"), _message(headers), _details(headers))
    if not is_grpc(headers):
        raise _http_error(headers)
    if not status:
        raise RpcError("UNKNOWN", "the answer has ended without a gRPC status")


def reset_error(code: int) -> RpcError:
    status = _BY_RESET.get(code, "INTERNAL")
    message = f"the call was reset with the HTTP/2 error {code}"
    return RpcError(status, message, was_sent=code != REFUSED_STREAM, was_reset=True)


def _http_error(headers: Headers) -> RpcError:
    status = headers.get(":status", "none")
    content_type = headers.get("content-type", "none")[:80]
    message = f"the answer is not gRPC, and has the HTTP status {status} and the content type {content_type}"
    return RpcError(_BY_HTTP_STATUS.get(status, "UNKNOWN"), message)


def _message(headers: Headers) -> str:
    # The message is percent-encoded UTF-8, but some proxies leave out the percent-encoding.
    raw = headers.get("grpc-message", "").encode("latin-1")
    return unquote_to_bytes(raw).decode(errors="replace")


def _details(headers: Headers) -> bytes:
    try:
        return base64.b64decode(headers.get("grpc-status-details-bin", "") + "==")
    except ValueError:
        return b""
