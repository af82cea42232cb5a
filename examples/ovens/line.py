#!/usr/bin/env python3
"""Simulates a line of three ovens behind a Modbus TCP server on loopback, and prints its address.

The oven N, counted from 0, has these values:

    holding register 2N      temperature in tenths of a degree Celsius, read only
    holding register 2N + 1  set point in degrees Celsius
    coil N                   whether the heating is on
    discrete input N         whether the door is open
"""

from __future__ import annotations

import argparse
import json
import math
import random
import socketserver
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

MINUTE = 60
HOUR = 60 * MINUTE
DAY = 24 * HOUR
WEEK = 7 * DAY

ROOM_CELSIUS = 22
# Each oven has a set point for the early shift, and one for the late shift.
RECIPES = [(180, 190), (210, 220), (150, 135)]
# Somebody has just given the second oven this set point, which is above the limit of the alarm.
WRONG_SETPOINT = 255

# The time constants, in seconds. The controller is quicker than a real one, so that nobody has to wait for it.
CONTROL_TIME = 20
COOLING_TIME = 2 * HOUR
# The rates, in degrees a second.
MAX_HEATING_RATE = 0.1
DOOR_LOSS_RATE = 0.4
# A door opens once in this many seconds on average, and stays open for DOOR_TIME.
DOOR_PERIOD = 5 * MINUTE
DOOR_TIME = 10

# The functions and the exceptions of Modbus.
READ_COILS, READ_DISCRETE_INPUTS, READ_REGISTERS, WRITE_COIL, WRITE_REGISTER = 1, 2, 3, 5, 6
ILLEGAL_FUNCTION, ILLEGAL_ADDRESS, ILLEGAL_VALUE = 1, 2, 3
MAX_SETPOINT = 300


@dataclass
class Oven:
    """An oven whose controller follows the set point while the heating is on."""

    setpoint: int
    celsius: float = ROOM_CELSIUS
    is_heating: bool = False
    door_closes_in: float = 0

    @property
    def is_door_open(self) -> bool:
        return self.door_closes_in > 0

    def advance(self, seconds: float) -> None:
        """Lets some seconds pass, at most DOOR_TIME."""
        if self.is_heating:
            change = (max(self.setpoint, ROOM_CELSIUS) - self.celsius) * -math.expm1(-seconds / CONTROL_TIME)
            self.celsius += min(change, MAX_HEATING_RATE * seconds)
        else:
            self.celsius += (ROOM_CELSIUS - self.celsius) * -math.expm1(-seconds / COOLING_TIME)

        if self.is_door_open:
            self.celsius = max(ROOM_CELSIUS, self.celsius - DOOR_LOSS_RATE * seconds)
            self.door_closes_in -= seconds
        elif self.is_heating and random.random() < seconds / DOOR_PERIOD:
            self.door_closes_in = DOOR_TIME

    def measure(self) -> float:
        """Returns the temperature with the noise of a sensor."""
        return round(random.gauss(self.celsius, 0.2), 1)


def follow_the_shifts(ovens: list[Oven], at: int, now: int) -> None:
    """Sets the ovens as the staff has at the time `at`: there are two shifts from Monday to Friday."""
    clock = time.localtime(at)
    # The last hours are always worked, so that the example has hot ovens at night and on a Sunday too.
    is_worked = (clock.tm_wday < 5 and 6 <= clock.tm_hour < 22) or now - at < 3 * HOUR

    for oven, (early, late) in zip(ovens, RECIPES):
        oven.is_heating = is_worked
        oven.setpoint = early if clock.tm_hour < 14 else late
    if now - at < 15 * MINUTE:
        ovens[1].setpoint = WRONG_SETPOINT


def live_through_a_week(ovens: list[Oven]) -> Iterator[dict[str, float]]:
    """Yields the readings of each minute of the past week, and leaves the ovens in their present state."""
    now = int(time.time())

    # The ovens start a day earlier, so that the week does not begin with cold ovens in the middle of a shift.
    for at in range(now - WEEK - DAY, now, MINUTE):
        follow_the_shifts(ovens, at, now)

        readings: dict[str, float] = {"time": at}
        for number, oven in enumerate(ovens, start=1):
            readings[f"oven{number}.temperature"] = oven.measure()
            readings[f"oven{number}.setpoint"] = oven.setpoint
            readings[f"oven{number}.heating"] = oven.is_heating
            readings[f"oven{number}.door"] = oven.is_door_open
            for _ in range(MINUTE // DOOR_TIME):
                oven.advance(DOOR_TIME)

        if at >= now - WEEK:
            yield readings


class Line(socketserver.ThreadingTCPServer):
    """The server, which owns the ovens."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, port: int, ovens: list[Oven]) -> None:
        super().__init__(("127.0.0.1", port), Connection)
        self.ovens = ovens
        self.lock = threading.Lock()
        self.advanced_at = time.monotonic()

    def service_actions(self) -> None:
        """Lets the time pass. `serve_forever` calls this twice a second."""
        now = time.monotonic()
        with self.lock:
            for oven in self.ovens:
                oven.advance(min(now - self.advanced_at, DOOR_TIME))
        self.advanced_at = now

    def answer(self, request: bytes) -> bytes:
        """Returns the response to a request. Neither has the header of TCP."""
        function = request[0]
        if function not in (READ_COILS, READ_DISCRETE_INPUTS, READ_REGISTERS, WRITE_COIL, WRITE_REGISTER):
            return refusal(function, ILLEGAL_FUNCTION)
        if len(request) != 5:
            return refusal(function, ILLEGAL_VALUE)

        address, number = struct.unpack(">HH", request[1:])
        with self.lock:
            if function in (WRITE_COIL, WRITE_REGISTER):
                return self.write(function, address, number) or request
            return self.read(function, address, number)

    def read(self, function: int, address: int, count: int) -> bytes:
        values: list[int]
        if function == READ_REGISTERS:
            values = [value for oven in self.ovens for value in (round(oven.measure() * 10), oven.setpoint)]
        else:
            values = [oven.is_heating if function == READ_COILS else oven.is_door_open for oven in self.ovens]
        if count == 0 or address + count > len(values):
            return refusal(function, ILLEGAL_ADDRESS)

        values = values[address : address + count]
        if function == READ_REGISTERS:
            return struct.pack(f">BB{count}h", function, 2 * count, *values)
        return bytes([function, 1, sum(bit << place for place, bit in enumerate(values))])

    def write(self, function: int, address: int, value: int) -> bytes | None:
        """Returns a refusal, or None if the value is written."""
        if function == WRITE_COIL and address < len(self.ovens):
            self.ovens[address].is_heating = value != 0
            return None

        index, is_setpoint = divmod(address, 2)
        if function == WRITE_COIL or not is_setpoint or index >= len(self.ovens):
            return refusal(function, ILLEGAL_ADDRESS)
        if value > MAX_SETPOINT:
            return refusal(function, ILLEGAL_VALUE)

        self.ovens[index].setpoint = value
        return None


class Connection(socketserver.StreamRequestHandler):
    """Answers the requests of one client."""

    server: Line

    def handle(self) -> None:
        # A host that is killed resets its connections.
        with suppress(ConnectionError):
            while len(header := self.rfile.read(7)) == 7:
                transaction, protocol, length, unit = struct.unpack(">HHHB", header)
                request = self.rfile.read(max(length - 1, 0))
                if not request:
                    return

                response = self.server.answer(request)
                self.wfile.write(struct.pack(">HHHB", transaction, protocol, len(response) + 1, unit) + response)


def refusal(function: int, exception: int) -> bytes:
    return bytes([function | 0x80, exception])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--port", type=int, default=5020, help="0 takes a free port (default: 5020)")
    parser.add_argument("--past", type=Path, help="write the readings of the past week to this JSON Lines file")
    arguments = parser.parse_args()

    ovens = [Oven(setpoint=early) for early, _ in RECIPES]
    week = list(live_through_a_week(ovens))
    if arguments.past:
        arguments.past.write_text("".join(json.dumps(readings) + "\n" for readings in week))

    with Line(arguments.port, ovens) as line:
        print(f"127.0.0.1:{line.server_address[1]}", flush=True)
        line.serve_forever()


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main()
