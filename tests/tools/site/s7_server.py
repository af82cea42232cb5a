"""A PLC of python-snap7. DB1 has a value of each usual type, and DB2 is empty. Prints `ready` when it answers.

s7_server.py HOST:PORT
"""

import sys
import threading
from datetime import datetime, timedelta

from snap7 import util
from snap7.server import Server
from snap7.type import SrvArea


def typed_block():
    block = bytearray(100)
    time = datetime.fromisoformat("2025-03-31T14:30:05.250")
    util.set_bool(block, 0, 3, True)
    util.set_sint(block, 1, -5)
    util.set_int(block, 2, -1234)
    util.set_udint(block, 4, 4_000_000_000)
    util.set_lreal(block, 8, 1234567.890123)
    util.set_dint(block, 16, 90_500)
    util.set_real(block, 20, 230.1)
    block[24:32] = (-(2**53) - 1).to_bytes(8, "big", signed=True)
    util.set_date(block, 32, time.date())
    util.set_tod(block, 34, timedelta(hours=14, minutes=30, seconds=5.25))
    util.set_dt(block, 38, time)
    util.set_dtl(block, 46, time)
    util.set_string(block, 58, "12345678", 8)
    util.set_wstring(block, 68, "Öl€", 4)
    return block


def main(address):
    server = Server(log=False)
    server.register_area(SrvArea.DB, 1, typed_block())
    server.register_area(SrvArea.DB, 2, bytearray(2000))
    server.register_area(SrvArea.MK, 0, bytearray(10) + b"\x08")
    server.register_area(SrvArea.PE, 0, bytearray([0, 0, 0, 215]))
    server.register_area(SrvArea.TM, 0, bytearray.fromhex("0000 1127"))
    server.register_area(SrvArea.CT, 0, bytearray.fromhex("0000 0123"))

    host, port = address.split(":")
    server.start_to(host, int(port))
    print("ready", file=sys.stderr, flush=True)
    threading.Event().wait()


main(*sys.argv[1:])
