"""Converts degrees Celsius to Fahrenheit: `25` or `[25]` gives `77`."""

# Import modules here at the top: the build includes only those that it sees imported.
import json

import wit_world
from componentize_py_types import Err


def handle(value):
    """Maps the input to the output. An exception fails the call."""
    [celsius] = value if isinstance(value, list) else [value]
    if type(celsius) not in (int, float):
        raise ValueError("the input must be one number, such as 25")
    fahrenheit = celsius * 9 / 5 + 32
    return int(fahrenheit) if fahrenheit.is_integer() else fahrenheit


class WitWorld(wit_world.WitWorld):
    """The world `function` of wit/function.wit."""

    def call(self, input: str) -> str:
        try:
            return json.dumps(handle(json.loads(input)), allow_nan=False)
        except Exception as error:
            raise Err(f"{type(error).__name__}: {error}")
