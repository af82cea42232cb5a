"""The callers of a contender in `benches/suite/durable.py`, which describes the protocol."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable

STEPS, CALLERS, SECONDS = map(int, sys.argv[1:4])


async def report_and_wait(report: object) -> None:
    print(f"bench: {report}", flush=True)
    await asyncio.to_thread(sys.stdin.readline)


async def apply_load(run: Callable[[str], Awaitable[int]]) -> None:
    """Calls `run` with a new id each time. It returns the number of steps that it has made."""
    await run("first")
    await report_and_wait("ready")
    deadline = time.monotonic() + SECONDS

    async def call(caller: int) -> int:
        runs = 0
        while time.monotonic() < deadline:
            if await run(f"{caller}-{runs}") != STEPS:
                raise RuntimeError("a wrong result")
            runs += 1
        return runs

    await report_and_wait(sum(await asyncio.gather(*map(call, range(CALLERS)))))
