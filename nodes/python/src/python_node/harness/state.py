"""The state of a class: the attributes that `setup()` has not set, once for each key.

There is one object, so that what `setup()` has loaded exists once. It gets the attributes of an item's key before the
call. A state is stored as a pickle of the code's version, the digests of what `__init__` has set, and the attributes.
"""

from __future__ import annotations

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


def digest(value: Any) -> int | None:
    try:
        return zlib.crc32(pickle.dumps(value, PICKLE_PROTOCOL))
    except Exception:
        return None


def initial_state(attributes: dict[str, Any]) -> KeyState:
    return KeyState(attributes, {name: digest(value) for name, value in attributes.items()})


class KeyedObject:
    def __init__(self, construct: Callable[[], Any], version: int) -> None:
        self.construct = construct
        self.version = version
        self.object = construct()
        if not hasattr(self.object, "__dict__"):
            raise NodeError("a class with `__slots__` cannot be a node", "remove them")
        self.attributes: dict[str, Any] = vars(self.object)
        # The first new key takes this, so that a node without keys is constructed once.
        self.unused: KeyState | None = initial_state(dict(self.attributes))
        self.shared: set[str] = set()
        self.key: str | None = None
        self.digests: dict[str, int | None] = {}
        self.last_saved: bytes | None = None
        self.stored: dict[str, bytes] = {}
        self.parked: dict[str, KeyState] = {}

    def end_setup(self) -> None:
        """Tells the attributes that `setup()` has set or changed from the state."""
        before, digests = self.unused or KeyState({}, {})
        for name, value in self.attributes.items():
            if name not in before or value is not before[name] or digest(value) != digests[name]:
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
            self.last_saved = self.dump(KeyState(self.own(self.attributes), self.digests))
            saved.append((self.key, self.last_saved))
        return saved

    def abandon(self) -> None:
        """Ends a request whose changes do not count."""
        self.key = None
        self.parked = {}

    def fresh(self) -> KeyState:
        unused, self.unused = self.unused, None
        return unused or initial_state(self.own(vars(self.construct())))

    def load(self, stored: bytes | None) -> KeyState:
        if stored is None:
            return self.fresh()
        try:
            version, digests, attributes = pickle.loads(stored)
        except Exception as error:
            hint = "keep the classes that the state holds, or give the node another id to start anew"
            raise NodeError(f"the stored state does not fit the code: {error}", hint) from None
        if version == self.version:
            return KeyState(attributes, digests)
        # New code or settings take effect in the attributes that no item has changed, such as a limit.
        changed = {name: value for name, value in attributes.items() if digests.get(name) != digest(value)}
        fresh = self.fresh()
        return KeyState({**fresh.attributes, **self.own(changed)}, fresh.initial_digests)

    def dump(self, state: KeyState) -> bytes | None:
        if not state.attributes:
            return None
        try:
            stored = pickle.dumps((self.version, state.initial_digests, state.attributes), PICKLE_PROTOCOL)
        except MemoryError:
            raise
        except Exception as error:
            name = next((name for name, value in state.attributes.items() if digest(value) is None), "?")
            raise NodeError(f"`self.{name}` is state, and cannot be stored: {error}", MOVE_TO_SETUP) from None
        if len(stored) > MAX_STATE_BYTES:
            raise NodeError("the state exceeds 16 MiB, which is a fixed limit", f"keep less, or {MOVE_TO_SETUP}")
        return stored
