"""Describes the exceptions of the user's code, and the warnings about it, as process.rs reads them."""

from __future__ import annotations

import traceback
from typing import Any

from .arrays import NodeError
from .loader import NodeCode

MAX_TEXT = 8192


def describe(error: BaseException, code: NodeCode) -> dict[str, Any]:
    name = type(error).__name__
    if isinstance(error, NodeError):
        return {"name": name, "text": printable(error.args[0]), "hint": error.args[1]}

    report = traceback.TracebackException.from_exception(error)
    own = [index for index, frame in enumerate(report.stack) if code.is_own_file(frame.filename)]
    place = f"{report.stack[own[-1]].filename} line {report.stack[own[-1]].lineno}" if own else None
    del report.stack[: own[0] if own else len(report.stack)]
    *frames, summary = report.format()

    text = (summary + "".join(frames)).rstrip().replace(code.root, "")
    place = place and printable(place.replace(code.root, ""))
    return {"name": name, "text": printable(text), "place": place, "hint": hint_for(error, summary)}


def hint_for(error: BaseException, summary: str) -> str | None:
    if isinstance(error, ModuleNotFoundError):
        return "name a virtual environment in `venv`; to import a neighbouring file, name its folder in `path`"
    if isinstance(error, AttributeError) and "'__main__'" in summary:
        return "a pickle names a class of the script that has made it: define or import that class before you load it"
    return None


def printable(text: str) -> str:
    return text[:MAX_TEXT].encode("utf-8", "backslashreplace").decode()


class Warnings:
    """Collects each warning of a process once."""

    def __init__(self) -> None:
        self.seen: set[str] = set()
        self.pending: list[dict[str, str]] = []

    def add(self, text: str, hint: str) -> None:
        if text not in self.seen:
            self.seen.add(text)
            self.pending.append({"text": printable(text), "hint": hint})

    def take(self) -> list[dict[str, str]]:
        pending, self.pending = self.pending, []
        return pending


class ResumeWatch:
    """Notices a generator that would not resume exactly.

    A state is stored with each item, while the generator rests at its `yield`. If it is a position, it must differ for
    each item. One that never changes is none, as with a camera.
    """

    def __init__(self, warnings: Warnings) -> None:
        self.warnings = warnings
        self.state: bytes | None = None
        self.has_moved = False
        self.has_stayed = False

    def begin(self, state: bytes | None) -> None:
        self.state = state

    def after_item(self, state: bytes | None) -> None:
        if state == self.state:
            self.has_stayed = True
        else:
            self.has_moved = True
        self.state = state

        if self.has_moved and self.has_stayed:
            text = "the generator has yielded an item without changing its state, so a crash can repeat or skip items"
            self.warnings.add(text, "move the position past each item before its `yield`")
