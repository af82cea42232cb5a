#!/usr/bin/env python3
"""Looks for node types whose time grows faster than their input. Usage: run.py PROGRAM [SIZE [TYPE...]]

It takes the example of each type, and enlarges one list, map or text of its config at a time, to SIZE entries and to
ten times as many. It prints the CPU time that each size adds. The runs have a network of their own, so examples reach
no server. A type that needs one is measured up to its first connection.
"""

import copy
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

EXAMPLES = Path(__file__).parents[2] / "nodes/src/examples"
DEFAULT_SIZE = 2000
# An example that has not ended by then is an endless flow.
EXAMPLE_SECONDS = 3
LARGE_SECONDS = 60
# Ten times the input may take this many times as long, because of sorting and of caches.
MAX_RATIO = 25
# Shorter times are noise.
MIN_SECONDS = 0.02

Place = tuple[str, ...]


def places(config: dict[str, Any], path: Place = ()) -> Iterator[Place]:
    """Yields the path of each list, map and text in the first two levels of a config."""
    for name, value in config.items():
        if value and isinstance(value, (list, dict, str)):
            yield (*path, name)
        if isinstance(value, dict) and not path:
            yield from places(value, (name,))


def varied(value: Any, number: int) -> Any:
    """Returns a copy whose numbers and names differ, so that copies make new keys and groups."""
    if isinstance(value, dict):
        return {name: varied(entry, number) for name, entry in value.items()}
    if isinstance(value, str) and value.isidentifier():
        return f"{value}{number}"
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return value + number
    return value


def enlarged(value: Any, size: int) -> Iterator[Any]:
    """Yields the forms of a value with about `size` more entries."""
    if isinstance(value, str):
        yield " ".join([value] * size)
    elif isinstance(value, dict):
        name, entry = next(iter(value.items()))
        yield value | {f"{name}{number}": entry for number in range(size)}
    else:
        yield [value[number % len(value)] for number in range(size)]
        yield [varied(value[number % len(value)], number) for number in range(size)]


class Example:
    """The example of a node type, in a folder of its own."""

    def __init__(self, program: str, file: Path, folder: str) -> None:
        text = file.read_text()
        self.folder = Path(folder)
        self.setup = [line.removeprefix("#   $ ") for line in text.splitlines() if line.startswith("#   $ ")]
        self.command = [program, "flow", "run"] if "`kailash flow run`" in text else [program, "run"]

        converted = subprocess.run([program, "convert", str(file), "--to", "own"], capture_output=True, check=True)
        self.document = json.loads(converted.stdout)

    def cpu_seconds(self, document: Any, limit: float) -> float | None:
        """Runs a document. Returns None if it has not ended after `limit` seconds."""
        folder = tempfile.mkdtemp(dir=self.folder)
        script = "; ".join(self.setup) or "true"
        subprocess.run(["unshare", "-rn", "sh", "-c", script], cwd=folder, capture_output=True, check=False)
        Path(folder, "example.json").write_text(json.dumps(document))

        command = ["unshare", "-rn", *self.command, "example.json", "--json"]
        process = subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        deadline = time.monotonic() + limit
        while time.monotonic() < deadline:
            ended, _, usage = os.wait4(process.pid, os.WNOHANG)
            if ended:
                return usage.ru_utime + usage.ru_stime
            time.sleep(0.005)

        process.kill()
        process.wait()
        return None

    def variants(self, node: str, place: Place, size: int) -> Iterator[Any]:
        """Yields the document with each enlarged form of one field."""
        document = copy.deepcopy(self.document)
        parent = document["nodes"][node]["config"]
        for name in place[:-1]:
            parent = parent[name]

        for value in enlarged(parent[place[-1]], size):
            parent[place[-1]] = value
            yield document


def measure(example: Example, type_name: str, size: int) -> int:
    """Prints a line for each field, and returns how many of them grow too fast."""
    base = example.cpu_seconds(example.document, EXAMPLE_SECONDS)
    if base is None:
        print(f"{type_name:<50} does not end")
        return 0

    suspects = 0
    for node, content in example.document["nodes"].items():
        if content["type"] != type_name:
            continue
        for place in places(content.get("config", {})):
            name = f"{type_name}.{'.'.join(place)}"
            for pair in zip(example.variants(node, place, size), example.variants(node, place, 10 * size), strict=True):
                small, large = (example.cpu_seconds(document, LARGE_SECONDS) for document in pair)
                if small is None or large is None:
                    print(f"{name:<50} takes more than {LARGE_SECONDS} s", flush=True)
                    suspects += 1
                    continue

                is_suspect = large - base > MAX_RATIO * max(small - base, MIN_SECONDS)
                suspects += is_suspect
                verdict = "grows too fast" if is_suspect else ""
                print(f"{name:<50} {small - base:6.2f} s {large - base:6.2f} s {verdict}", flush=True)
    return suspects


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    program = str(Path(sys.argv[1]).resolve())
    size = int(sys.argv[2]) if len(sys.argv) > 2 else DEFAULT_SIZE
    type_names = sys.argv[3:] or sorted(file.stem for file in EXAMPLES.glob("*.yaml"))

    suspects = 0
    for type_name in type_names:
        with tempfile.TemporaryDirectory() as folder:
            suspects += measure(Example(program, EXAMPLES / f"{type_name}.yaml", folder), type_name, size)
    sys.exit(1 if suspects else 0)


if __name__ == "__main__":
    main()
