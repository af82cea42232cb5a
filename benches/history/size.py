"""The bytes of a sample of real series, and whether each time and value comes back exactly."""

import contextlib
import gzip
import json
import statistics
from collections.abc import Iterable
from datetime import datetime, timezone
from itertools import pairwise
from pathlib import Path

from ..suite.processes import PROGRAM, run, scratch_folder
from ..suite.table import Table
from . import sqlite, victoria
from .flows import HISTORY_FOLDER, INPUT_FILE, expect_samples, file_bytes, run_on_file
from .scale import ACCURACY, Scale

# The values of each series by their second.
Family = dict[str, dict[int, float]]
# A name, a second and a value.
Sample = tuple[str, float, float]

# A family is dense if its samples are at most this many seconds apart.
DENSE_SECONDS = 60


def read_family(files: Iterable[Path]) -> Family:
    """Of the few rows with the same time only the last counts, because the stores treat such rows differently."""
    family = {}
    for path in sorted(files):
        content = gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()
        rows = (line.split(",") for line in content.decode().splitlines()[1:])
        values = {int(seconds_of(time)): float(value) for time, value in rows}
        family[path.name.partition(".")[0]] = dict(sorted(values.items()))
    return family


def seconds_of(time: str) -> float:
    return datetime.fromisoformat(time.removesuffix("Z")).replace(tzinfo=timezone.utc).timestamp()


def usual_distance(family: Family) -> int:
    return statistics.median_low(later - earlier for values in family.values() for earlier, later in pairwise(values))


def samples_of(family: Family) -> list[Sample]:
    return [(name, second, value) for name, values in family.items() for second, value in values.items()]


def count_changed(family: Family, returned: list[Sample]) -> int:
    """Returns how many values differ in any bit. A lost, an added or a moved sample fails the bench."""
    pairs = list(zip(sorted(samples_of(family)), sorted(returned), strict=True))
    if any(sent[:2] != found[:2] for sent, found in pairs):
        raise RuntimeError("a store has returned other names or times than it was given")
    return sum(sent[2].hex() != float(found[2]).hex() for sent, found in pairs)


def in_kailash(family: Family, folder: Path) -> tuple[int, int]:
    """Returns the bytes, and the number of changed values."""
    # Readings arrive in the order of time, and not one series after the other.
    samples = sorted(samples_of(family), key=lambda sample: sample[1])
    readings = [{"name": name, "time": second, "value": value} for name, second, value in samples]
    lines = (json.dumps(readings[start : start + 1000]) + "\n" for start in range(0, len(readings), 1000))
    (folder / INPUT_FILE).write_text("".join(lines))

    expect_samples(run_on_file(folder, {"type": "History"}, "durable"), len(samples))
    size = file_bytes(folder / HISTORY_FOLDER)

    query = [PROGRAM, "history", "*", "--folder", HISTORY_FOLDER, "--from", "1971-01-01T00:00:00Z", "--json"]
    points = map(json.loads, run(query, folder).output.splitlines())
    return size, count_changed(family, [(point["name"], seconds_of(point["time"]), point["value"]) for point in points])


def in_victoria(family: Family, folder: Path) -> tuple[int, int, int]:
    """Returns the bytes of the data and of the index, without its caches, and the number of changed values."""
    with victoria.start(folder) as server:
        for name, values in family.items():
            server.import_series(name, values, list(values.values()))
        server.flush(sum(map(len, family.values())))
        server.stop()

    # After a restart all parts are files, so that the merge takes them all.
    with victoria.start(folder) as server:
        server.merge()
        export = server.get("/api/v1/export", [("match[]", '{__name__!=""}'), ("start", 1)])
        server.stop()

    returned = [
        (line["metric"]["__name__"], millisecond / 1000, value)
        for line in map(json.loads, export.splitlines())
        for millisecond, value in zip(line["timestamps"], line["values"])
    ]
    storage = folder / victoria.STORAGE_FOLDER
    return file_bytes(storage / "data"), file_bytes(storage / "indexdb"), count_changed(family, returned)


def in_sqlite(family: Family, folder: Path) -> tuple[int, int]:
    """Returns the bytes, and the number of changed values."""
    with contextlib.closing(sqlite.create(folder)) as database:
        for name, values in family.items():
            series = sqlite.add_name(database, name)
            database.executemany(f"insert into samples values ({series}, ?, ?)", values.items())
        database.commit()

        database.execute("vacuum")
        returned = database.execute("select name, time, value from samples join names on id = series").fetchall()
    return (folder / sqlite.FILE).stat().st_size, count_changed(family, returned)


def measure(table: Table, scale: Scale) -> None:
    families = {folder.name: read_family(folder.iterdir()) for folder in sorted((scale.board / "data").iterdir())}
    families["NAB"] = read_family(ACCURACY.glob("nab/data/real*/*.csv"))

    for name, family in sorted(families.items(), key=lambda entry: usual_distance(entry[1])):
        distance = usual_distance(family)
        column = f"{'dense' if distance <= DENSE_SECONDS else 'sparse'}: {name}, {distance:,} s"
        count = sum(map(len, family.values()))
        table.add("samples", {column: count})

        with scratch_folder() as folder:
            size, changed = in_kailash(family, folder)
            table.add("Kailash", {column: size / count})
            table.add("Kailash: changed values", {column: changed})

            if victoria.is_installed(table):
                size, index, changed = in_victoria(family, folder)
                table.add("VictoriaMetrics without its index", {column: size / count})
                table.add("VictoriaMetrics with its index", {column: (size + index) / count})
                table.add("VictoriaMetrics: changed values", {column: changed})

            size, changed = in_sqlite(family, folder)
            table.add("SQLite", {column: size / count})
            table.add("SQLite: changed values", {column: changed})
