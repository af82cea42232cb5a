"""Makes a node's code behave as under `python main.py`, or reports the difference."""

from __future__ import annotations

import ast
import builtins
import contextlib
import importlib.util
import os
import sys
import types
from collections.abc import Iterator
from typing import Any

from .loader import PACKAGE, NodeCode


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


def prefer_neighbours(code: NodeCode) -> None:
    """Lets the code import the modules of its folder in place of those of the library. Libraries keep theirs."""
    names = {name.removesuffix(".py") for name in os.listdir(code.root)}
    hidden = {name: os.path.join(code.root, file) for name in names if (file := hidden_neighbour(name, code))}
    import_from_library = builtins.__import__

    def import_module(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:
        top = name.partition(".")[0]
        # Native code passes a list, and the globals of whichever Python code has called it.
        if top in hidden and level == 0 and not isinstance(fromlist, list):
            importer = (globals or {}).get("__file__")
            if code.is_own_file(importer) and importer != hidden[top]:
                module = import_from_library(f"{PACKAGE}.{name}", globals, locals, fromlist)
                return module if fromlist else sys.modules[f"{PACKAGE}.{top}"]
        return import_from_library(name, globals, locals, fromlist, level)

    if hidden:
        vars(builtins)["__import__"] = import_module


def hidden_neighbours(code: NodeCode) -> list[str]:
    """Returns the files beside the only file of the code, for whose names that gets modules of the library."""
    files = (hidden_neighbour(name, code) for name in sorted(set(imported_names(code.path))))
    return [file for file in files if file]


def hidden_neighbour(name: str, code: NodeCode) -> str | None:
    """Returns the file of the module `name` beside the code, if the library has such a module too."""
    for neighbour in (f"{name}.py", os.path.join(name, "__init__.py")):
        path = os.path.join(code.root, neighbour)
        if name.isidentifier() and os.path.isfile(path) and path != code.path and is_found_elsewhere(name, code):
            return neighbour
    return None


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
    # A script gets the modules that are built in or frozen too.
    return spec is not None and spec.has_location and not code.is_own_file(spec.origin)
