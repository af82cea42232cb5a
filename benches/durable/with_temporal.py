"""A chain of activities in Temporal. The worker and the callers share a process. The fourth argument is the server."""

# mypy: disable-error-code="import-not-found, untyped-decorator, no-any-return"
import asyncio
import sys
from datetime import timedelta

from callers import STEPS, apply_load
from temporalio import activity, workflow
from temporalio.client import Client
from temporalio.worker import Worker


@activity.defn
async def step(count: int) -> int:
    return count + 1


@workflow.defn(sandboxed=False)
class Chain:
    @workflow.run
    async def run(self) -> int:
        count = 0
        for _ in range(STEPS):
            count = await workflow.execute_activity(step, count, start_to_close_timeout=timedelta(minutes=1))
        return count


async def main() -> None:
    client = await Client.connect(sys.argv[4])
    async with Worker(client, task_queue="bench", workflows=[Chain], activities=[step]):
        await apply_load(lambda run_id: client.execute_workflow(Chain.run, id=run_id, task_queue="bench"))


asyncio.run(main())
