"""A chain of nodes in Kailash's Python SDK, with a checkpoint in SQLite after each node."""

# mypy: disable-error-code="import-not-found, untyped-decorator, no-any-return, misc"
import asyncio

from callers import STEPS, apply_load
from kailash.db.connection import ConnectionManager
from kailash.infrastructure.checkpoint_store import DBCheckpointStore
from kailash.nodes.base import NodeParameter, register_node
from kailash.nodes.base_async import AsyncNode
from kailash.runtime import AsyncLocalRuntime
from kailash.workflow.builder import WorkflowBuilder


@register_node()
class Step(AsyncNode):
    def get_parameters(self) -> dict[str, NodeParameter]:
        return {"count": NodeParameter(name="count", type=int, required=False, default=0)}

    async def async_run(self, count: int = 0, **_: object) -> dict[str, int]:
        return {"count": count + 1}


async def main() -> None:
    builder = WorkflowBuilder()
    builder.add_node("Step", "step1", {})
    for step in range(2, STEPS + 1):
        builder.add_node("Step", f"step{step}", {})
        builder.add_connection(f"step{step - 1}", "count", f"step{step}", "count")
    workflow = builder.build()

    database = ConnectionManager("sqlite:///checkpoints.db")
    await database.initialize()
    store = DBCheckpointStore(database)
    await store.initialize()
    runtime = AsyncLocalRuntime(checkpoint_store=store, checkpoint_after_each_node=True)

    async def run(run_id: str) -> int:
        results, _ = await runtime.execute_workflow_async(workflow, inputs={}, idempotency_key=run_id)
        return results[f"step{STEPS}"]["count"]

    await apply_load(run)
    await database.close()


asyncio.run(main())
