"""Makes a node's code behave as under `python main.py`, or reports the difference."""

from __future__ import annotations

import ast
import contextlib
import importlib.util
import os
import sys
import types
from collections.abc import Iterator
from typing import Any

from .loader import NodeCode


def stand_in_for_main(code: NodeCode) -> None:
    """Lets `pickle` find the classes that a training script has stored under `__main__` in the node's code."""

    def find(name: str) -> Any:
        for module in [] if name.startswith("__") else code.modules():
            if name in vars(module):
                return vars(module)[name]
        raise AttributeError(f"module '__main__' has no attribute '{name}'")

    main = types.ModuleType("__main__")
    vars(main)["__getattr__"] = find
    sys.modules["__main__"] = main


def hidden_neighbours(code: NodeCode) -> list[str]:
    """Returns the files that the code imports by a name under which it gets a module of the library."""
    files = {code.path}
    if code.is_folder:
        files = {os.path.join(code.path, name) for name in os.listdir(code.path) if name.endswith(".py")}
    files.update(module.__file__ for module in code.modules() if module.__file__)

    hidden = []
    for name in sorted({name for file in files for name in imported_names(file)} - {*sys.builtin_module_names}):
        for neighbour in (f"{name}.py", os.path.join(name, "__init__.py")):
            path = os.path.join(code.root, neighbour)
            if os.path.isfile(path) and path != code.path and is_found_elsewhere(name, code):
                hidden.append(neighbour)
    return hidden


def imported_names(file: str) -> Iterator[str]:
    """Yields the top modules of the absolute imports in `file`. The import itself reports a file that is broken."""
    with contextlib.suppress(OSError, SyntaxError, ValueError), open(file, "rb") as source:
        for node in ast.walk(ast.parse(source.read())):
            if isinstance(node, ast.Import):
                yield from (alias.name.partition(".")[0] for alias in node.names)
            elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
                yield node.module.partition(".")[0]


def is_found_elsewhere(name: str, code: NodeCode) -> bool:
    try:
        spec = importlib.util.find_spec(name)
    except (ImportError, ValueError):
        return False
    return spec is not None and spec.origin is not None and not code.is_own_file(spec.origin)
