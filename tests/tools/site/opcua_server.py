"""An oven of asyncua, with the habits of a small PLC. Prints `ready` when it answers."""

import argparse
import asyncio
import ipaddress
import itertools
import logging
import os
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

from asyncua import Server, ua
from asyncua.common.callback import CallbackType
from asyncua.common.structures104 import new_struct, new_struct_field
from asyncua.common.utils import ServiceError
from asyncua.crypto.cert_gen import setup_self_signed_certificate
from asyncua.crypto.permission_rules import User, UserRole
from asyncua.crypto.validator import CertificateValidator, CertificateValidatorOptions
from asyncua.server.internal_session import InternalSession
from asyncua.server.uaprocessor import UaProcessor
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.hashes import SHA256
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


def issue(name, issuer=None, names=()):
    """Returns a certificate and its key. Without `names` it is that of a CA, and without `issuer` it is a root."""
    key = rsa.generate_private_key(65537, 2048)
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    issuer_name, issuer_key = (issuer[0].subject, issuer[1]) if issuer else (subject, key)
    now, day = datetime.now(UTC), timedelta(days=1)
    builder = x509.CertificateBuilder(issuer_name, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(now - day).not_valid_after(now + day)
    builder = builder.add_extension(x509.BasicConstraints(ca=not names, path_length=None), critical=True)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return builder.sign(issuer_key, SHA256()), key


def revocation_list(certificate, issuer):
    now = datetime.now(UTC)
    revoked = x509.RevokedCertificateBuilder(certificate.serial_number, now).build()
    builder = x509.CertificateRevocationListBuilder(issuer[0].subject, now, now + timedelta(days=1))
    builder = builder.add_revoked_certificate(revoked).add_extension(x509.CRLNumber(1), critical=False)
    return builder.sign(issuer[1], SHA256())


def present_a_chain(server, folder):
    """Sends the issuer after the certificate. Saves their root, another root and a revocation in `folder`."""
    root = issue("root")
    issuer = issue("issuer", root)
    address = x509.IPAddress(ipaddress.ip_address(server.socket_address[0]))
    own, key = issue("oven", issuer, [x509.UniformResourceIdentifier(server.get_application_uri()), address])
    (folder / "root.pem").write_bytes(root[0].public_bytes(Encoding.PEM))
    (folder / "other.pem").write_bytes(issue("other")[0].public_bytes(Encoding.PEM))
    (folder / "issuer.crl").write_bytes(revocation_list(own, issuer).public_bytes(Encoding.DER))
    server.iserver.certificate, server.iserver.private_key = own, key
    names = ["NoSecurity", "Basic256Sha256_SignAndEncrypt", "Basic256_Sign"]
    server.set_security_policy([ua.SecurityPolicyType[name] for name in names])

    chain = [certificate.public_bytes(Encoding.DER) for certificate in (own, issuer[0])]
    send_response = UaProcessor.send_response

    def send(processor, handle, header, response, *rest, **options):
        processor._connection.security_policy.host_certificate_chain = chain[1:]
        if isinstance(response, ua.CreateSessionResponse):
            response.Parameters.ServerCertificate = b"".join(chain)
        for endpoint in getattr(response, "Endpoints", []):
            endpoint.ServerCertificate = b"".join(chain)
        send_response(processor, handle, header, response, *rest, **options)

    UaProcessor.send_response = send


async def add_recipe_and_alarm(server, oven, index):
    """Adds a structure of structures that has no value yet, and a text in Latin-1."""
    fields = [new_struct_field("Heat", Type.Double), new_struct_field("Fan", Type.Boolean)]
    step, _ = await new_struct(server, index, "Step", fields)
    fields = [new_struct_field("Name", Type.String), new_struct_field("Steps", step, array=True)]
    recipe_type, _ = await new_struct(server, index, "Recipe", fields)
    await server.load_data_type_definitions()
    recipe = await oven.add_variable(ua.NodeId("Recipe", index), "Recipe", None, datatype=recipe_type.nodeid)
    await recipe.set_writable()
    await oven.add_variable(ua.NodeId("Alarm", index), "Alarm", "T\udcfcr")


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
    if arguments.plant:
        present_a_chain(server, arguments.plant)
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
    if arguments.plant:
        await add_recipe_and_alarm(server, oven, index)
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
parser.add_argument("--plant", type=Path, metavar="FOLDER", help="use a CA, and add Recipe and Alarm")
parser.add_argument("--updated", action="store_true", help="renumber the namespace, and add Door once Fan is on")
parser.add_argument("--wrong-clock", action="store_true")
parser.add_argument("--counters", type=int, default=0, help="more variables, which count as fast as they can")
asyncio.run(main(parser.parse_args()))
