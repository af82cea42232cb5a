"""The state of a class: the attributes that `setup()` has not set, once for each key.

There is one object, so that what `setup()` has loaded exists once. It gets the attributes of an item's key before the
call. A state is stored as a pickle of the code's version, the digests of what `__init__` has set, and the attributes.
"""

from __future__ import annotations

import copyreg
import io
import pickle
import zlib
from typing import Any, Callable, NamedTuple

from .arrays import NodeError

PICKLE_PROTOCOL = 4
MAX_STATE_BYTES = 16 << 20
MOVE_TO_SETUP = "create it in `setup()`, whose attributes are not stored"


class KeyState(NamedTuple):
    attributes: dict[str, Any]
    initial_digests: dict[str, int | None]


class StatePickler(pickle.Pickler):
    """Refuses the node's own object. A stored method would have a copy of it, and change that instead."""

    def __init__(self, node_type: type) -> None:
        self.output = io.BytesIO()
        super().__init__(self.output, PICKLE_PROTOCOL)
        self.dispatch_table = {**copyreg.dispatch_table, node_type: refuse_node}

    def dumps(self, value: Any) -> bytes:
        self.dump(value)
        return self.output.getvalue()


def refuse_node(_node: Any) -> Any:
    raise pickle.PicklingError("it refers to `self`")


class CanonicalPickler(StatePickler):
    """Gives equal values the same bytes, whatever the order of their sets and the objects that they share."""

    def __init__(self, node_type: type) -> None:
        super().__init__(node_type)
        self.node_type = node_type
        self.fast = True

    def persistent_id(self, value: Any) -> Any:
        if isinstance(value, (set, frozenset)):
            return sorted(CanonicalPickler(self.node_type).dumps(member) for member in value)
        return None


class KeyedObject:
    def __init__(self, construct: Callable[[], Any], version: int) -> None:
        self.construct = construct
        self.version = version
        self.object = construct()
        if not hasattr(self.object, "__dict__"):
            raise NodeError("a class with `__slots__` cannot be a node", "remove them")
        self.attributes: dict[str, Any] = vars(self.object)
        # The first new key takes this, so that a node without keys is constructed once.
        self.unused: KeyState | None = self.initial_state(dict(self.attributes))
        self.shared: set[str] = set()
        self.reported: set[str] = set()
        self.key: str | None = None
        self.digests: dict[str, int | None] = {}
        self.last_saved: bytes | None = None
        self.stored: dict[str, bytes] = {}
        self.parked: dict[str, KeyState] = {}

    def digest(self, value: Any) -> int | None:
        """Returns nothing for a value that cannot be stored, or that contains itself."""
        try:
            return zlib.crc32(CanonicalPickler(type(self.object)).dumps(value))
        except Exception:
            return None

    def initial_state(self, attributes: dict[str, Any]) -> KeyState:
        return KeyState(attributes, {name: self.digest(value) for name, value in attributes.items()})

    def end_setup(self) -> None:
        """Tells the attributes that `setup()` has set or changed from the state."""
        before, digests = self.unused or KeyState({}, {})
        for name, value in self.attributes.items():
            if name not in before or value is not before[name] or self.digest(value) != digests[name]:
                self.shared.add(name)
        self.unused = KeyState(self.own(before), digests)
        self.dump(self.unused)

    def own(self, attributes: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in attributes.items() if name not in self.shared}

    def begin(self, stored: dict[str, bytes]) -> None:
        """Starts a request. The current attributes stay if they are what is stored, as a running generator needs."""
        self.stored = stored
        if self.key is not None and stored.get(self.key) != self.last_saved:
            self.key = None

    def select(self, key: str) -> None:
        if key == self.key:
            return
        state = self.parked.pop(key, None) or self.load(self.stored.get(key))
        current = self.own(self.attributes)
        if self.key is not None:
            self.parked[self.key] = KeyState(current, self.digests)
        for name in current:
            del self.attributes[name]
        self.attributes.update(state.attributes)
        self.key = key
        self.digests = state.initial_digests

    def save(self) -> list[tuple[str, bytes | None]]:
        """Ends a request, and returns the states of its keys."""
        saved = [(key, self.dump(state)) for key, state in self.parked.items()]
        self.parked = {}
        if self.key is not None:
            self.last_saved = self.dump_current()
            saved.append((self.key, self.last_saved))
        return saved

    def dump_current(self) -> bytes | None:
        return self.dump(KeyState(self.own(self.attributes), self.digests))

    def abandon(self) -> None:
        """Ends a request whose changes do not count."""
        self.key = None
        self.parked = {}

    def fresh(self) -> KeyState:
        unused, self.unused = self.unused, None
        return unused or self.initial_state(self.own(vars(self.construct())))

    def load(self, stored: bytes | None) -> KeyState:
        if stored is None:
            return self.fresh()
        try:
            version, digests, attributes = pickle.loads(stored)
        except Exception as error:
            hint = "keep the classes that the state holds, or remove the flow with its state"
            raise NodeError(f"the stored state does not fit the code: {error}", hint) from None
        if version == self.version:
            return KeyState(attributes, digests)
        # New code or settings take effect in the attributes that no item has changed, such as a limit.
        changed = {
            name: value
            for name, value in attributes.items()
            if digests.get(name) is None or digests[name] != self.digest(value)
        }
        fresh = self.fresh()
        for name in changed.keys() & fresh.initial_digests.keys() - self.reported:
            if digests.get(name) != fresh.initial_digests[name]:
                self.reported.add(name)
                print(f"`self.{name}` keeps its stored value, although `__init__` now sets another")
        return KeyState({**fresh.attributes, **self.own(changed)}, fresh.initial_digests)

    def dump(self, state: KeyState) -> bytes | None:
        if not state.attributes:
            return None
        try:
            stored = StatePickler(type(self.object)).dumps((self.version, state.initial_digests, state.attributes))
        except MemoryError:
            raise
        except Exception as error:
            name = next((name for name, value in state.attributes.items() if self.digest(value) is None), "?")
            raise NodeError(f"`self.{name}` is state, and cannot be stored: {error}", MOVE_TO_SETUP) from None
        if len(stored) > MAX_STATE_BYTES:
            raise NodeError("the state exceeds 16 MiB, which is a fixed limit", f"keep less, or {MOVE_TO_SETUP}")
        return stored


class UnstoredObject(KeyedObject):
    """An object whose attributes all stay in its process."""

    def digest(self, value: Any) -> int | None:
        return None

    def end_setup(self) -> None:
        pass

    def select(self, key: str) -> None:
        pass

    def dump_current(self) -> bytes | None:
        return None


class InitialValue:
    """Holds what `init_fn` has returned, so that it is state like any attribute."""

    def __init__(self, state: Any) -> None:
        self.state = state
