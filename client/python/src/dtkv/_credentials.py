"""Credentials from a directory or from memory, which may be renewed while the program runs."""

import codecs
import logging
import os
import re
import ssl
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from dtkv._addresses import Address
from dtkv._values import encode

DEFAULT_DIRECTORY = "/var/run/secrets/dtkv"
REREAD_SECONDS = 1.0

log = logging.getLogger("dtkv")


@dataclass(frozen=True, kw_only=True, repr=False)
class Credentials:
    """The contents of the files `ca.crt`, `tls.crt`, `tls.key` and `token`."""

    ca: str | bytes | None = None
    certificate: str | bytes | None = None
    key: str | bytes | None = None
    token: str | bytes | None = None


GivenCredentials = str | os.PathLike[str] | Credentials | Callable[[], Credentials] | None


@dataclass(frozen=True, repr=False)
class Tls:
    """Certificates and a key in PEM that fit together."""

    ca: bytes
    certificate: bytes | None
    key: bytes | None

    def context(self) -> ssl.SSLContext:
        """Made for each connection, because gevent may have replaced the class since the last one."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.set_alpn_protocols(["h2"])
        # The CA need not be a root.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        problem = "ca.crt must contain certificates in PEM"
        try:
            context.load_verify_locations(cadata=self.ca.decode("ascii", errors="ignore"))
            problem = "tls.crt and tls.key must be a certificate and its unencrypted key in PEM"
            if self.certificate is not None and self.key is not None:
                with _private_file(self.certificate + b"\n" + self.key + b"\n") as path:
                    context.load_cert_chain(path, password="")
        except ssl.SSLError, ValueError:
            raise ValueError(problem) from None
        return context


class CredentialSource:
    """The last usable credentials."""

    def __init__(self, given: GivenCredentials, addresses: Sequence[Address]) -> None:
        if given is None:
            default = DEFAULT_DIRECTORY if os.path.isdir(DEFAULT_DIRECTORY) else ""
            given = os.environ.get("DTKV_CREDENTIALS") or default
        if isinstance(given, str | os.PathLike):
            given = Path(given).absolute() if given else None
        self._given: Path | Credentials | Callable[[], Credentials] | None = given
        self._addresses = addresses
        self._problem = ""
        self._files: dict[str, bytes] = {}
        self.tls: Tls | None = None
        self.token = ""
        self._load()
        if not self.tls and any(address.scheme == "https" for address in addresses):
            raise ValueError("an address with https:// needs credentials with ca.crt")

    def refresh(self, at_once: bool = False) -> None:
        if at_once or time.monotonic() >= self._next_read:
            try:
                self._load()
                self._problem = ""
            except ValueError as error:
                if self._problem != str(error):
                    log.warning("%s; keeping the earlier ones", error)
                self._problem = str(error)

    def _load(self) -> None:
        self._next_read = time.monotonic() + REREAD_SECONDS
        if self._given is None:
            return
        try:
            files = {name: _cleaned(content) for name, content in _read(self._given).items()}
            if files != self._files or not files:
                self._check(files)
                tls = None
                if "ca.crt" in files:
                    tls = Tls(files["ca.crt"], files.get("tls.crt"), files.get("tls.key"))
                    tls.context()
                self._files, self.tls, self.token = files, tls, files.get("token", b"").decode()
        except (OSError, ValueError) as error:
            place = self._given if isinstance(self._given, Path) else "memory"
            raise ValueError(f"the credentials in {place} cannot be used: {error}") from None

    def _check(self, files: dict[str, bytes]) -> None:
        remote = [address for address in self._addresses if not address.is_loopback]
        needed = set(self._files)
        if "tls.crt" in files or "tls.key" in files:
            needed |= {"ca.crt", "tls.crt", "tls.key"}
        # A token travels in plaintext only to loopback.
        if "token" not in files or remote:
            needed.add("ca.crt")
        if missing := needed - files.keys():
            raise ValueError(f"{min(missing)} is missing")
        if "token" in files and any(address.scheme == "http" for address in remote):
            raise ValueError("a token needs TLS, except on loopback; remove http:// from the addresses")
        if "token" in files and not re.fullmatch(rb"[!-~]+", files["token"]):
            raise ValueError("token must be one word of printable ASCII")


def _read(given: Path | Credentials | Callable[[], Credentials]) -> dict[str, bytes]:
    if isinstance(given, Path):
        names = {"ca.crt", "tls.crt", "tls.key", "token"}.intersection(os.listdir(given))
        return {name: (given / name).read_bytes() for name in names}
    try:
        it = given if isinstance(given, Credentials) else given()
    except Exception as error:
        # Its message might contain a secret.
        raise ValueError(f"their function has raised {type(error).__name__}") from None
    if not isinstance(it, Credentials):
        raise ValueError(f"their function must return dtkv.Credentials, not {type(it).__name__}")
    parts = {"ca.crt": it.ca, "tls.crt": it.certificate, "tls.key": it.key, "token": it.token}
    if not all(isinstance(content, str | bytes | None) for content in parts.values()):
        raise ValueError("each part must be str or bytes")
    return {name: encode(content) for name, content in parts.items() if content is not None}


def _cleaned(content: bytes) -> bytes:
    """Removes the artifacts of editors: UTF-16, byte-order marks, CRLF and empty lines."""
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        content = content.decode("utf-16", errors="replace").encode()
    lines = content.replace(codecs.BOM_UTF8, b"").splitlines()
    return b"\n".join(line.strip() for line in lines if line.strip())


@contextmanager
def _private_file(content: bytes) -> Iterator[str]:
    """Yields a path to `content`, because `ssl` reads keys only from files. On Linux it stays in memory."""
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("dtkv"), "wb") as file:
            file.write(content)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "key")
            path.write_bytes(content)
            yield str(path)
