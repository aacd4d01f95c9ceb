"""Kafka with ACLs and OAUTHBEARER, and a token endpoint for it."""

import json
import ssl
import threading
import time
from base64 import b64decode, urlsafe_b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote_plus

from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
)
from weirkit import HOST, until

from rig.kafka import Kafka
from rig.pki import PASSWORD, USER, Pki
from rig.place import Spec

RESOURCES = {"topic": ResourceType.TOPIC, "group": ResourceType.GROUP, "transactional ID": ResourceType.TRANSACTIONAL_ID}


class SecuredKafka(Kafka):
    """Only the plaintext listener needs no ACLs. Tokens are unsigned, and a session ends when its token expires."""

    def further_settings(self) -> Spec:
        module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
        return {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
            "listener.name.sasl_ssl.sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
            "listener.name.sasl_ssl.oauthbearer.sasl.jaas.config": f'{module} required unsecuredLoginStringClaim_sub="broker";',
            "connections.max.reauth.ms": 3_600_000,
        }

    def grant(self, resource: str, name: str, operation: str, *, is_prefix: bool) -> None:
        pattern = ResourcePatternType.PREFIXED if is_prefix else ResourcePatternType.LITERAL
        fields = (RESOURCES[resource], name, pattern, f"User:{USER}", "*", AclOperation[operation.upper()], AclPermissionType.ALLOW)
        for created in self.admin.create_acls([AclBinding(*fields)]).values():
            created.result()
        until("the ACL applies", lambda: self.admin.describe_acls(AclBindingFilter(*fields)).result())


class TokenEndpoint(ThreadingHTTPServer):
    """Grants tokens for the shared login, over TLS."""

    def __init__(self, pki: Pki, lifetime: int) -> None:
        super().__init__((HOST, 0), TokenHandler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pki.certificate, pki.key)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url, self.lifetime = f"https://{HOST}:{self.server_port}/token", lifetime
        self.is_down = False
        # The form of each request that got a token.
        self.granted: list[dict[str, str]] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def answer(self, authorization: str, form: str) -> tuple[int, Spec]:
        if self.is_down:
            return 503, {"error": "temporarily_unavailable"}
        login = b64decode(authorization.removeprefix("Basic ")).decode().split(":")
        if [unquote_plus(part) for part in login] != [USER, PASSWORD]:
            return 401, {"error": "invalid_client"}
        self.granted.append(dict(parse_qsl(form)))
        now = time.time()
        parts = [{"alg": "none"}, {"sub": USER, "iat": now - 1, "exp": now + self.lifetime}]
        token = "".join(urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)
        return 200, {"access_token": token, "token_type": "Bearer", "expires_in": self.lifetime}

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class TokenHandler(BaseHTTPRequestHandler):
    server: TokenEndpoint

    def do_POST(self) -> None:
        status, answer = self.server.answer(self.headers["Authorization"], self.rfile.read(int(self.headers["Content-Length"])).decode())
        body = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
