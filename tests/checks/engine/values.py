"""Value semantics of nodes: absence, numbers and equality."""

import json

from expressions import Fail, Unsure, as_number, in_order, number, same

ABSENT = type("Absent", (), {"__repr__": lambda self: "absent"})()
# Equal to every value; used where the documentation does not specify the result.
ANY = type("Any", (), {"__eq__": lambda self, other: True, "__hash__": None, "__repr__": lambda self: "any"})()

KINDS = {
    "any": lambda x: True,
    "list": lambda x: isinstance(x, list),
    "map": lambda x: isinstance(x, dict),
    "text": lambda x: isinstance(x, str),
    "bool": lambda x: isinstance(x, bool),
    "number": lambda x: number(x) and not isinstance(x, bool),
    "int": lambda x: number(x) and not isinstance(x, bool) and x == int(x),
}


def field(item, name):
    """The field of an item, by name or else by dot path; null if it is missing."""
    if not isinstance(item, dict) or name in item:
        return item.get(name) if isinstance(item, dict) else None
    for part in name.split("."):
        if isinstance(item, list) and part.isdigit() and int(part) < len(item):
            item = item[int(part)]
        elif isinstance(item, dict) and part in item:
            item = item[part]
        else:
            return None
    return item


def has_field(item, name):
    """Whether an item has a field, even a null one."""
    if name in item:
        return True
    for part in name.split("."):
        if isinstance(item, list) and part.isdigit() and int(part) < len(item):
            item = item[int(part)]
        elif isinstance(item, dict) and part in item:
            item = item[part]
        else:
            return False
    return True


def require_field(items, name, streamed):
    """Fails if none of the maps in a whole list has a field. In a stream a later item may have it."""
    maps = [item for item in items if isinstance(item, dict)]
    if maps and not streamed and not any(has_field(item, name) for item in maps):
        raise Fail(f"no item has a field {name}")


def json_text(x):
    return x if isinstance(x, str) else json.dumps(x, ensure_ascii=False, separators=(",", ":"))


def equal(a, b):
    """Equality in which booleans are not numbers."""
    return same(a, b) and (isinstance(a, bool) == isinstance(b, bool) or isinstance(a, str) or isinstance(b, str))


def matches(operator, a, b):
    if operator in ("==", "!="):
        return equal(a, b) == (operator == "==")
    if operator in ("is_null", "not_null"):
        return (a is None) == (operator == "is_null")
    if operator in ("<", ">", "<=", ">="):
        if a is None or b is None:
            return False
        if isinstance(a, str) and isinstance(b, str):
            a, b = in_order(a, b)
        elif None not in (as_number(a), as_number(b)):
            a, b = as_number(a), as_number(b)
        if type(a) is not type(b) and not (as_number(a) is not None and as_number(b) is not None):
            return False
        if isinstance(a, (list, dict)):
            raise Unsure("the order of lists and maps")
        return {"<": a < b, ">": a > b, "<=": a <= b, ">=": a >= b}[operator]
    if operator in ("in", "not_in") and isinstance(b, list):
        return any(equal(a, item) for item in b) == (operator == "in")
    if operator == "contains" and isinstance(a, list):
        return any(equal(item, b) for item in a)
    if isinstance(a, str) and isinstance(b, str) and operator in ("contains", "starts_with", "ends_with"):
        return {"contains": b in a, "starts_with": a.startswith(b), "ends_with": a.endswith(b)}[operator]
    if a is None and operator in ("contains", "starts_with", "ends_with"):
        return False
    raise Unsure(f"{operator} of other kinds")


def of_item(item):
    return {**(item if isinstance(item, dict) else {}), "item": item}
