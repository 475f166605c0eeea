#!/usr/bin/python3
"""Turns the downloaded copy of an encrypted bucket into a plain one, as docs/internals/bucket-format.md specifies.

usage: decrypt_bucket.py BUCKET_DIR NEW_DIR SECRET_FILE

SECRET_FILE holds the passphrase or the recovery key; - is standard input. `protofs restore NEW_DIR STORE` takes the result.
This shares no code with protofs, and needs python3-cryptography and python3-zstandard.
"""
import hashlib
import os
import struct
import sys
from pathlib import Path

import zstandard
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

PREFIX_SIZE, TAG_SIZE, CHUNK_SIZE = 72, 16, 1 << 17


def derive(master: bytes, info: bytes, size: int) -> bytes:
    return bytes(HKDF(SHA256(), size, None, info).derive(master))


def master_keys(bucket: Path, secret: bytes) -> list[bytes]:
    if secret.startswith(b"protofs-key-"):
        return [bytes.fromhex(secret.removeprefix(b"protofs-key-").decode())]
    if not any(bucket.glob("keys/*")):
        sys.exit(f"{bucket}/keys has no key object: only the recovery key opens this copy")
    found = []
    for path in sorted(bucket.glob("keys/*"))[:16]:
        data = path.read_bytes()
        if len(data) != 128 or data[:8] != b"PFSKEY01" or not 14 <= data[24] <= 20:
            continue
        key = hashlib.scrypt(secret, salt=data[32:64], n=1 << data[24], r=8, p=1, maxmem=2**31 - 1, dklen=32)
        try:
            found.append(AESGCM(key).decrypt(bytes(12), data[64:112], data[:64]))
        except InvalidTag:
            continue
    return found


def decrypt(masters: dict[bytes, bytes], name: str, data: bytes) -> bytes:
    if not data.startswith(b'{"version":3}\n\x01\x11'):
        raise ValueError("it is not an encrypted object")
    if data[16:32] not in masters:
        raise ValueError("wrong passphrase or recovery key")
    cipher = AESGCM(derive(masters[data[16:32]], b"protofs 3 object" + data[:PREFIX_SIZE] + name.encode(), 32))
    at = PREFIX_SIZE

    def part(number: int, size: int) -> bytes:
        nonlocal at
        start, at = at, at + size + TAG_SIZE
        return bytes(cipher.decrypt(number.to_bytes(12, "little"), data[start:at], None))

    count, = struct.unpack_from("<I", data, 64)
    size, padding, *stored_sizes = struct.unpack(f"<Q24xI{count}I", part(0, 36 + 4 * count))
    plain = bytearray()
    for number, stored_size in enumerate(stored_sizes, 1):
        chunk, wanted = part(number, stored_size), min(CHUNK_SIZE, size - len(plain))
        plain += chunk if stored_size == wanted else zstandard.ZstdDecompressor().decompress(chunk, max_output_size=wanted)
    part(count + 1, padding)
    if len(plain) != size or at != len(data):
        raise ValueError("its size is wrong")
    return bytes(plain)


def main(bucket: Path, target: Path, secret_file: str) -> None:
    secret = sys.stdin.buffer.read() if secret_file == "-" else Path(secret_file).read_bytes()
    keys = master_keys(bucket, secret.removeprefix(b"\xef\xbb\xbf").rstrip(b"\r\n"))
    masters = {derive(key, b"protofs 3 key id", 16): key for key in keys}
    paths = [*sorted(bucket.glob("roots/[0-9]*")), *bucket.glob("wal/*/[0-9]*"), *bucket.glob("owner")]
    if not paths:
        sys.exit(f"{bucket} holds no objects")
    if target.exists():
        sys.exit(f"{target} exists: name a new directory")
    os.umask(0o077)
    for path in paths:
        name = path.relative_to(bucket).as_posix()
        try:
            plain = decrypt(masters, name, path.read_bytes())
        except (InvalidTag, ValueError, struct.error) as error:
            sys.exit(f"{name}: {str(error) or 'it fails authentication'}")
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_bytes(plain)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3])
