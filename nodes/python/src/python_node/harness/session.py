"""Answers the commands of a `Python` node, which process.rs describes, by calling the user's code."""

from __future__ import annotations

import contextlib
import copy
import functools
import importlib
import inspect
import json
import os
import signal
import time
import traceback
import types
from collections.abc import Iterator
from typing import Any, Callable

from .arrays import ArrayCodec, NodeError
from .edgeflow import EdgeNode, call_of, construct
from .loader import NodeCode, check_arguments, provide_modules
from .reflow import is_end_of_stream
from .shapes import Flattener, restore
from .state import InitialValue, KeyedObject, UnstoredObject

# The time after which a request ends with the current item, so that slow code emits each result at once.
REQUEST_SECONDS = 0.005
# How many items a source with `split_lists` is asked for.
LIMIT = 100
# The wait after such a source has returned an empty list.
IDLE_SECONDS = 0.02
SHAPE = "python"
MAX_TEXT = 8192
END = object()
GENERATORS = (types.GeneratorType, types.AsyncGeneratorType)

encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, check_circular=False, separators=(",", ":")).encode


class Session:
    def __init__(self, plain: Callable[[Any], Any], tag_non_finite: Callable[[Any], Any]) -> None:
        """Takes two functions of the worker's values.py."""
        self.plain = plain
        self.tag_non_finite = tag_non_finite
        self.arrays = ArrayCodec("", 0)
        self.keyed: KeyedObject | None = None
        self.event_loop: Any = None
        self.generator: Any = None
        self.source_meta: dict[str, Any] = {}
        self.is_pulling = False

    def handle(self, message: bytes) -> bytes:
        self.arrays.begin_answer()
        try:
            reply = self.encode(self.run(message))
            # The host would end the process, and a generator would start again.
            if len(reply) > self.max_reply:
                raise NodeError(f"the result exceeds {self.max_reply >> 20} MiB", "emit it in parts")
            return reply
        except MemoryError:
            raise
        except BaseException as error:
            if self.keyed:
                self.keyed.abandon()
            failure = self.describe(error)
        return self.encode({"error": failure})

    def run(self, message: bytes) -> Any:
        request = json.loads(message, object_hook=self.arrays.read if b'"$' in message else None)
        return getattr(self, request.pop("command"))(**request) or {}

    def encode(self, reply: dict[str, Any]) -> bytes:
        reply["holds"] = self.arrays.holds()
        try:
            return encode(reply).encode()
        except ValueError:
            return encode(self.tag_non_finite(reply)).encode()

    def load(self, node: dict[str, Any], tag: str, shared_bytes: int, max_reply: int) -> None:
        self.max_reply = max_reply
        self.arrays = ArrayCodec(tag, shared_bytes)
        self.flatten = Flattener(self.arrays, self.plain).flatten
        self.code = NodeCode(os.fsdecode(node["path"]), node["entry"])
        os.environ.update(node["environment"])
        signal.signal(signal.SIGTERM, self.interrupt)
        provide_modules()
        entry = self.code.find_entry()
        self.classes = self.code.classes(entry)
        self.splits_lists = node["split_lists"]
        self.arrays.is_bgr = node["images"] == "bgr"

        self.call = entry
        self.arguments = node["arguments"]
        if node["init_fn"]:
            self.load_with_state(entry, self.code.find_init(node["init_fn"]))
        elif inspect.isclass(entry) and issubclass(entry, EdgeNode):
            self.load_edgeflow_class(entry, node)
        elif inspect.isclass(entry):
            check_arguments(entry, [], self.arguments)
            self.call = getattr(self.construct(lambda arguments: entry(**arguments)), self.code.method)
        self.check_parameters(node["is_source"], node["takes_batch"])

    def construct(self, make: Callable[[dict[str, Any]], Any], kind: type[KeyedObject] = KeyedObject) -> Any:
        """Makes the object that holds the state. It takes the arguments, so the calls get none."""
        arguments, self.arguments = self.arguments, {}
        self.keyed = kind(lambda: make(copy.deepcopy(arguments)), self.code.version(arguments))
        return self.keyed.object

    def load_with_state(self, entry: Any, init: Any) -> None:
        function = getattr(entry, self.code.method) if inspect.isclass(entry) else entry
        check_arguments(init, [], self.arguments)
        holder = self.construct(lambda arguments: InitialValue(init(**arguments)))

        # Each key has its own state, so it is looked up for each call.
        def call(*items: Any, **named: Any) -> Any:
            return function(holder.state, *items, **named)

        self.call = functools.update_wrapper(call, functools.partial(function, None))
        self.call.__name__ = function.__name__

    def load_edgeflow_class(self, entry: type[EdgeNode], node: dict[str, Any]) -> None:
        self.arrays.is_bgr = True
        # EdgeFlow stores nothing, so its classes keep cameras and models in any attribute.
        kind = KeyedObject if node["has_key"] else UnstoredObject
        made = self.construct(lambda arguments: construct(entry, node, arguments), kind)
        self.call = call_of(made, node["fps"] is not None)

    def check_parameters(self, is_source: bool, takes_batch: bool) -> None:
        parameters = inspect.signature(self.call).parameters
        names = list(parameters)
        if is_source and takes_batch:
            raise NodeError("the node has `takes_batch`, and no link leads to it", "give the node a `from`")
        self.takes_batch = takes_batch or (not is_source and names[:1] == ["batch"])
        self.extras = [name for name in ("meta", "input") if name in names[0 if is_source else 1 :]]
        first = parameters[names[0]] if names and names[0] not in [*self.arguments, *self.extras] else None
        lacks_value = first and first.default is first.empty and first.kind is first.POSITIONAL_OR_KEYWORD
        if is_source and first and lacks_value and self.splits_lists:
            self.arguments[first.name] = LIMIT
        elif is_source and first and lacks_value:
            hint = f"give the node a `from`, or set `{first.name}` in its config"
            raise NodeError(f"the code takes `{first.name}`, and no link leads to the node", hint)
        if not is_source and first is None:
            raise NodeError("the code takes no item, so it is a source", "remove `from`, or add a first parameter")
        if self.takes_batch and (inspect.isgeneratorfunction(self.call) or inspect.isasyncgenfunction(self.call)):
            raise NodeError("code that takes a `batch` is a sink, and cannot yield", "take one item at a time")
        check_arguments(self.call, [] if is_source else [None], {**self.arguments, **dict.fromkeys(self.extras)})

    def set_up(self) -> None:
        if self.keyed:
            self.call_hook("setup")
            self.keyed.end_setup()

    def stop(self) -> None:
        # A generator that a stop has interrupted cannot be closed.
        with contextlib.suppress(RuntimeError):
            if self.generator is not None:
                self.wait(self.generator.aclose() if inspect.isasyncgen(self.generator) else self.generator.close())
        self.call_hook("teardown")

    def call_hook(self, name: str) -> None:
        if self.keyed and hasattr(self.keyed.object, name):
            self.wait(getattr(self.keyed.object, name)())

    def process(
        self, input: str, items: list[Any], metas: list[Any], keys: list[str], states: dict[str, bytes]
    ) -> dict[str, Any]:
        keyed = self.keyed
        if keyed:
            keyed.begin(states)
        if self.takes_batch:
            return self.process_batch(input, items, metas, keys)
        deadline = time.monotonic() + REQUEST_SECONDS
        emitted: list[Any] = []
        failed = []
        for index, item in enumerate(items):
            emitted_before = len(emitted)
            try:
                if keyed:
                    keyed.select(keys[index])
                self.process_item(index, item, metas[index], input, emitted)
            except MemoryError:
                raise
            except BaseException as error:
                del emitted[emitted_before:]
                failed.append((index, self.describe(error)))
            if time.monotonic() > deadline or self.arrays.is_half_full():
                break
        return {"taken": index + 1, "emitted": emitted, "failed": failed, "states": self.save_states()}

    def process_item(self, index: int, item: Any, meta: Any, input: str, emitted: list[Any]) -> None:
        shape = meta.pop(SHAPE, None) if meta else None
        if shape:
            item = restore(item, shape, self.classes)
        if self.extras and meta is None:
            meta = {}
        result = self.wait(self.call(item, **(self.named(meta, input) if self.extras else self.arguments)))
        for value in self.iterate(result) if isinstance(result, GENERATORS) else (result,):
            self.emit(index, value, meta, emitted)

    def emit(self, index: int, value: Any, meta: Any, emitted: list[Any]) -> None:
        if self.splits_lists and isinstance(value, list):
            emitted.extend(self.output(index, item, meta) for item in value)
        elif value is not None:
            emitted.append(self.output(index, value, meta))

    def process_batch(self, input: str, items: list[Any], metas: list[Any], keys: list[str]) -> dict[str, Any]:
        count = len(items)
        if self.keyed:
            count = next((index for index, key in enumerate(keys) if key != keys[0]), count)
            self.keyed.select(keys[0])
        metas = [meta or {} for meta in metas[:count]]
        batch = [restore(item, meta.pop(SHAPE, None), self.classes) for item, meta in zip(items, metas)]
        taken = self.wait(self.call(batch, **self.named(metas, input)))
        if taken is not None and (type(taken) is not int or not 0 <= taken <= count):
            hint = "return how many items it has taken, or nothing for all"
            raise NodeError(f"the sink has returned {taken!r:.40} for a batch of {count}", hint)
        return {"taken": count if taken is None else taken, "states": self.save_states()}

    def pull(self, keys: list[str], states: dict[str, bytes]) -> dict[str, Any]:
        if self.keyed:
            self.keyed.begin(states)
            self.keyed.select(keys[0])
        try:
            self.is_pulling = True
            value = self.produce()
            self.is_pulling = False
            emitted: list[Any] = []
            if value is not END:
                self.emit(0, value, self.source_meta, emitted)
            if self.splits_lists and not emitted and value is not END:
                time.sleep(IDLE_SECONDS)
            reply = {"emitted": emitted, "has_ended": value is END}
        except MemoryError:
            raise
        except BaseException as error:
            self.is_pulling = False
            reply = {"has_ended": True} if is_end_of_stream(error) else {"failed": [(0, self.describe(error))]}
        return {**reply, "states": self.save_states()}

    def produce(self) -> Any:
        if self.generator is None:
            self.source_meta = {}
            result = self.wait(self.call(**self.named(self.source_meta, "")))
            if not isinstance(result, GENERATORS):
                return END if result is None else result
            self.generator = result
            self.values = self.iterate(result)
        # After an exception the generator is spent, and the next request calls the code again.
        generator, self.generator = self.generator, None
        value = next(self.values, END)
        self.generator = generator
        return value

    def interrupt(self, _number: int, _frame: Any) -> None:
        """Ends the wait of a source, so that it can be torn down."""
        if self.is_pulling:
            self.is_pulling = False
            raise KeyboardInterrupt

    def named(self, meta: Any, input: str) -> dict[str, Any]:
        extras = {"meta": meta, "input": input}
        return {**self.arguments, **{name: extras[name] for name in self.extras}}

    def output(self, index: int, value: Any, meta: Any) -> tuple[int, Any, Any]:
        flat, shape = self.flatten(value)
        flat_meta = None if meta is None else self.flatten(meta)[0]
        return index, flat, {**(flat_meta or {}), SHAPE: shape} if shape else flat_meta

    def save_states(self) -> list[tuple[str, Any]]:
        saved = self.keyed.save() if self.keyed else []
        return [(key, state and self.arrays.write_bytes(state)) for key, state in saved]

    def wait(self, result: Any) -> Any:
        """Awaits what `async` code returns. One event loop serves all calls, so that connections survive."""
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

    def describe(self, error: BaseException) -> dict[str, Any]:
        name = type(error).__name__
        if isinstance(error, NodeError):
            return {"name": name, "text": printable(error.args[0]), "hint": error.args[1]}
        report = traceback.TracebackException.from_exception(error)
        own = [index for index, frame in enumerate(report.stack) if self.code.is_own_file(frame.filename)]
        place = f"{report.stack[own[-1]].filename} line {report.stack[own[-1]].lineno}" if own else None
        del report.stack[: own[0] if own else len(report.stack)]
        *frames, summary = report.format()
        text = (summary + "".join(frames)).rstrip().replace(self.code.root, "")
        hint = None
        if isinstance(error, ModuleNotFoundError):
            hint = "name a virtual environment in `venv`; to import a neighbouring file, name its folder in `path`"
        place = place and printable(place.replace(self.code.root, ""))
        return {"name": name, "text": printable(text), "place": place, "hint": hint}


def printable(text: str) -> str:
    return text[:MAX_TEXT].encode("utf-8", "backslashreplace").decode()
