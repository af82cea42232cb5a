"""A mail server of aiosmtpd. Prints `ready`, and then `mail` with each message, parsed, as JSON.

smtp_server.py HOST:PORT [starttls|tls CERTIFICATE KEY]

With TLS it demands the user `press` with the password `s3cret`. It refuses `unknown@`, and defers `later@`.
"""

import email.policy
import json
import signal
import ssl
import sys

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult


class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):  # noqa: N802
        refusals = {"unknown": "550 no such user", "later": "451 try again"}
        if refusal := refusals.get(address.split("@")[0]):
            return refusal
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):  # noqa: N802
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        mail = {
            "recipients": envelope.rcpt_tos,
            "headers": {name: str(value) for name, value in message.items()},
            "text": message.get_body().get_content().replace("\r\n", "\n").rstrip("\n"),
            "attachments": {
                part.get_filename(): [part.get_content_type(), part.get_payload(decode=True).hex()]
                for part in message.iter_attachments()
            },
        }
        print("mail", json.dumps(mail), file=sys.stderr, flush=True)
        return "250 OK"


def authenticate(server, session, envelope, mechanism, login):
    return AuthResult(success=(login.login, login.password) == (b"press", b"s3cret"), handled=False)


def main(address, mode=None, certificate=None, key=None):
    options = {}
    if mode:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(certificate, key)
        options = {"authenticator": authenticate, "auth_required": True}
        options |= (
            {"tls_context": context} if mode == "starttls" else {"ssl_context": context, "auth_require_tls": False}
        )
    host, port = address.split(":")
    Controller(Handler(), hostname=host, port=int(port), server_hostname="mail.test", **options).start()
    print("ready", file=sys.stderr, flush=True)
    signal.pause()


main(*sys.argv[1:])
