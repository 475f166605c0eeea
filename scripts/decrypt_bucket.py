#!/usr/bin/python3
"""Usage: decrypt_bucket.py BUCKET_DIR NEW_DIR [SECRET_FILE]

Turn a copy of a compressed or encrypted protofs bucket into a plain one in NEW_DIR, which must not exist. `protofs restore` takes
the result. After a failure, NEW_DIR may be incomplete.
Only an encrypted bucket takes SECRET_FILE. It holds the passphrase or the recovery key; "-" is standard input.
Needs python3-cryptography, python3-zstandard and, without SECRET_FILE, libxxhash0. The format is in docs/internals/bucket-format.md.
"""
import ctypes
import functools
import hashlib
import os
import re
import struct
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import zstandard
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

COMPRESSED = b'{"version":3}\n\x00\x11'  # no cipher, and chunks of 2^17 bytes
ENCRYPTED = b'{"version":3}\n\x01\x11'  # AES-256-GCM
PREFIX, TAG, CHUNK = 72, 16, 1 << 17

Unseal = Callable[[int, bytes], bytes]  # from a part's index and its bytes with the tag to its contents, or InvalidTag


class Hash128(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


@functools.cache
def xxh3_function() -> Any:
    return ctypes.CFUNCTYPE(Hash128, ctypes.c_char_p, ctypes.c_size_t)(("XXH3_128bits", ctypes.CDLL("libxxhash.so.0")))


def xxh3(data: bytes) -> bytes:
    value = xxh3_function()(data, len(data))
    return struct.pack(">QQ", value.high, value.low)


def derive(master: bytes, info: bytes, size: int) -> bytes:
    return HKDF(SHA256(), size, None, info).derive(master)


def candidate_keys(secret: bytes, key_files: list[Path]) -> list[bytes]:
    """Return the master keys that the secret yields."""
    if match := re.fullmatch(rb"protofs-key-([0-9a-f]{64})", re.sub(rb"[^!-~]|[\"'`]", b"", secret).lower()):
        return [bytes.fromhex(match[1].decode())]
    if not key_files:
        sys.exit("no key object in keys/: only the recovery key works")
    keys: list[bytes] = []
    damaged: list[str] = []
    for number, path in enumerate(key_files):
        if number - len(damaged) == 16:  # each costs a run of scrypt
            return keys or sys.exit("more than 16 key objects in keys/: try the recovery key")
        data = path.read_bytes()
        if (data[112:] != hashlib.sha256(data[:112]).digest()[:16] or data[:8] != b"PFSKEY01"
                or not 14 <= data[24] <= 20 or data[25:27] != b"\x08\x01"):
            damaged.append(path.name)
            continue
        cipher = AESGCM(Scrypt(data[32:64], 32, 1 << data[24], 8, 1).derive(secret))
        try:
            keys.append(cipher.decrypt(bytes(12), data[64:112], data[:64]))
        except InvalidTag:
            continue
    if damaged and not keys:
        sys.exit(f"keys/{damaged[0]}: it is damaged; try the recovery key")
    return keys


def verifier(identity: bytes) -> Unseal:
    def unseal(index: int, part: bytes) -> bytes:
        if part[-TAG:] != xxh3(xxh3(identity) + struct.pack("<I", index) + xxh3(part[:-TAG])):
            raise InvalidTag
        return part[:-TAG]
    return unseal


def decrypter(master: bytes, identity: bytes) -> Unseal:
    cipher = AESGCM(derive(master, b"protofs 3 object" + identity, 32))
    return lambda index, part: cipher.decrypt(struct.pack("<I8x", index), part, None)


def decode(master: bytes | None, name: str, data: bytes) -> bytes:
    """Return an object's plaintext. The checksums of the prefix and the plaintext are skipped: the tags cover every byte."""
    if len(data) < PREFIX or not data.startswith(ENCRYPTED if master else COMPRESSED):
        sys.exit(f"{name}: it is not {'an encrypted' if master else 'a compressed'} object of version 3")
    identity = data[:PREFIX] + os.fsencode(name)
    unseal = decrypter(master, identity) if master else verifier(identity)
    offset = PREFIX

    def part(index: int, size: int) -> bytes:
        nonlocal offset
        start, offset = offset, offset + size + TAG
        if offset > len(data):
            raise InvalidTag
        return unseal(index, data[start:offset])

    count = int.from_bytes(data[64:68], "little")
    header = part(0, 36 + 4 * count)
    size, padding, *stored_sizes = struct.unpack(f"<Q24xI{count}I", header)
    plain = bytearray()
    for index, stored in enumerate(stored_sizes, 1):
        chunk, expected = part(index, stored), min(CHUNK, size - len(plain))
        plain += chunk if stored == expected else zstandard.ZstdDecompressor().decompress(chunk, max_output_size=expected)
    part(count + 1, padding)
    if offset != len(data) or len(plain) != size:
        raise InvalidTag
    return bytes(plain)


def master_key(secret_file: str, key_ids: set[bytes], key_files: list[Path]) -> bytes:
    secret = sys.stdin.buffer.read() if secret_file == "-" else Path(secret_file).read_bytes()
    for key in candidate_keys(secret.removeprefix(b"\xef\xbb\xbf").rstrip(b"\r\n"), key_files):
        if derive(key, b"protofs 3 key id", 16) in key_ids:
            return key
    sys.exit("wrong passphrase or recovery key")


def main(bucket: Path, target: Path, secret_file: str | None = None) -> None:
    files = sorted(path.relative_to(bucket).as_posix() for path in bucket.rglob("*") if path.is_file())
    names = [name for name in files if re.fullmatch(r"owner|roots/\d{20}|wal/[^./][^/]*/\d{20}(\+\d{10}-\d{10})?", name)]
    if not names:
        sys.exit(f"{bucket}: no objects")
    prefixes = [(bucket / name).read_bytes()[:PREFIX] for name in [n for n in names if n.startswith("roots/")] or names[:1]]
    key_ids = {prefix[16:32] for prefix in prefixes if prefix.startswith(ENCRYPTED)}
    master = None
    if secret_file is not None:  # whoever expects encryption must get nothing that the key has not authenticated
        if not key_ids:
            sys.exit(f"{bucket}: it is not an encrypted bucket of version 3; omit SECRET_FILE if it is only compressed")
        master = master_key(secret_file, key_ids, [bucket / name for name in files if re.fullmatch(r"keys/\d{20}", name)])
    elif key_ids:
        sys.exit(f"{bucket}: it is encrypted; add SECRET_FILE")
    elif not any(prefix.startswith(COMPRESSED) for prefix in prefixes):
        sys.exit(f"{bucket}: it is not a compressed bucket of version 3; a plain one can be read as it is")
    os.umask(0o077)
    target.mkdir()
    for name in names:
        try:
            plain = decode(master, name, (bucket / name).read_bytes())
        except InvalidTag:
            sys.exit(f"{name}: {'it fails authentication' if master else 'it is corrupt'}")
        except zstandard.ZstdError as error:
            sys.exit(f"{name}: {error}")
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_bytes(plain)


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    try:
        main(Path(sys.argv[1]), Path(sys.argv[2]), *sys.argv[3:])
    except OSError as failure:
        sys.exit(str(failure))
