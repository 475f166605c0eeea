#!/usr/bin/python3
"""Usage: decrypt_bucket.py BUCKET_DIR NEW_DIR SECRET_FILE

Decrypt a copy of an encrypted protofs bucket into NEW_DIR, which must not exist. `protofs restore` takes the result.
SECRET_FILE holds the passphrase or the recovery key; "-" is standard input. After a failure, NEW_DIR may be incomplete.
Needs python3-cryptography and python3-zstandard. The format is in docs/internals/bucket-format.md.
"""
import hashlib
import os
import re
import struct
import sys
from pathlib import Path

import zstandard
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

MAGIC = b'{"version":3}\n\x01\x11'  # AES-256-GCM, and chunks of 2^17 bytes
PREFIX, TAG, CHUNK = 72, 16, 1 << 17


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


def decrypt(master: bytes, name: str, data: bytes) -> bytes:
    """Return an object's plaintext. Python has no XXH3, so the checksums are skipped: the GCM tags cover every byte."""
    if len(data) < PREFIX or not data.startswith(MAGIC):
        sys.exit(f"{name}: it is not an encrypted object of version 3")
    cipher = AESGCM(derive(master, b"protofs 3 object" + data[:PREFIX] + os.fsencode(name), 32))
    offset = PREFIX

    def part(index: int, size: int) -> bytes:
        nonlocal offset
        start, offset = offset, offset + size + TAG
        if offset > len(data):
            raise InvalidTag
        return cipher.decrypt(struct.pack("<I8x", index), data[start:offset], None)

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


def main(bucket: Path, target: Path, secret_file: str) -> None:
    secret = sys.stdin.buffer.read() if secret_file == "-" else Path(secret_file).read_bytes()
    secret = secret.removeprefix(b"\xef\xbb\xbf").rstrip(b"\r\n")
    files = sorted(path.relative_to(bucket).as_posix() for path in bucket.rglob("*") if path.is_file())
    names = [name for name in files if re.fullmatch(r"owner|roots/\d{20}|wal/[^./][^/]*/\d{20}(\+\d{10}-\d{10})?", name)]
    if not names:
        sys.exit(f"{bucket}: no objects")
    prefixes = [(bucket / name).read_bytes()[:PREFIX] for name in [n for n in names if n.startswith("roots/")] or names[:1]]
    key_ids = {prefix[16:32] for prefix in prefixes if prefix.startswith(MAGIC)}
    if not key_ids:
        sys.exit(f"{bucket}: it is not an encrypted bucket of version 3")
    keys = candidate_keys(secret, [bucket / name for name in files if re.fullmatch(r"keys/\d{20}", name)])
    keys = [key for key in keys if derive(key, b"protofs 3 key id", 16) in key_ids]
    if not keys:
        sys.exit("wrong passphrase or recovery key")
    os.umask(0o077)
    target.mkdir()
    for name in names:
        try:
            plain = decrypt(keys[0], name, (bucket / name).read_bytes())
        except (InvalidTag, zstandard.ZstdError) as error:
            sys.exit(f"{name}: {'it fails authentication' if isinstance(error, InvalidTag) else error}")
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_bytes(plain)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3])
    except OSError as failure:
        sys.exit(str(failure))
