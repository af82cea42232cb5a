"""Mosquitto, and a load of numbered messages that is light enough not to limit the contenders."""

import contextlib
import re
import socket
import struct
import threading
import time
from collections.abc import Iterator

from .processes import Process, free_port, scratch_folder

# Seconds without a message after which the rest counts as lost.
SILENCE = 5


@contextlib.contextmanager
def start_broker() -> Iterator[int]:
    port = free_port()
    with scratch_folder() as folder:
        settings = f"listener {port} 127.0.0.1\nallow_anonymous true\nmax_queued_messages 0\n"
        (folder / "mosquitto.conf").write_text(settings)
        with Process(["mosquitto", "-c", "mosquitto.conf"], folder) as process:
            process.wait_for_port(port)
            yield port


class MqttClient:
    """MQTT 3.1.1 for packets below 128 bytes. It collects what arrives, in chunks with their times."""

    def __init__(self, port: int, name: str, topic: str = "") -> None:
        self.chunks: list[tuple[float, bytes]] = []
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.request(0x10, b"\0\4MQTT\4\2\0\0" + text(name))
        if topic:
            self.request(0x82, b"\0\1" + text(topic) + b"\0")
        threading.Thread(target=self.read, daemon=True).start()

    def request(self, kind: int, body: bytes) -> None:
        self.socket.sendall(bytes([kind, len(body)]) + body)
        self.socket.recv(128)

    def read(self) -> None:
        with self.socket, contextlib.suppress(OSError):
            while chunk := self.socket.recv(1 << 20):
                self.chunks.append((time.perf_counter(), chunk))


def text(string: str) -> bytes:
    return struct.pack(">H", len(string)) + string.encode()


class MessageLoad:
    """Sends messages to the topic `in`, and expects those on the topic `out` whose `t` is not 0."""

    def __init__(self, port: int, qos: int) -> None:
        self.qos = qos
        self.next = 10
        self.sender = MqttClient(port, "sender").socket
        self.chunks = MqttClient(port, "receiver", "out").chunks

    def packet(self, number: int) -> bytes:
        payload = b'{"sensor":"hall-1","n":%d,"t":%d}' % (number, number % 10 * 5)
        body = text("in") + (struct.pack(">H", number % 65535 + 1) if self.qos else b"") + payload
        return bytes([0x30 | self.qos << 1, len(body)]) + body

    def is_relayed(self) -> bool:
        self.sender.sendall(self.packet(1))
        return bool(self.chunks)

    def send(self, count: int, rate: int) -> list[float]:
        """Sends a multiple of ten, at once or `rate` a second. With a rate, returns their latencies in seconds."""
        numbers = range(self.next, self.next + count)
        self.next += count
        packets = [self.packet(number) for number in numbers]
        self.chunks.clear()
        sent = {}
        began = time.perf_counter()
        if rate:
            for index, packet in enumerate(packets):
                time.sleep(max(0, began + index / rate - time.perf_counter()))
                sent[numbers[index]] = time.perf_counter()
                self.sender.sendall(packet)
        else:
            self.sender.sendall(b"".join(packets))
        self.wait_for(numbers[-1])

        def found(data: bytes) -> list[int]:
            return [number for number in map(int, re.findall(rb'"n":(\d+),', data)) if number in numbers]

        if found(b"".join(chunk for _, chunk in self.chunks)) != [number for number in numbers if number % 10]:
            raise RuntimeError("messages were lost, doubled or out of order")
        return [at - sent[number] for at, chunk in self.chunks for number in found(chunk)] if rate else []

    def wait_for(self, number: int) -> None:
        since = time.perf_counter()
        while b'"n":%d,' % number not in b"".join(chunk for _, chunk in self.chunks[-3:]):
            if time.perf_counter() - max(since, self.chunks[-1][0] if self.chunks else 0) > SILENCE:
                return
            time.sleep(0.02)
