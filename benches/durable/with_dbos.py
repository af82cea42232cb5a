"""A chain of steps in DBOS, with its default database, SQLite in a file."""

# mypy: disable-error-code="import-not-found, untyped-decorator, no-any-return"
import asyncio

from callers import STEPS, apply_load
from dbos import DBOS, SetWorkflowID


@DBOS.step()
async def step(count: int) -> int:
    return count + 1


@DBOS.workflow()
async def chain() -> int:
    count = 0
    for _ in range(STEPS):
        count = await step(count)
    return count


async def run(run_id: str) -> int:
    with SetWorkflowID(run_id):
        return await chain()


async def main() -> None:
    DBOS(config={"name": "bench"})
    DBOS.launch()
    await apply_load(run)


asyncio.run(main())
