"""Runs a bench that is written in Rust. It prints each sample as row, column and value, separated by tabs."""

import subprocess
from collections.abc import Callable

from .processes import scratch_folder
from .table import Table


def compiled(*command: str, repeats: bool = True) -> Callable[[Table], None]:
    """Without `repeats`, the program has rounds of its own."""

    def measure(table: Table) -> None:
        for _ in range(table.rounds if repeats else 1):
            with scratch_folder() as folder:
                output = subprocess.check_output(command, cwd=folder, text=True)
            for fields in (line.split("\t") for line in output.splitlines()):
                if len(fields) == 3:
                    table.add(fields[0], {fields[1]: float(fields[2])})
                elif fields[1:] == ["skipped"]:
                    table.skipped.add(fields[0])

    return measure
