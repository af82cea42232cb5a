"""Imports the user's code, and finds the function or class that is the node."""

from __future__ import annotations

import importlib
import importlib.machinery
import importlib.util
import inspect
import os
import sys
import types
import zlib
from typing import Any, cast

from .arrays import NodeError
from .edgeflow import MODULES as EDGEFLOW_MODULES
from .edgeflow import EdgeNode
from .reflow import MODULES as REFLOW_MODULES

# Stored states name the module of their classes, so its name must not depend on that of the file.
PACKAGE = "__node__"
SETTINGS = ("path", "entry", "key", "inputs", "fps", "timeout", "environment", "venv", "models", "images", "data")


class ProvidedModules:
    """Lets the code import modules whose content the harness has, by name."""

    def __init__(self, modules: dict[str, dict[str, Any]]) -> None:
        self.modules = modules

    def find_spec(self, name: str, _path: Any = None, _target: Any = None) -> importlib.machinery.ModuleSpec | None:
        # A package of the user with the same name must not get submodules from here.
        parent = sys.modules.get(name.rpartition(".")[0])
        if name not in self.modules or (parent is not None and cast(Any, parent.__loader__) is not self):
            return None
        return importlib.machinery.ModuleSpec(name, cast(Any, self), is_package=True)

    def create_module(self, _spec: Any) -> None:
        return None

    def exec_module(self, module: types.ModuleType) -> None:
        vars(module).update(self.modules[module.__name__])


def provide_modules() -> None:
    # EdgeFlow's own classes would connect to Redis, so ours come first. Any other module named `reflow` wins.
    sys.meta_path.insert(0, ProvidedModules(EDGEFLOW_MODULES))
    sys.meta_path.append(ProvidedModules(REFLOW_MODULES))


def is_node_class(value: Any) -> bool:
    return inspect.isclass(value) and (hasattr(value, "loop") or issubclass(value, EdgeNode))


class NodeCode:
    def __init__(self, path: str, entry: str | None) -> None:
        self.is_folder = os.path.isdir(path)
        self.root = os.path.join(path if self.is_folder else os.path.dirname(path), "")
        self.path = path
        self.module_name, _, self.name = (entry or "").rpartition(".")
        # The method of a class that is called for each item.
        self.method = "loop"
        if self.module_name and not self.has_module(self.module_name):
            self.method = self.name
            self.module_name, _, self.name = self.module_name.rpartition(".")

    def has_module(self, name: str) -> bool:
        path = os.path.join(self.path, *name.split("."))
        return self.is_folder and (os.path.isdir(path) or os.path.isfile(path + ".py"))

    def find_entry(self) -> Any:
        module = self.module = self.import_folder() if self.is_folder else execute(self.path, None)
        if self.method != "loop" and not inspect.isclass(getattr(module, self.name, None)):
            raise self.unknown_owner()
        if self.module_name and not self.is_folder:
            raise NodeError("`entry` names a module, and `path` is a file", f"write `entry: {self.name}`")
        public = {name: value for name, value in vars(module).items() if self.owns(value) and name[0] != "_"}
        classes = [name for name, value in public.items() if is_node_class(value)]
        functions = [name for name, value in public.items() if not inspect.isclass(value)]
        candidates = classes or functions
        # What the module imports from its neighbours is more likely a helper.
        candidates = [name for name in candidates if public[name].__module__ == module.__name__] or candidates
        if self.name:
            entry = getattr(module, self.name, None)
        else:
            entry = public[candidates[0]] if len(candidates) == 1 else None
        if inspect.isclass(entry) and self.method != "loop":
            if not callable(getattr(entry, self.method, None)):
                raise NodeError(f"the class `{self.name}` has no method `{self.method}`", "correct `entry`")
            return entry
        if callable(entry) and (not inspect.isclass(entry) or is_node_class(entry)):
            return entry
        choices = ", ".join(classes + functions)
        hint = f"set `entry` to one of: {choices}" if choices else "define a function, or a class with `loop()`"
        wanted = f"`{self.name}`" if self.name else "the only"
        raise NodeError(f"cannot find {wanted} function or class with `loop()` in the code", hint)

    def unknown_owner(self) -> NodeError:
        if self.is_folder:
            return NodeError(f"the code has no module or class `{self.name}`", "correct `entry`")
        message = f"`entry` names a module, and `path` is a file without a class `{self.name}`"
        return NodeError(message, f"write `entry: {self.method}`")

    def find_init(self, name: str) -> Any:
        init = getattr(self.module, name, None)
        if not callable(init):
            raise NodeError(f"cannot find the function or class `{name}` in the code", "correct `init_fn`")
        return init

    def import_folder(self) -> types.ModuleType:
        # Last, so that a file such as `random.py` hides no module of the library.
        sys.path.append(self.path)
        names = sorted(name[:-3] for name in os.listdir(self.path) if name.endswith(".py") and name[0] != ".")
        package = execute(os.path.join(self.path, "__init__.py") if "__init__" in names else None, self.path)
        if not self.module_name and "__init__" in names:
            return package
        if not self.module_name and "main" not in names and len(names) != 1:
            hint = "add `main.py`, or set `entry: MODULE.NAME`"
            raise NodeError(f"the folder has {len(names)} Python files, and none is the main one", hint)
        return importlib.import_module(f"{PACKAGE}.{self.module_name or ('main' if 'main' in names else names[0])}")

    def is_own_file(self, file: str | None) -> bool:
        if not file or "site-packages" in file[len(self.root) :]:
            return False
        return file.startswith(self.root) if self.is_folder else file == self.path

    def owns(self, value: Any) -> bool:
        module = sys.modules.get(getattr(value, "__module__", None) or "")
        is_definition = inspect.isclass(value) or inspect.isfunction(inspect.unwrap(value) if callable(value) else None)
        return is_definition and self.is_own_file(getattr(module, "__file__", None))

    def modules(self) -> list[types.ModuleType]:
        return [module for module in list(sys.modules.values()) if self.is_own_file(file_of(module))]

    def classes(self, entry: Any) -> dict[str, Any]:
        """Returns the classes that the code defines or imports by name; those beside `entry` come first."""
        modules = [*self.modules(), sys.modules.get(getattr(entry, "__module__", PACKAGE), sys.modules[PACKAGE])]
        return {
            value.__name__: value for module in modules for value in vars(module).values() if inspect.isclass(value)
        }

    def version(self, arguments: dict[str, Any]) -> int:
        version = zlib.crc32(repr(arguments).encode())
        for file in sorted({file_of(module) for module in self.modules()}):
            with open(file, "rb") as source:
                version = zlib.crc32(source.read(), version)
        return version


def file_of(module: Any) -> str:
    # `getattr` would make a lazy module import itself.
    return str(getattr(module, "__dict__", {}).get("__file__") or "")


def execute(file: str | None, folder: str | None) -> types.ModuleType:
    """Creates the top module from `file`. With a `folder`, it is a package."""
    loader = importlib.machinery.SourceFileLoader(PACKAGE, file) if file else None
    spec = importlib.machinery.ModuleSpec(PACKAGE, loader, origin=file)
    spec.has_location = file is not None
    spec.submodule_search_locations = [folder] if folder else None
    module = sys.modules[PACKAGE] = importlib.util.module_from_spec(spec)
    if loader:
        loader.exec_module(module)
    return module


def check_arguments(callee: Any, leading: list[Any], named: dict[str, Any]) -> None:
    """Explains a config that does not fit the parameters, before any item fails on it."""
    signature = inspect.signature(callee)
    for name in list(signature.parameters)[len(leading) :]:
        if name in SETTINGS:
            raise NodeError(f"the parameter `{name}` has the name of a setting of the node", "rename it")
    try:
        signature.bind(*leading, **named)
    except TypeError as error:
        name = getattr(callee, "__name__", "the code")
        hint = "the keys of `config` that are no settings of the node become its arguments"
        raise NodeError(f"cannot call `{name}{signature}`: {error}", hint) from None
