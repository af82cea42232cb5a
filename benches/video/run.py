#!/usr/bin/env python3
"""Measures the age of a frame at a viewer's socket, at 30 frames a second, beside a slow detector.

    benches/video/run.py target/release/kailash [SECONDS]

This script is the camera, and writes the time into each frame. A host takes the frames with `MJPEGCamera`, and gives
them to a gateway and to a detector that computes for 200 ms a frame. Beside each measured viewer, another never reads.
The floor is a viewer of the camera itself.
"""

import asyncio
import base64
import json
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

FPS = 30
FRAME_BYTES = 50_000  # A JPEG file of 640 x 480 pixels.
WARM_UP_S = 3
DETECTOR = """
import time
end = time.monotonic() + 0.2
while time.monotonic() < end:
    pass
result = len(image)
"""
TIME_IN_FRAME = re.compile(rb"<(\d+)>")
PART_END = b"\xff\xd9"


async def camera(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Serves Motion JPEG. Only the markers of its frames are real, because nothing decodes them."""
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.0 200 OK\r\nContent-Type: multipart/x-mixed-replace; boundary=b\r\n\r\n")
    due = time.monotonic()
    while not writer.is_closing():
        frame = (b"\xff\xd8\xff<%d>" % time.monotonic_ns()).ljust(FRAME_BYTES - len(PART_END)) + PART_END
        writer.write(b"--b\r\nContent-Type: image/jpeg\r\nContent-Length: %d\r\n\r\n%b\r\n" % (len(frame), frame))
        due += 1 / FPS
        await asyncio.sleep(due - time.monotonic())


def frame_of_event(event: bytes) -> bytes:
    """Returns the start of the frame in an event of the host's page, if it has one."""
    image = re.search(rb'"image":"(.{48})', event)
    return base64.b64decode(image[1]) if image else b""


async def connect(port: int, path: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=4 * FRAME_BYTES)
    writer.write(f"GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
    return reader, writer


async def view(port: int, path: str, end: bytes, frame_of: Callable[[bytes], bytes], seconds: float) -> list[float]:
    """Returns the age in ms of each frame when its last byte was read, in ascending order."""
    reader, writer = await connect(port, path)
    start = time.monotonic() + WARM_UP_S
    ages = []
    while time.monotonic() < start + seconds:
        part = await reader.readuntil(end)
        now = time.monotonic_ns()
        sent = TIME_IN_FRAME.search(frame_of(part), 0, 512)
        if sent and time.monotonic() > start:
            ages.append((now - int(sent[1])) / 1e6)
    writer.close()
    return sorted(ages)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def document(camera_port: int, gateway_port: int) -> str:
    show = {"listen": f"127.0.0.1:{gateway_port}", "streams": ["camera"]}
    nodes = {
        "camera": {"type": "MJPEGCamera", "config": {"url": f"http://127.0.0.1:{camera_port}/"}},
        "detect": {"type": "PythonCode", "from": {"image": "camera"}, "config": {"code": DETECTOR}},
        "show": {"type": "Gateway", "from": "camera", "config": show},
    }
    return json.dumps({"format": "2.0", "name": "video", "links": "realtime", "nodes": nodes})


def deploy(program: Path, file: Path, url: str) -> None:
    """Deploys the flow as soon as the host answers."""
    for _ in range(100):
        done = subprocess.run([program, "flow", "deploy", file, "--url", url], capture_output=True, check=False)
        if done.returncode == 0:
            time.sleep(1)
            return
        time.sleep(0.1)
    sys.exit(done.stderr.decode())


async def measure(program: Path, folder: Path, seconds: float) -> None:
    camera_port, gateway_port, host_port = free_port(), free_port(), free_port()
    url = f"http://127.0.0.1:{host_port}"
    server = await asyncio.start_server(camera, "127.0.0.1", camera_port)
    (folder / "video.json").write_text(document(camera_port, gateway_port))
    serve = ("serve", "--listen", f"127.0.0.1:{host_port}", "--data", "data")
    host = await asyncio.create_subprocess_exec(program, *serve, cwd=folder, stderr=subprocess.DEVNULL)
    try:
        await asyncio.to_thread(deploy, program, folder / "video.json", url)
        viewers: dict[str, tuple[int, str, bytes, Callable[[bytes], bytes]]] = {
            "floor: the camera": (camera_port, "/", PART_END, bytes),
            "`/video/camera` of the gateway": (gateway_port, "/video/camera", PART_END, bytes),
            "the host's page": (host_port, "/flows/video/video", b"\n\n", frame_of_event),
        }
        stalled = [await connect(port, path) for port, path, _, _ in list(viewers.values())[1:]]
        results = await asyncio.gather(*(view(*viewer, seconds) for viewer in viewers.values()))
        for _, writer in stalled:
            writer.close()
        with build_opener(ProxyHandler({})).open(f"{url}/flows/video") as response:
            detector = next(node for node in json.load(response)["nodes"] if node["node"] == "detect")
    finally:
        host.terminate()
        await host.wait()
        server.close()
    if detector["error"] or not detector["taken"]:
        sys.exit(f"the detector has not worked: {detector}")
    print("| viewer | frames a second | p50 ms | p99 ms |\n|---|---|---|---|")
    for name, ages in zip(viewers, results):
        print(
            f"| {name} | {len(ages) / seconds:.1f} | {ages[len(ages) // 2]:.2f} | {ages[len(ages) * 99 // 100]:.2f} |"
        )
    print(f"\nThe detector took {detector['taken']} frames and missed {detector['missed']}.")


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    seconds = float(sys.argv[2]) if len(sys.argv) == 3 else 30
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(measure(Path(sys.argv[1]).resolve(), Path(folder), seconds))


if __name__ == "__main__":
    main()
