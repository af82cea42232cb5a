"""Python's own types between Python nodes.

Other nodes must be able to read every item, so a dataclass travels as a map and a tuple as a list. The item's metadata
has its *shape*, from which the next Python node makes the same types again. A node in between may have changed the
value, so a shape applies only where it still fits.
"""

from __future__ import annotations

import array
import contextlib
import dataclasses
import datetime
import enum
import functools
import importlib
import json
import sys
from collections import deque, namedtuple
from collections.abc import Iterable, Mapping
from typing import Any, Optional, Protocol

from .arrays import CARRIERS, DTYPES, ArrayCodec, NodeError, numpy

# The kind, the name of the type, its fields or its length, and the shapes of its parts.
Shape = Optional[list[Any]]
SCALARS = frozenset([str, float, bool, type(None)])
MIN_INTEGER = -(2**63)
MAX_INTEGER = 2**64 - 1
TIMES = {"datetime": datetime.datetime, "date": datetime.date, "time": datetime.time}
# The types of the module `array` that an array of Kailash can hold.
ARRAY_TYPECODES = "Bhilqfd"
ALL_PARTS = "*"


class WorkerValues(Protocol):
    """What plain.py and values.py of the worker define."""

    CannotLeave: type[Exception]

    def plain(self, value: Any) -> Any: ...
    def is_dense(self, value: Any) -> bool: ...
    def tag_array(self, value: Any) -> Any: ...
    def tag_non_finite(self, value: Any) -> Any: ...


def is_flat_dict(value: Any) -> bool:
    """Whether `value` is the most usual kind of item, a dict of scalars under text keys."""
    if type(value) is not dict:
        return False
    for key, field in value.items():
        kind = type(field)
        if type(key) is not str or kind not in SCALARS and not (kind is int and MIN_INTEGER <= field <= MAX_INTEGER):
            return False
    return True


def are_scalars(values: Iterable[Any]) -> bool:
    for value in values:
        if type(value) not in SCALARS and not (type(value) is int and MIN_INTEGER <= value <= MAX_INTEGER):
            return False
    return True


class Flattener:
    """Copies values into what JSON can hold. The code may change an object after it has emitted it."""

    def __init__(self, arrays: ArrayCodec, worker: WorkerValues) -> None:
        self.arrays = arrays
        self.worker = worker

    def flatten(self, value: Any) -> tuple[Any, Shape]:
        kind = type(value)
        if kind in SCALARS:
            return value, None
        if is_flat_dict(value):
            return value.copy(), None
        if isinstance(value, enum.Enum):
            return self.flatten(value.value)[0], ["enum", kind.__name__, None, {}]
        if isinstance(value, int) and not MIN_INTEGER <= value <= MAX_INTEGER:
            raise NodeError("an integer of more than 64 bits cannot leave the node", "convert it with `str`")
        if isinstance(value, (str, int, float)):
            return value, None
        if dataclasses.is_dataclass(kind) or (isinstance(value, tuple) and hasattr(kind, "_fields")):
            names = fields_of(kind)
            fields, parts = self.flatten_fields((name, getattr(value, name)) for name in names)
            return fields, ["namedtuple" if isinstance(value, tuple) else "dataclass", kind.__name__, names, parts]
        if isinstance(value, Mapping):
            fields, parts = self.flatten_fields(value.items())
            return fields, ["dict", None, None, parts] if parts else None
        if isinstance(value, (list, tuple, deque)):
            return self.flatten_sequence(value)
        if isinstance(value, (bytes, bytearray, memoryview)):
            return self.arrays.write_bytes(bytes(value)), None
        if isinstance(value, array.array) and value.typecode in ARRAY_TYPECODES:
            return self.worker.tag_array(value), None
        # The arrays of Kailash hold only numbers. That suits the mask of a picture, but not a row of predictions.
        if self.worker.is_dense(value) and value.ndim == 1 and value.dtype.name == "bool":
            return value.tolist(), ["flags", "bool", None, {}]
        if self.worker.is_dense(value) and value.ndim and value.dtype.name in CARRIERS:
            is_widened = value.dtype.name not in DTYPES.values()
            return self.arrays.write_array(value), ["array", value.dtype.name, None, {}] if is_widened else None

        try:
            closer = self.worker.plain(value)
        except self.worker.CannotLeave as error:
            raise NodeError(f"a value is {error.args[0]}", error.args[1]) from None
        if closer is not None and isinstance(value, (*TIMES.values(), datetime.timedelta)):
            return closer, time_shape(value)
        return self.flatten(closer)

    def flatten_fields(self, fields: Iterable[tuple[Any, Any]]) -> tuple[dict[Any, Any], dict[str, Shape]]:
        flat = {}
        parts: dict[str, Shape] = {}
        for name, field in fields:
            key = self.flatten(name)[0]
            if key is not None and not isinstance(key, (str, int, float)):
                raise NodeError(f"a key of the type `{type(name).__name__}` cannot leave the node", "use text")
            key = key if isinstance(key, str) else json.dumps(key)
            if key in flat:
                raise NodeError(f"two keys of a dict are both `{key}` as text", "use keys of one type")
            flat[key], shape = self.flatten(field)
            if shape:
                parts[key] = shape
        return flat, parts

    def flatten_sequence(self, value: Any) -> tuple[list[Any], Shape]:
        parts: dict[str, Shape] = {}
        if are_scalars(value):
            items = list(value)
        else:
            items, shapes = map(list, zip(*map(self.flatten, value)))
            is_uniform = all(shape == shapes[0] for shape in shapes)
            named = [(ALL_PARTS, shapes[0])] if is_uniform else enumerate(shapes)
            parts = {str(name): shape for name, shape in named if shape}
        if isinstance(value, tuple):
            return items, ["tuple", None, len(items), parts]
        return items, ["list", None, None, parts] if parts else None


def time_shape(value: Any) -> Shape:
    """The name of a time zone takes the place of the fields, because the text has only its offset."""
    if isinstance(value, datetime.timedelta):
        return ["duration", type(value).__name__, None, {}]
    if isinstance(value, datetime.datetime):
        name = "Timestamp" if type(value).__name__ == "Timestamp" else "datetime"
        zone = getattr(value.tzinfo, "key", None) or getattr(value.tzinfo, "zone", None)
        return ["time", name, zone, {}]
    return ["time", "date" if isinstance(value, datetime.date) else "time", None, {}]


def restore_time(text: str, name: str, zone: str | None) -> Any:
    """Code that has not imported pandas gets a `datetime` for a `Timestamp`, unless that would drop nanoseconds."""
    pandas = sys.modules.get("pandas")
    if name == "Timestamp" and pandas and isinstance(text, str):
        time = pandas.Timestamp(text)
    elif name == "Timestamp":
        time = datetime.datetime.fromisoformat(text)
        if time.isoformat() != text:
            return text
    else:
        time = TIMES[name].fromisoformat(text)  # type: ignore[attr-defined]

    if zone and time.tzinfo:
        with contextlib.suppress(KeyError, OSError):
            return time.astimezone(importlib.import_module("zoneinfo").ZoneInfo(zone))
    return time


def restore_duration(seconds: float, name: str) -> Any:
    pandas = sys.modules.get("pandas")
    duration = datetime.timedelta(seconds=seconds)
    return pandas.Timedelta(round(seconds * 1e9)) if name == "Timedelta" and pandas else duration


def shape_with_answer(item: Shape, is_map: bool, field: str, answer: Shape) -> Shape:
    """Returns the shape of an item to which `into` has added `field`."""
    parts = {"value": item}
    if is_map:
        parts = dict(item[3]) if item else {}
    parts[field] = answer

    parts = {name: shape for name, shape in parts.items() if shape}
    return ["dict", None, None, parts] if parts else None


def fields_of(kind: Any) -> list[str]:
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    return list(getattr(kind, "_fields", []))


def restore(value: Any, shape: Any, classes: Mapping[str, Any]) -> Any:
    """Gives `value` the types that `shape` names. `classes` are those of the code, by name."""
    try:
        kind, name, layout, parts = shape
        if kind in ("dataclass", "namedtuple", "dict") and type(value) is dict and layout in (None, list(value)):
            fields = {key: restore(part, parts[key], classes) if key in parts else part for key, part in value.items()}
            return fields if kind == "dict" else construct(kind, name, fields, classes.get(name))
        if kind in ("tuple", "list") and type(value) is list and layout in (None, len(value)):
            shapes = (parts.get(ALL_PARTS) or parts.get(str(index)) for index in range(len(value)))
            items = [restore(item, part, classes) if part else item for item, part in zip(value, shapes)]
            return tuple(items) if kind == "tuple" else items
        if kind == "enum" and issubclass(classes[name], enum.Enum):
            return classes[name](value)
        if kind == "time":
            return restore_time(value, name, layout)
        if kind == "duration":
            return restore_duration(value, name)
        if kind == "flags" and type(value) is list and all(type(flag) is bool for flag in value):
            return numpy().array(value, name)
        if kind == "array" and value.dtype.name == DTYPES[CARRIERS[name]]:
            narrow = value.astype(name)
            return narrow if (narrow == value).all() else value
    except (AttributeError, KeyError, OverflowError, TypeError, ValueError):
        pass
    return value


def construct(kind: str, name: str, fields: dict[str, Any], own: Any) -> Any:
    if own is None or fields_of(own) != list(fields):
        own = stand_in(kind, name, tuple(fields))
    if issubclass(own, tuple):
        return tuple.__new__(own, fields.values())
    # As with pickle, `__post_init__` has run where the object was made.
    made = object.__new__(own)
    for key, value in fields.items():
        object.__setattr__(made, key, value)
    return made


@functools.lru_cache(maxsize=256)
def stand_in(kind: str, name: str, fields: tuple[str, ...]) -> type:
    """Returns a class for code that does not define the sender's."""
    return namedtuple(name, fields) if kind == "namedtuple" else dataclasses.make_dataclass(name, fields)
