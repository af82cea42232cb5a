"""Runs `kailash` so that its output does not depend on the caller's terminal, variables or folder."""

import contextlib
import pathlib
import shutil
import subprocess
import tempfile
import threading

# No stream is a terminal, so the help takes its width from COLUMNS. 110 is the program's maximum.
ENVIRONMENT = {"COLUMNS": "110", "NO_COLOR": "1"}
TIMEOUT_S = 120


class Program:
    def __init__(self, path):
        found = shutil.which(path)
        if found is None:
            raise SystemExit(f"`{path}` is not an executable: build it with `cargo build --features full`")
        self.path = pathlib.Path(found).resolve()

    @contextlib.contextmanager
    def start(self, *args):
        """Yields a process that runs in an empty folder. Kills it after the block, or after the timeout."""
        with tempfile.TemporaryDirectory() as folder, subprocess.Popen(
            ["kailash", *args],
            executable=self.path,
            cwd=folder,
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
        ) as process:
            watchdog = threading.Timer(TIMEOUT_S, process.kill)
            watchdog.start()
            try:
                yield process
            finally:
                watchdog.cancel()
                process.kill()

    def output(self, *args):
        """Returns the stdout of a command that must succeed."""
        with self.start(*args) as process:
            stdout, stderr = process.communicate()
        if process.returncode != 0:
            raise SystemExit(f"`kailash {' '.join(args)}` exited with {process.returncode}:\n{stderr}")
        return stdout
