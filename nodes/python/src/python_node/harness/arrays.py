"""Bytes and arrays in messages: in shared memory if they are large, and otherwise in base64."""

from __future__ import annotations

import binascii
import importlib
import math
import mmap
import sys
import weakref
from typing import Any

SHARED_DESCRIPTOR = 202
MIN_SHARED_BYTES = 2048
# A lent array ends its request, which costs more than the copy of a smaller one.
MIN_LENT_BYTES = 512 << 10
ALIGNMENT = 64
NON_FINITE = ("nan", "inf", "-inf")
# The types of Kailash, and those of numpy that they can hold.
DTYPES = {"u8": "uint8", "i16": "int16", "i32": "int32", "i64": "int64", "f32": "float32", "f64": "float64"}
CARRIERS = {"bool": "u8", "int8": "i16", "uint16": "i32", "uint32": "i64", "float16": "f32"}
CARRIERS.update({name: dtype for dtype, name in DTYPES.items()})


class NodeError(Exception):
    """A mistake in how the code fits its node: a message, and the way out. It needs no traceback."""


def numpy() -> Any:
    try:
        return sys.modules.get("numpy") or importlib.import_module("numpy")
    except ImportError:
        hint = "install it there, or name a virtual environment in `venv`"
        raise NodeError(f"images and arrays need numpy, which {sys.executable} lacks", hint) from None


class ArrayCodec:
    """Reads and writes the tags that tags.rs describes."""

    def __init__(self, tag: str, shared_bytes: int) -> None:
        self.tag = tag
        self.memory = memoryview(mmap.mmap(SHARED_DESCRIPTOR, shared_bytes) if shared_bytes else b"")
        self.next_offset = 0
        # Whether the code has pictures in OpenCV's order. In the flow they are always RGB.
        self.is_bgr = False
        self.views: list[tuple[weakref.ref[Any], int, int]] = []
        # Whether the answer may point to an array of the request in place of a copy.
        self.may_lend = False
        # The answer must leave before the code can change such an array, or once it fills half of its memory.
        self.is_answer_due = False

    def begin_answer(self) -> None:
        self.next_offset = len(self.memory) // 2
        self.is_answer_due = False

    def holds(self) -> list[tuple[int, int]]:
        """Returns the ranges that the code's arrays still use, and that the next request must leave alone."""
        self.views = [view for view in self.views if view[0]() is not None]
        return [(offset, size) for _, offset, size in self.views]

    def read(self, fields: dict[str, Any]) -> Any:
        """Returns what a tag stands for. A dict that only resembles one stays a dict."""
        if len(fields) != 1:
            return fields
        ((name, content),) = fields.items()
        try:
            if name == self.tag:
                return self.read_shared(*content)
            if name == "$bytes":
                raw = binascii.a2b_base64(content)
                return raw if base64_of(raw) == content else fields
            if name == "$array":
                dtype = DTYPES[content["dtype"]]
                raw_numbers = bytearray(binascii.a2b_base64(content["data"]))
                return self.swap_colours(numpy().frombuffer(raw_numbers, dtype).reshape(content["shape"]))
        except (KeyError, TypeError, ValueError):
            return fields
        return float(content) if name == "$float" and content in NON_FINITE else fields

    def read_shared(self, offset: int, dtype: str, shape: list[int]) -> Any:
        if dtype == "bytes":
            return bytes(self.memory[offset : offset + shape[0]])
        numbers = numpy().frombuffer(self.memory, DTYPES[dtype], math.prod(shape), offset)
        # Every view of the array, such as a slice, keeps `numbers` alive.
        self.views.append((weakref.ref(numbers), offset, numbers.nbytes))
        return self.swap_colours(numbers.reshape(shape))

    def swap_colours(self, array: Any) -> Any:
        """Turns a picture from RGB to BGR or back, if the code wants that. Other arrays stay as they are."""
        if not self.is_bgr or array.ndim != 3 or array.shape[2] not in (3, 4) or CARRIERS[array.dtype.name] != "u8":
            return array
        swapped = array.copy()
        swapped[..., 0] = array[..., 2]
        swapped[..., 2] = array[..., 0]
        return swapped

    def write_bytes(self, content: bytes) -> dict[str, Any]:
        offset = self.allocate(len(content))
        if offset is None:
            return {"$bytes": base64_of(content)}
        self.memory[offset : offset + len(content)] = content
        return {self.tag: [offset, "bytes", [len(content)]]}

    def write_array(self, array: Any) -> dict[str, Any]:
        array = self.swap_colours(array)
        dtype = CARRIERS[array.dtype.name]
        offset = self.offset_in_request(array) if self.may_lend else None
        if offset is not None:
            self.is_answer_due = True
            return {self.tag: [offset, dtype, array.shape]}

        offset = self.allocate(array.size * int(dtype[1:]) // 8)
        if offset is None:
            data = base64_of(array.astype(DTYPES[dtype], copy=False).tobytes())
            return {"$array": {"dtype": dtype, "shape": array.shape, "data": data}}
        numpy().frombuffer(self.memory, DTYPES[dtype], array.size, offset).reshape(array.shape)[...] = array
        return {self.tag: [offset, dtype, array.shape]}

    def offset_in_request(self, array: Any) -> int | None:
        """Returns where `array` is, if it is a frame or another array of a request in a form that the host reads."""
        is_plain = array.flags.c_contiguous and array.dtype.isnative and array.dtype.name in DTYPES.values()
        if not is_plain or array.nbytes < MIN_LENT_BYTES or not self.memory:
            return None
        offset: int = array.ctypes.data - numpy().frombuffer(self.memory, "uint8", 1).ctypes.data
        return offset if 0 <= offset <= len(self.memory) // 2 - array.nbytes else None

    def allocate(self, size: int) -> int | None:
        offset = self.next_offset
        if size < MIN_SHARED_BYTES or offset + size > len(self.memory):
            return None
        self.next_offset += size + -size % ALIGNMENT
        if self.next_offset > len(self.memory) * 3 // 4:
            self.is_answer_due = True
        return offset


def base64_of(raw: bytes) -> str:
    return binascii.b2a_base64(raw, newline=False).decode("ascii")
