# Runs the module `source` with `environment`, and calls its function `entry`. Without `arguments`, it only loads.
import inspect
import os
import sys
import time
import types

if "TZ" in os.environ:
    environment = {"TZ": os.environ["TZ"], **environment}
os.environ.clear()
os.environ.update(environment)
time.tzset()
# A worker serves one version of one function, so its module is loaded once.
module = sys.modules.get("kailash_function")
if module is None:
    module = types.ModuleType("kailash_function")
    # Classes such as dataclasses look up their module while they are defined.
    sys.modules[module.__name__] = module
    try:
        exec(compile(source, "<python>", "exec"), module.__dict__)
        if not callable(getattr(module, entry, None)):
            own = [value for value in vars(module).values() if inspect.isfunction(value)]
            names = [value.__name__ for value in own if value.__module__ == module.__name__]
            way_out = f"; name one with `--entry`: {', '.join(names)}" if names else ""
            raise TypeError(f"the module defines no function `{entry}`{way_out}")
        module.__handler_signature__ = inspect.signature(getattr(module, entry))
    except BaseException:
        del sys.modules[module.__name__]
        raise


def takes_whole(signature, named):
    """Whether the handler has one parameter, which the keys of `named` do not fit."""
    try:
        signature.bind(**named)
    except TypeError:
        return len(signature.parameters) == 1
    return False


handler = getattr(module, entry)
if "arguments" not in globals():
    result = None
elif isinstance(arguments, list):
    result = handler(*arguments)
elif isinstance(arguments, dict) and not takes_whole(module.__handler_signature__, arguments):
    result = handler(**arguments)
else:
    result = handler() if arguments is None else handler(arguments)
if isinstance(result, types.CoroutineType):
    import asyncio

    result = asyncio.run(result)
