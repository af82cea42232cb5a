# The globals of user code besides its inputs: auto-imported modules and a context shared between nodes.
CODE = type(build_exec("", "<python>"))
CONTEXT_INPUT = "_context_"
MODULES = frozenset(
    "asyncio base64 collections copy csv dataclasses datetime enum functools glob hashlib hmac io itertools json "
    "logging math mimetypes numpy os pandas pathlib pickle random re scipy secrets sklearn statistics string "
    "tempfile time types typing uuid xml yaml".split()
)


def surround(code, inputs, environment):
    """Returns the inputs plus the names that `environment` adds. An input shadows a module of the same name."""
    around = {}
    if environment.get("modules"):
        for name in names_in(code) & MODULES:
            if name not in inputs:
                try:
                    around[name] = __import__(name)
                except ImportError:
                    pass
    if environment.get("context"):
        context = around["_context"] = {}
        for name in [name for name in inputs if name.startswith(CONTEXT_INPUT)]:
            context.update(inputs.pop(name) or {})
        around["get_workflow_context"] = lambda key, default=None: context.get(key, default)
        around["set_workflow_context"] = context.__setitem__
    around.update(inputs)
    return around


def names_in(code):
    """Every name that the code and the functions in it mention."""
    names = set(code.co_names)
    for constant in code.co_consts:
        if isinstance(constant, CODE):
            names |= names_in(constant)
    return names


def outputs_of(names, wanted):
    """Returns the variables in `wanted` that the code has set."""
    return {name: names[name] for name in wanted if name in names and type(names[name]) is not MODULE}


def transform_fixed(sources, inputs):
    """Applies transformations in which `data` stays the input and `result` is the current value."""
    if "data" in inputs:
        result = inputs["data"]
    else:
        result = {} if inputs else []
    for index, source in enumerate(sources, 1):
        name, text = "<transform %d>" % index, source.strip()
        statements = "\n" in text
        build = build_exec if statements else build_value
        code = cached("fixed", name, text, build)
        names = globals_of(surround(code, dict(inputs, result=result), {"modules": False}))
        if statements:
            exec(code, names)
            result = names.get("result", result)
            continue
        made = eval(code, names)
        result = apply_fixed(made, result, inputs) if text.startswith("lambda") else made
    return result


def build_value(source, name):
    return compile(source, name, "eval", 0, True)


def apply_fixed(function, value, inputs):
    """Calls a lambda with each item of a list. Its other parameters receive the inputs of the same name."""
    if not isinstance(value, list):
        return function(value)
    shape = function.__code__
    more = shape.co_varnames[1 : shape.co_argcount] if "data" in inputs else ()
    named = {name: inputs[name] for name in more if name in inputs}
    return [function(item, **named) for item in value]
