"""A meter of pymodbus, as the units 1 and 2. Prints `ready` when it answers.

modbus_server.py tcp|rtu|ascii HOST:PORT|DEVICE
"""

import asyncio
import sys

from pymodbus import FramerType
from pymodbus.server import ModbusSerialServer, ModbusTcpServer
from pymodbus.simulator import DataType, SimData, SimDevice


def meter(unit):
    coils = [SimData(0, values=[False, True] * 8, datatype=DataType.BITS)]
    discrete = [SimData(0, values=[True, False] * 8, datatype=DataType.BITS)]
    holding = [SimData(0, count=40, values=unit, datatype=DataType.REGISTERS)]
    inputs = [
        SimData(0, values=230.1, datatype=DataType.FLOAT32),
        SimData(2, values=-123456, datatype=DataType.INT32),
        SimData(4, values="SDM630", datatype=DataType.STRING),
        # The address 7 is missing.
        SimData(8, values=0b100, datatype=DataType.UINT16),
    ]
    return SimDevice(id=unit, simdata=(coils, discrete, holding, inputs))


async def main(protocol, address):
    units = [meter(1), meter(2)]
    framer = {"tcp": FramerType.SOCKET, "rtu": FramerType.RTU, "ascii": FramerType.ASCII}[protocol]
    if address.startswith("/"):
        server = ModbusSerialServer(units, framer=framer, port=address, ignore_missing_devices=True)
    else:
        host, port = address.split(":")
        server = ModbusTcpServer(units, framer=framer, address=(host, int(port)), ignore_missing_devices=True)
    await server.serve_forever(background=True)
    print("ready", file=sys.stderr, flush=True)
    await server.serving


asyncio.run(main(*sys.argv[1:]))
