"""What the types of Python and its libraries are to other nodes. All forms of Python code share these rules.

No library is imported here: a value can have one of its types only if the code has imported it.
"""

import array
import collections.abc
import enum
import sys

# Importing `typing` would slow down the start of every worker.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Values whose text says everything about them.
TEXT_TYPES = {
    "uuid": ["UUID"],
    "pathlib": ["PurePath"],
    "ipaddress": ["IPv4Address", "IPv6Address", "IPv4Network", "IPv6Network"],
    "pandas": ["Period", "Interval"],
}
LIST_TYPES = (range, collections.deque, collections.abc.MappingView)
WAY_OUT = "return dicts, lists, dataclasses, numbers, text, bytes, times, numpy arrays or data frames"
WAYS_OUT = {
    "complex": "return its `real` and `imag` parts",
    "generator": "collect it with `list`",
    "map": "collect it with `list`",
    "filter": "collect it with `list`",
    "zip": "collect it with `list`",
    "Image": "convert it with `numpy.asarray`",
    "Tensor": "convert it with its method `numpy`",
}


class CannotLeave(Exception):
    """A value that would lose something outside Python: what it is, and the way out."""


def is_a(value: "Any", module: str, *names: str) -> bool:
    loaded = sys.modules.get(module)
    return loaded is not None and isinstance(value, tuple(getattr(loaded, name) for name in names))


def plain(value: "Any") -> "Any":
    """Converts a value by one step towards None, numbers, text, lists and dicts."""
    if is_missing(value):
        return None
    if is_a(value, "numpy", "ndarray", "generic"):
        return plain_numpy(value)
    if is_a(value, "pandas", "DataFrame"):
        return plain_frame(value)
    if is_a(value, "pandas", "Series"):
        return plain_series(value)
    if is_a(value, "pandas", "Index") or is_a(value, "pandas.api.extensions", "ExtensionArray"):
        return value.tolist()

    if is_a(value, "datetime", "date", "time"):
        return value.isoformat()
    if is_a(value, "datetime", "timedelta"):
        return value / sys.modules["datetime"].timedelta(seconds=1)
    if is_a(value, "decimal", "Decimal") or is_a(value, "fractions", "Fraction"):
        # A float would change the last digits of a long serial number.
        return int(value) if 2**53 <= abs(float(value)) <= 2**64 and value == int(value) else float(value)
    if any(is_a(value, module, *names) for module, names in TEXT_TYPES.items()):
        return str(value)
    return plain_collection(value)


def plain_collection(value: "Any") -> "Any":
    if isinstance(value, enum.Enum):
        return value.value
    if hasattr(type(value), "__dataclass_fields__"):
        return {field.name: getattr(value, field.name) for field in sys.modules["dataclasses"].fields(value)}
    if isinstance(value, collections.abc.Mapping):
        return dict(value)
    if isinstance(value, array.array):
        return value.tolist()
    if isinstance(value, LIST_TYPES):
        return list(value)  # type: ignore[arg-type]
    if isinstance(value, (set, frozenset)):
        try:
            return sorted(value)
        except Exception:
            return list(value)

    name = type(value).__name__
    raise CannotLeave(f"of type {name}, which cannot be returned", WAYS_OUT.get(name, WAY_OUT))


def is_missing(value: "Any") -> bool:
    pandas = sys.modules.get("pandas")
    return pandas is not None and (value is pandas.NA or value is pandas.NaT)


def is_dense(value: "Any") -> bool:
    """Whether `value` is a numpy array whose numbers are all there is to it."""
    if not is_a(value, "numpy", "ndarray"):
        return False
    return not (is_a(value, "numpy.ma", "MaskedArray") and sys.modules["numpy.ma"].is_masked(value))


def plain_numpy(value: "Any") -> "Any":
    if value.ndim and (value.dtype.names or value.dtype.kind in "mM"):
        # `tolist` would drop the names of fields, and turn times with nanoseconds into integers.
        return list(value)
    if value.dtype.names:
        return {name: value[name] for name in value.dtype.names}
    if value.dtype.kind in "mM":
        return plain_numpy_time(value)

    inner = value.tolist()
    # A long double has no exact Python number.
    return float(value) if type(inner) is type(value) else inner


def plain_numpy_time(value: "Any") -> "Any":
    inner = value.tolist()
    if not isinstance(inner, int):
        return inner

    is_time = value.dtype.kind == "M"
    microseconds = value.astype("datetime64[us]" if is_time else "timedelta64[us]")
    if is_time:
        fits = microseconds == value and not isinstance(microseconds.tolist(), int)
        return microseconds.tolist() if fits else str(value)

    numpy = sys.modules["numpy"]
    if numpy.datetime_data(value.dtype)[0] in ("Y", "M", "generic"):
        raise CannotLeave(f"a duration of {value.dtype}, which has no fixed length", "convert it to days or seconds")
    return microseconds.tolist() if microseconds == value else float(value / numpy.timedelta64(1, "s"))


def has_labels(index: "Any") -> bool:
    """Integers without a name only number the rows, also after a filter has removed some."""
    if index.nlevels > 1 or index.name is not None:
        return True
    return len(index) > 0 and index.dtype.kind not in "iu"


def label_of(label: "Any") -> "Any":
    """Returns the label of a column or a row as the key of a dict."""
    if isinstance(label, tuple):
        return "_".join(str(label_of(level)) for level in label if level != "")
    while not (label is None or isinstance(label, (str, int, float))):
        label = plain(label)
    return label


def plain_frame(frame: "Any") -> "Any":
    names = [label_of(label) for label in frame.columns]
    frame = frame.set_axis(names, axis="columns")
    if len(set(names)) < len(names):
        twice = next(name for name in names if names.count(name) > 1)
        raise CannotLeave(f"a data frame with two columns `{twice}`", "rename one of them")
    if not has_labels(frame.index):
        return frame.to_dict("records")

    for name in frame.index.names:
        if name is not None and name in names:
            if not sys.modules["pandas"].Index(frame[name]).equals(frame.index.get_level_values(name)):
                raise CannotLeave(f"a data frame whose index and a column are both `{name}`", "rename one of them")
            frame = frame.drop(columns=[name])
    return frame.reset_index().to_dict("records")


def plain_series(series: "Any") -> "Any":
    if not has_labels(series.index):
        return series.tolist()
    if series.index.nlevels == 1 and series.index.is_unique:
        return dict(zip(map(label_of, series.index), series.tolist()))

    # Such labels cannot be the keys of a dict.
    has_own_name = series.name is not None and series.name not in series.index.names
    return plain_frame(series.to_frame(series.name if has_own_name else "value"))
