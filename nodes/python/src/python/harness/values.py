# Values: JSON with {"$bytes": ...} and {"$array": ...} to Python objects and back.
import array
import binascii
import json
import re
import sys


class NotJson(Exception):
    """A value that has no JSON form; the message contains its path."""


ARRAY_CODES = {}  # "f64", "i32", ... -> type code of the array module
for _code in "bBhHiIqQlLfd":
    _kind = "f" if _code in "fd" else "i" if _code.islower() else "u"
    ARRAY_CODES.setdefault(_kind + str(array.array(_code).itemsize * 8), _code)


def numpy_if_there():
    try:
        import numpy
    except ImportError:
        return None
    return numpy


OBJECTS = b'"objects":true'  # in the environment of a call, which comes last
NUMBER_KEY = None  # matches keys such as `"1":` in JSON; compiled on first use
FRAMES = [False]  # whether data frames and non-finite numbers are preserved for other Python nodes
NON_FINITE = ("nan", "inf", "-inf")  # what {"$float": ...} can hold


def keep_frames(keep):
    FRAMES[0] = keep


class NumberKeys(dict):
    """A dict whose keys were numbers before JSON encoding. Lookups accept a number or a string."""

    def __missing__(self, key):
        if key in self:
            return self[json.dumps(key)]
        raise KeyError(key)

    def __contains__(self, key):
        return dict.__contains__(self, json.dumps(key) if isinstance(key, (int, float)) else key)

    def get(self, key, default=None):
        return self[key] if key in self else default


def has_number_keys(raw):
    global NUMBER_KEY
    if NUMBER_KEY is None:
        NUMBER_KEY = re.compile(rb'"-?[0-9]+(\.[0-9]+)?":')
    return NUMBER_KEY.search(raw) is not None


def revive_objects(pairs):
    if len(pairs) == 1 and isinstance(pairs.get("$float"), str) and pairs["$float"] in NON_FINITE:
        return float(pairs["$float"])
    pairs = revive(pairs)
    if type(pairs) is not dict or not pairs:
        return pairs
    for key in pairs:
        if not key.lstrip("-").replace(".", "", 1).isdigit():
            return pairs
    return NumberKeys(pairs)


def decode(raw):
    """The inputs of a call: the names and values of one JSON object."""
    hook = revive if b'"$' in raw else None
    if OBJECTS in raw[-200:] and (hook or has_number_keys(raw)):
        hook = revive_objects
    try:
        inputs = json.loads(raw.decode("utf-8"), object_hook=hook)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise NotJson("inputs: %s" % error) from None
    if type(inputs) is not dict:
        raise NotJson("inputs: not a JSON object")
    return inputs


def revive(pairs):
    """The object that a tagged dict spells. A dict that only resembles one stays a dict."""
    if len(pairs) != 1:
        return pairs
    try:
        if "$bytes" in pairs:
            return bytes_of(pairs["$bytes"])
        if "$array" in pairs:
            return revive_array(**pairs["$array"])
        if "$frame" in pairs and sorted(pairs["$frame"]) == ["columns", "data", "index"]:
            import pandas

            return pandas.DataFrame(**pairs["$frame"])
    except (ImportError, KeyError, TypeError, ValueError):
        pass
    return pairs


def revive_array(dtype, data, shape=None):
    values = array.array(ARRAY_CODES[dtype], bytes_of(data))
    if sys.byteorder == "big":
        values.byteswap()
    if shape is None:
        shape = [len(values)]
    count = 1
    for length in shape:
        count *= int.__index__(length)
    if count != len(values):
        raise ValueError("shape and data disagree")
    numpy = numpy_if_there()
    if numpy is not None:
        return numpy.frombuffer(values, dtype=values.typecode).reshape(shape)
    for length in reversed(shape[1:]):
        values = [values[start : start + length] for start in range(0, len(values), length)]
    return values


def bytes_of(text):
    raw = binascii.a2b_base64(text)
    if base64_of(raw) != text:  # the decoder skips what is not base64
        raise ValueError("not base64")
    return raw


def base64_of(raw):
    return binascii.b2a_base64(raw, newline=False).decode("ascii")


def towards_json(value):
    """Converts a value that JSON cannot represent by one step towards JSON."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"$bytes": base64_of(value)}
    if isinstance(value, array.array):
        return tag_array(value)
    if is_dense(value):
        return tag_ndarray(value)
    if FRAMES[0] and is_a(value, "pandas", "DataFrame"):
        return {"$frame": value.to_dict("split")}
    return plain(value)


def tag_array(value):
    name = ("f" if value.typecode in "fd" else "i" if value.typecode.islower() else "u")
    name += str(value.itemsize * 8)
    if value.typecode in "uw" or name not in ARRAY_CODES:
        return plain(value)
    if sys.byteorder == "big":
        value = value[:]
        value.byteswap()
    return {"$array": {"dtype": name, "data": base64_of(value.tobytes())}}


def tag_ndarray(value):
    name = value.dtype.kind + str(value.dtype.itemsize * 8)
    if value.ndim != 1 or name not in ARRAY_CODES:
        return plain(value)
    little = value.astype(value.dtype.newbyteorder("<"), copy=False)
    return {"$array": {"dtype": name, "data": base64_of(little.tobytes())}}


_encode = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=towards_json
).encode
# Matches every integer beyond 64 bits in JSON, and a few texts.
LONG_INTEGER = re.compile(r"[\[:,-][0-9]{19}")


def encode(value):
    """Encodes the value as UTF-8 JSON, or raises NotJson with the path of the offending part."""
    try:
        try:
            text = _encode(value)
        except ValueError:
            if not FRAMES[0]:
                raise
            text = _encode(tag_non_finite(value))
        if LONG_INTEGER.search(text) or text[:19].isdigit():
            check_integers(value)
        return text.encode("utf-8")
    except MemoryError:
        raise
    except Exception as error:
        raise NotJson(misfit(value, "result", ()) or "result: %s" % error) from None


def check_integers(value):
    """A reader of JSON would round an integer beyond 64 bits."""
    found = misfit(value, "result", ())
    if found:
        raise ValueError(found)


def tag_non_finite(value):
    """A copy of the value in which NaN and infinities are {"$float": ...}."""
    if isinstance(value, float):
        name = repr(float(value))
        return {"$float": name} if name in NON_FINITE else value
    if value is None or isinstance(value, (str, int)):
        return value
    if isinstance(value, dict):
        return {key: tag_non_finite(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [tag_non_finite(item) for item in value]
    return tag_non_finite(towards_json(value))


def misfit(value, place, above):
    """Why `value` is not JSON, or None; `above` holds the ids of the containers around it."""
    if value is None or isinstance(value, bool):
        return None
    if isinstance(value, str):
        try:
            value.encode("utf-8")
        except UnicodeEncodeError:
            return "%s holds half a surrogate pair, which is not text" % place
        return None
    if isinstance(value, float):
        if not FRAMES[0] and repr(float(value)) in NON_FINITE:
            return "%s is %r, which JSON cannot hold" % (place, float(value))
        return None
    if isinstance(value, int):
        # Documents of the SDK expect such integers to pass, so they become floats there.
        fits = abs(value) <= sys.float_info.max if FRAMES[0] else -(2**63) <= value < 2**64
        if not fits:
            return "%s is an integer of too many digits: convert it with `str` or `float`" % place
        return None
    if id(value) in above:
        return "%s contains itself" % place
    if len(above) >= 200:
        return "%s is nested too deeply" % place[:80]
    above = above + (id(value),)
    if isinstance(value, dict):
        for key, item in value.items():
            if not (key is None or isinstance(key, (str, int, float))):
                return "%s has a key of type %s: convert it with `str`" % (place, type(key).__name__)
            found = None if isinstance(key, int) else misfit(key, "a key of " + place, above)
            found = found or misfit(item, "%s[%r]" % (place, key), above)
            if found:
                return found
        return None
    if isinstance(value, (list, tuple)):
        for index, item in enumerate(value):
            found = misfit(item, "%s[%d]" % (place, index), above)
            if found:
                return found
        return None
    try:
        closer = towards_json(value)
    except CannotLeave as error:
        return "%s is %s: %s" % (place, *error.args)
    except Exception as error:
        return "%s is %s" % (place, error)
    return misfit(closer, place, above)
