"""Takes the results of the user's code, whether it is a function or a generator, `async` or not."""

from __future__ import annotations

import contextlib
import importlib
import inspect
import types
from collections.abc import Iterator
from typing import Any, Callable

GENERATORS = (types.GeneratorType, types.AsyncGeneratorType)
END = object()


class Awaiter:
    """One event loop serves all calls, so that connections survive."""

    def __init__(self) -> None:
        self.event_loop: Any = None

    def wait(self, result: Any) -> Any:
        """Awaits what `async` code returns."""
        if not hasattr(type(result), "__await__"):
            return result
        if self.event_loop is None:
            self.event_loop = importlib.import_module("asyncio").new_event_loop()
        return self.event_loop.run_until_complete(result)

    def iterate(self, generator: Any) -> Iterator[Any]:
        if inspect.isgenerator(generator):
            yield from generator
            return
        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield self.wait(generator.__anext__())


class Producer:
    """Takes one value after the other from a source."""

    def __init__(self, awaiter: Awaiter, on_generator: Callable[[], None]) -> None:
        """`on_generator` is called before each new generator runs."""
        self.awaiter = awaiter
        self.on_generator = on_generator
        self.generator: Any = None
        self.meta: dict[str, Any] = {}
        self.is_waiting = False

    def next_value(self, call: Callable[[dict[str, Any]], Any]) -> Any:
        """Returns `END` after the last value. `call` runs the code with a dict for the metadata."""
        try:
            self.is_waiting = True
            return self.produce(call)
        finally:
            self.is_waiting = False

    def produce(self, call: Callable[[dict[str, Any]], Any]) -> Any:
        if self.generator is None:
            self.meta = {}
            result = self.awaiter.wait(call(self.meta))
            if not isinstance(result, GENERATORS):
                return END if result is None else result
            self.on_generator()
            self.generator = result
            self.values = self.awaiter.iterate(result)

        # After an exception the generator is spent, and the next request calls the code again.
        generator, self.generator = self.generator, None
        value = next(self.values, END)
        self.generator = generator
        return value

    def interrupt(self, _number: int, _frame: Any) -> None:
        """Ends the wait for a value, so that the source can be torn down."""
        if self.is_waiting:
            self.is_waiting = False
            raise KeyboardInterrupt

    def close(self) -> None:
        # A generator that a stop has interrupted cannot be closed.
        with contextlib.suppress(RuntimeError):
            if inspect.isasyncgen(self.generator):
                self.awaiter.wait(self.generator.aclose())
            elif self.generator is not None:
                self.generator.close()
