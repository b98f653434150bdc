"""A directory of credentials, which may be renewed while the program runs."""

import ipaddress
import logging
import os
import re
import ssl
import time
from collections.abc import Sequence
from pathlib import Path

DEFAULT_DIRECTORY = "/var/run/secrets/dtkv"
REREAD_SECONDS = 1.0

log = logging.getLogger("dtkv")


class Credentials:
    """The last usable content of the directory."""

    def __init__(self, directory: str | os.PathLike[str] | None, addresses: Sequence[str]) -> None:
        if directory is None:
            default = DEFAULT_DIRECTORY if os.path.isdir(DEFAULT_DIRECTORY) else ""
            directory = os.environ.get("DTKV_CREDENTIALS") or default
        self._directory = Path(directory).absolute() if directory else None
        self._is_local = all(map(_is_loopback, addresses))
        self._problem = ""
        self.files: dict[str, bytes] = {}
        self._load()

    def refresh(self, at_once: bool = False) -> None:
        if at_once or time.monotonic() >= self._next_read:
            try:
                self._load()
                self._problem = ""
            except ValueError as error:
                if self._problem != str(error):
                    log.warning("%s; keeping the earlier ones", error)
                self._problem = str(error)

    @property
    def tls(self) -> tuple[bytes | None, bytes | None, bytes | None]:
        return self.files.get("ca.crt"), self.files.get("tls.key"), self.files.get("tls.crt")

    def _load(self) -> None:
        self._next_read = time.monotonic() + REREAD_SECONDS
        if not self._directory:
            return
        try:
            files = _read(self._directory)
            if files != self.files or not files:
                self._check(self._directory, files)
                self.files = files
        except (OSError, ValueError) as error:
            raise ValueError(f"the credentials in {self._directory} cannot be used: {error}") from None

    def _check(self, directory: Path, files: dict[str, bytes]) -> None:
        needed = set(self.files)
        if "tls.crt" in files or "tls.key" in files:
            needed |= {"ca.crt", "tls.crt", "tls.key"}
        # A token travels in plaintext only to loopback.
        if "token" not in files or not self._is_local:
            needed.add("ca.crt")
        if missing := needed - files.keys():
            raise ValueError(f"{min(missing)} is missing")
        if "token" in files and not re.fullmatch(rb"[!-~]+", files["token"]):
            raise ValueError("token must be one word of printable ASCII")
        # gRPC would notice damaged files only by failing to connect.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        problem = "ca.crt must contain certificates in PEM"
        try:
            if "ca.crt" in files:
                context.load_verify_locations(directory / "ca.crt")
            problem = "tls.crt and tls.key must be a certificate and its unencrypted key in PEM"
            if "tls.crt" in files:
                context.load_cert_chain(directory / "tls.crt", directory / "tls.key", password="")
        except ssl.SSLError:
            raise ValueError(problem) from None


def _read(directory: Path) -> dict[str, bytes]:
    names = {"ca.crt", "tls.crt", "tls.key", "token"}.intersection(os.listdir(directory))
    return {name: (directory / name).read_bytes().strip() for name in names}


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
