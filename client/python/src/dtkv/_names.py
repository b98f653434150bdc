"""Reversible names for texts that a key cannot contain."""

import re

from dtkv._values import decode, encode

OWN_VALUE = "%value"
"""The reserved child that holds the value of an imported key that also has children."""


def escape(name: str | bytes) -> str:
    """Turns any name into one segment of a key: `example.org` becomes `example%2Eorg`."""
    # Bytes outside UTF-8 are decoded as the surrogates from U+DC80.
    unsafe = r"[\x00-\x20\x7f.%\udc80-\udcff]"
    return re.sub(unsafe, lambda found: f"%{ord(found[0]) & 0xFF:02X}", decode(encode(name))) or "%"


def unescape(name: str) -> str:
    """Reverses `escape`."""
    if name == "%":
        return ""
    return decode(re.sub(rb"%([0-9A-F]{2})", lambda found: bytes([int(found[1], 16)]), encode(name)))


def path_to_key(path: str, separator: str = "/") -> str:
    """Turns `nodes/example.org` into `nodes.example%2Eorg`."""
    return ".".join(map(escape, path.split(separator))) if path else ""


def key_to_path(key: str, separator: str = "/") -> str:
    """Reverses `path_to_key`. The child `OWN_VALUE` has the path of its directory."""
    names = key.split(".")
    if names[-1] == OWN_VALUE:
        names.pop()
    return separator.join(map(unescape, names))
