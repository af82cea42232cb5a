"""Answers the commands of a `Python` node, which process.rs describes, by calling the user's code."""

from __future__ import annotations

import copy
import functools
import inspect
import json
import os
import signal
import time
from typing import Any, Callable

from .arrays import ArrayCodec, NodeError
from .calls import END, GENERATORS, Awaiter, Producer
from .edgeflow import EdgeNode, call_of, construct
from .loader import NodeCode, check_arguments, provide_modules
from .reflow import is_end_of_stream
from .reports import ResumeWatch, Warnings, describe
from .scripts import hidden_neighbours, prefer_neighbours, stand_in_for_main
from .shapes import Flattener, WorkerValues, is_flat_dict, restore, shape_with_answer
from .state import InitialValue, KeyedObject, UnstoredObject

# The time after which a request ends with the current item, so that slow code emits each result at once.
REQUEST_SECONDS = 0.005
# How many items a source with `split_lists` is asked for.
LIMIT = 100
# The wait after such a source has returned an empty list.
IDLE_SECONDS = 0.02
SHAPE = "python"
# The method that returns or yields what a class still holds when its input ends.
REST = "emit_rest"

encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, check_circular=False, separators=(",", ":")).encode


class Session:
    def __init__(self, worker: WorkerValues) -> None:
        self.worker = worker
        self.warnings = Warnings()
        self.resume_watch = ResumeWatch(self.warnings)
        self.arrays = ArrayCodec("", 0)
        self.keyed: KeyedObject | None = None
        self.awaiter = Awaiter()
        self.producer = Producer(self.awaiter, self.watch_generator)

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
            failure = describe(error, self.code)
        return self.encode({"error": failure})

    def run(self, message: bytes) -> Any:
        request = json.loads(message, object_hook=self.arrays.read if b'"$' in message else None)
        return getattr(self, request.pop("command"))(**request) or {}

    def encode(self, reply: dict[str, Any]) -> bytes:
        reply["holds"] = self.arrays.holds()
        reply["warnings"] = self.warnings.take()
        try:
            return encode(reply).encode()
        except ValueError:
            return encode(self.worker.tag_non_finite(reply)).encode()

    def load(self, node: dict[str, Any], tag: str, shared_bytes: int, max_reply: int) -> dict[str, Any]:
        self.max_reply = max_reply
        self.arrays = ArrayCodec(tag, shared_bytes)
        self.flatten = Flattener(self.arrays, self.worker).flatten
        self.code = NodeCode(os.fsdecode(node["path"]), node["entry"])
        os.environ.update(node["environment"])
        time.tzset()
        signal.signal(signal.SIGTERM, self.producer.interrupt)
        provide_modules()
        entry = self.import_code()
        self.classes = self.code.classes(entry)
        self.splits_lists = node["split_lists"]
        self.into = node["into"]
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
        return {
            "has_rest": self.keyed is not None and hasattr(self.keyed.object, REST),
            "takes_batch": self.takes_batch,
        }

    def import_code(self) -> Any:
        stand_in_for_main(self.code)
        if self.code.is_folder:
            prefer_neighbours(self.code)
        else:
            for file in hidden_neighbours(self.code):
                text = f"the code imports a module of the library in place of its neighbour `{file}`"
                self.warnings.add(text, "name the folder in `path` to import the neighbour, or rename that")
        return self.code.find_entry()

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
        self.producer.close()
        if self.call_hook("teardown") is not None:
            text = "`teardown()` has returned a value, which is not emitted"
            self.warnings.add(text, f"return what the class still holds from a method `{REST}()`")

    def call_hook(self, name: str) -> Any:
        if self.keyed and hasattr(self.keyed.object, name):
            return self.awaiter.wait(getattr(self.keyed.object, name)())
        return None

    def process(
        self, input: str, items: list[Any], metas: list[Any], keys: list[str], states: dict[str, bytes]
    ) -> dict[str, Any]:
        """A request without metadata has no `metas`, and one whose items share a key names it once."""
        metas = metas or [None] * len(items)
        keys = keys * len(items) if len(keys) == 1 else keys
        if self.keyed:
            self.keyed.begin(states)
        if self.takes_batch:
            return self.process_batch(input, items, metas, keys)

        # This loop decides how many small items a node passes each second, so the usual case avoids every call.
        is_simple = not (self.extras or self.into)
        call = functools.partial(self.call, **self.arguments) if self.arguments else self.call
        keyed = self.keyed
        now = time.monotonic
        deadline = now() + REQUEST_SECONDS
        emitted: list[Any] = []
        failed = []
        for index, item in enumerate(items):
            try:
                if keyed and keys[index] != keyed.key:
                    keyed.select(keys[index])
                if not is_simple or metas[index] is not None:
                    emitted += self.process_item(index, item, metas[index], input)
                elif is_flat_dict(result := call(item)):
                    emitted.append((index, result.copy(), None))
                elif result is not None:
                    emitted += self.outputs(index, result, None)
            except MemoryError:
                raise
            except BaseException as error:
                failed.append((index, describe(error, self.code)))
            if now() > deadline or self.arrays.is_answer_due:
                break
        return {"taken": index + 1, "emitted": emitted, "failed": failed, "states": self.save_states()}

    def process_item(self, index: int, item: Any, meta: Any, input: str) -> list[Any]:
        is_map = type(item) is dict
        shape = meta.pop(SHAPE, None) if meta else None
        if shape:
            item = restore(item, shape, self.classes)
        if self.extras and meta is None:
            meta = {}

        outputs = self.outputs(index, self.call(item, **self.named(meta, input)), meta)
        if self.into:
            for position, (_, answer, answer_meta) in enumerate(outputs):
                answer_meta = answer_meta or {}
                whole = shape_with_answer(shape, is_map, self.into, answer_meta.pop(SHAPE, None))
                outputs[position] = index, answer, {**answer_meta, SHAPE: whole} if whole else answer_meta
        return outputs

    def outputs(self, index: int, result: Any, meta: Any) -> list[Any]:
        """Returns the items in what a call has returned."""
        result = self.awaiter.wait(result)
        outputs: list[Any] = []
        if isinstance(result, GENERATORS):
            for value in self.awaiter.iterate(result):
                self.emit(index, value, meta, outputs)
            return outputs

        # A generator could still change an array that it has yielded, but this call is over.
        self.arrays.may_lend = True
        try:
            self.emit(index, result, meta, outputs)
        finally:
            self.arrays.may_lend = False
        return outputs

    def emit(self, index: int, value: Any, meta: Any, emitted: list[Any]) -> None:
        if self.splits_lists and isinstance(value, list):
            emitted.extend(self.output(index, item, meta) for item in value)
        elif value is not None:
            emitted.append(self.output(index, value, meta))

    def rest(self, keys: list[str], states: dict[str, bytes]) -> dict[str, Any]:
        """Collects what the first of `keys` still hold."""
        assert self.keyed
        self.keyed.begin(states)
        deadline = time.monotonic() + REQUEST_SECONDS
        emitted: list[Any] = []
        failed = []
        for index, key in enumerate(keys):
            try:
                self.keyed.select(key)
                emitted += self.outputs(index, getattr(self.keyed.object, REST)(), None)
            except MemoryError:
                raise
            except BaseException as error:
                failed.append((index, describe(error, self.code)))
            if time.monotonic() > deadline or self.arrays.is_answer_due:
                break
        return {"taken": index + 1, "emitted": emitted, "failed": failed, "states": self.save_states()}

    def process_batch(self, input: str, items: list[Any], metas: list[Any], keys: list[str]) -> dict[str, Any]:
        count = len(items)
        if self.keyed:
            count = next((index for index, key in enumerate(keys) if key != keys[0]), count)
            self.keyed.select(keys[0])
        metas = [meta or {} for meta in metas[:count]]
        batch = [restore(item, meta.pop(SHAPE, None), self.classes) for item, meta in zip(items, metas)]
        taken = self.awaiter.wait(self.call(batch, **self.named(metas, input)))
        if taken is not None and (type(taken) is not int or not 0 <= taken <= count):
            hint = "return how many items it has taken, or nothing for all"
            raise NodeError(f"the sink has returned {taken!r:.40} for a batch of {count}", hint)
        return {"taken": count if taken is None else taken, "states": self.save_states()}

    def pull(self, keys: list[str], states: dict[str, bytes]) -> dict[str, Any]:
        if self.keyed:
            self.keyed.begin(states)
            self.keyed.select(keys[0])
        emitted: list[Any] = []
        try:
            value = self.producer.next_value(lambda meta: self.call(**self.named(meta, "")))
            if value is not END:
                self.emit(0, value, self.producer.meta, emitted)
            if self.splits_lists and not emitted and value is not END:
                time.sleep(IDLE_SECONDS)
        except MemoryError:
            raise
        except BaseException as error:
            reply = {"has_ended": True} if is_end_of_stream(error) else {"failed": [(0, describe(error, self.code))]}
            return {**reply, "states": self.save_states()}

        saved = self.save_states()
        if emitted and self.keyed and self.producer.generator is not None:
            self.resume_watch.after_item(self.keyed.last_saved)
        return {"emitted": emitted, "has_ended": value is END, "states": saved}

    def watch_generator(self) -> None:
        if self.keyed:
            self.resume_watch.begin(self.keyed.dump_current())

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
