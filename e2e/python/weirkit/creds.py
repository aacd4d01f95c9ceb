"""Logins with a credentials file. `openssl` signs, because the standard library has no Ed25519."""

import base64
import subprocess
import tempfile
from pathlib import Path

# PKCS #8, up to the 32 bytes of the seed (RFC 8410).
KEY_PREFIX = bytes.fromhex("302e020100300506032b657004220420")


def login(creds: str, nonce: str) -> dict[str, str]:
    """The fields of CONNECT."""
    lines = creds.splitlines()
    jwt, seed = (lines[lines.index(f"-----BEGIN {block}-----") + 1] for block in ("NATS USER JWT", "USER NKEY SEED"))
    with tempfile.TemporaryDirectory() as directory:
        key, message = Path(directory, "key"), Path(directory, "nonce")
        key.write_bytes(KEY_PREFIX + base64.b32decode(seed + "======")[2:34])
        message.write_text(nonce)
        command = ["openssl", "pkeyutl", "-sign", "-rawin", "-keyform", "DER", "-inkey", str(key), "-in", str(message)]
        signature = subprocess.run(command, check=True, capture_output=True).stdout
    return {"jwt": jwt, "sig": base64.urlsafe_b64encode(signature).decode().rstrip("=")}
