"""An oven of asyncua, with the habits of a small PLC. Prints `ready` when it answers."""

import argparse
import asyncio
import itertools
import logging
import os
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

from asyncua import Server, ua
from asyncua.common.callback import CallbackType
from asyncua.common.utils import ServiceError
from asyncua.crypto.cert_gen import setup_self_signed_certificate
from asyncua.crypto.permission_rules import User, UserRole
from asyncua.crypto.validator import CertificateValidator, CertificateValidatorOptions
from asyncua.server.internal_session import InternalSession
from asyncua.server.uaprocessor import UaProcessor
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

NAMESPACE = "urn:example:oven"
MEASURED_AT = datetime(2026, 3, 2, 8, tzinfo=UTC)
MAX_READS = 6
PAGE_SIZE = 4
Type = ua.VariantType


def reported(value, kind, status=ua.StatusCodes.Good):
    return ua.DataValue(ua.Variant(value, kind), ua.StatusCode(status), SourceTimestamp=MEASURED_AT)


VARIABLES = {
    "Temperature": reported(230.1, Type.Float),
    "Pressure": reported(1.5, Type.Double, ua.StatusCodes.UncertainSensorNotAccurate),
    "Humidity": reported(0.0, Type.Double, ua.StatusCodes.BadSensorFailure),
    "Zones": reported([[1, 2, 3], [4, 5, 6]], Type.Int32),
    "Limits": reported(ua.Range(0.0, 300.0), Type.ExtensionObject),
    "Count": reported(0, Type.UInt32),
    "Renewals": reported(0, Type.UInt32),
    "Setpoint": reported(200.0, Type.Float),
    "Fan": reported(False, Type.Boolean),
    "Batch": reported(0, Type.Int16),
    "Cleaned": reported(MEASURED_AT, Type.DateTime),
    # Writing it ends the server before its answer.
    "Reboot": reported(False, Type.Boolean),
}


class Operators:
    def get_user(self, iserver, username=None, password=None, certificate=None):
        return User(role=UserRole.User) if (username, password) == ("operator", "s3cret") else None


async def secure(server, folder):
    """Demands a user, and the client certificate `client.der` in `folder`, where it creates `server.der`."""
    key, certificate = folder / "server.pem", folder / "server.der"
    uses = [ExtendedKeyUsageOID.SERVER_AUTH]
    await setup_self_signed_certificate(key, certificate, server.get_application_uri(), "plc", uses, {})
    await server.load_certificate(certificate)
    await server.load_private_key(key)
    names = ["Aes256Sha256RsaPss_SignAndEncrypt", "Basic256Sha256_Sign"]
    server.set_security_policy([ua.SecurityPolicyType[name] for name in names])
    server.set_identity_tokens([ua.UserNameIdentityToken])
    server.iserver.set_user_manager(Operators())
    check = CertificateValidator(CertificateValidatorOptions.EXT_VALIDATION | CertificateValidatorOptions.PEER_CLIENT)

    async def validate(client, description):
        await check(client, description)
        trusted = folder / "client.der"
        if not trusted.exists() or trusted.read_bytes() != client.public_bytes(Encoding.DER):
            raise ServiceError(ua.StatusCodes.BadSecurityChecksFailed)

    server.set_certificate_validator(validate)


def limit_requests(server):
    browse = InternalSession.browse

    async def browse_in_pages(session, parameters):
        if session.external:
            parameters.RequestedMaxReferencesPerNode = PAGE_SIZE
        return await browse(session, parameters)

    def check_read(event, _):
        if event.is_external and len(event.request_params.NodesToRead) > MAX_READS:
            raise ServiceError(ua.StatusCodes.BadTooManyOperations)

    InternalSession.browse = browse_in_pages
    server.subscribe_server_callback(CallbackType.PreRead, check_read)


def renew_often_by_a_wrong_clock(renewals):
    """Lets the keys of a channel last a second, by a clock that is three hours ahead."""
    send_response = UaProcessor.send_response
    tasks = []

    def send(processor, handle, header, response, *rest, **options):
        if isinstance(response, ua.OpenSecureChannelResponse):
            token = response.Parameters.SecurityToken
            token.RevisedLifetime = 1000
            token.CreatedAt = response.ResponseHeader.Timestamp = datetime.now(UTC) + timedelta(hours=3)
            if processor.session:
                tasks.append(asyncio.create_task(renewals.write_value(len(tasks) + 1, Type.UInt32)))
        send_response(processor, handle, header, response, *rest, **options)

    UaProcessor.send_response = send


async def main(arguments):
    logging.disable(logging.CRITICAL)
    server = Server()
    await server.init()
    host, port = arguments.address.split(":")
    server.socket_address = (host, int(port))
    # Machines announce names that nobody else can resolve.
    server.set_endpoint("opc.tcp://plc.invalid:4840")
    server.set_match_discovery_endpoint_url(False)
    server.set_match_discovery_client_ip(False)
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    if arguments.secure:
        await secure(server, arguments.secure)
    if arguments.updated:
        await server.register_namespace("urn:example:added")
    index = await server.register_namespace(NAMESPACE)
    oven = await server.nodes.objects.add_object(ua.NodeId("Oven", index), "Oven")
    nodes = {}
    for name, value in VARIABLES.items():
        nodes[name] = await oven.add_variable(ua.NodeId(name, index), name, value.Value)
        await server.write_attribute_value(nodes[name].nodeid, value)
    await nodes["Temperature"].add_property(index, "Unit", "°C")
    for name in ("Setpoint", "Fan", "Batch", "Reboot"):
        await nodes[name].set_writable()
    server.set_attribute_value_setter(nodes["Reboot"].nodeid, lambda *_: os._exit(0))
    counters = [await oven.add_variable(ua.NodeId(f"c{n}", index), f"c{n}", 0) for n in range(arguments.counters)]
    limit_requests(server)
    if arguments.wrong_clock:
        renew_often_by_a_wrong_clock(nodes["Renewals"])
    await server.start()
    print("ready", file=sys.stderr, flush=True)
    for count in itertools.count(1):
        await asyncio.sleep(0.005)
        for counter in counters:
            await server.write_attribute_value(counter.nodeid, ua.DataValue(ua.Variant(count, Type.Int64)))
        await nodes["Count"].write_value(count, Type.UInt32)
        if arguments.updated and "Door" not in nodes and (await nodes["Fan"].read_value()):
            nodes["Door"] = await oven.add_variable(ua.NodeId("Door", index), "Door", "open")


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("address", help="HOST:PORT")
parser.add_argument("--secure", type=Path, metavar="FOLDER")
parser.add_argument("--updated", action="store_true", help="renumber the namespace, and add Door once Fan is on")
parser.add_argument("--wrong-clock", action="store_true")
parser.add_argument("--counters", type=int, default=0, help="more variables, which count as fast as they can")
asyncio.run(main(parser.parse_args()))
