"""Builds guides/configuration.md: meanings from doc comments, defaults from `serve --check`."""

import pathlib
import re
import tempfile

import markup
from config_keys import PLACEHOLDER, Schema

INTRODUCTION = """\
`kailash serve` merges its config from four layers. A later layer overrides only the keys that it sets.

| layer | example |
|---|---|
| 1. the defaults | listed below |
| 2. a TOML file, named by `--config FILE` or `KAILASH_CONFIG` | `listen = "127.0.0.1:9000"` under `[http]` |
| 3. variables, with `__` between table and key | `KAILASH_HTTP__LISTEN=127.0.0.1:9000` |
| 4. `--set`, then flags such as `--listen` and `--data` | `--set http.listen=127.0.0.1:9000` |

- The value of a variable or of `--set` is parsed as TOML if the key accepts that, or else taken as a string.
- Both reach any single key: `schedules.morning.cron`, `schedules."v1.2".cron`, `discovery.hosts.0.region`.
- The table `[vars]` takes any key: it holds the values for the [vars](inputs.md#vars) of documents.
- In a variable, `NIGHT_SHIFT` also stands for a name such as `Night-Shift` in the file.
- A variable that nearly names a key, such as `KAILASH_HTTP_LISTEN`, gets a warning. Those that Kubernetes sets do not.
- An unknown key is an error, which names the line, the variable or the setting.
- A key that an earlier release had, and this one lacks, is ignored with a warning.
- A secret is a reference, `env:NAME` or `file:PATH`, and never the value itself. Only `edge.api_key` also takes the value.
- `kailash serve --check` prints the effective config, and its security findings on stderr, without starting the host.
- A renamed key also works under its former name, which is the one that `--check` prints."""

# Makes `--check` print the optional tables. It sets only the required keys.
MINIMAL_CONFIG = f'[nodes]\n[edge]\n[devices]\n[schedules.{PLACEHOLDER}]\nworkflow = "example"\ncron = "@daily"\n'
# Defaults that `--check` prints, but that depend on the machine.
MACHINE_DEFAULTS = {"nodes.python.max_processes": "the number of cores, at least 2"}
# The default of a key that `--check` omits, by its Rust type.
EMPTY_DEFAULTS = {"Option": "none", "Vec": "`[]`", "bool": "`false`", "Map": "`{}`", "BTreeMap": "`{}`"}
EMPTY_DEFAULTS |= {"OverlapPolicy": '`"skip"`', "MissedPolicy": '`"skip"`'}
# Keys without a default in tables that `--check` does not print.
REQUIRED_KEYS = {"discovery.hosts.id"}
TYPES = {
    "bool": "boolean",
    "u32": "integer",
    "i32": "integer",
    "NonZeroU8": "integer",
    "u64": "integer",
    "usize": "integer",
    "f64": "number",
    "String": "string",
    "PathBuf": "path",
    "SocketAddr": "`IP:port`",
    "Endpoint": "URL",
    "SecretRef": "secret",
    "DeviceKey": "string or secret",
    "Map": "table",
    "Coordinates": "`{ latitude, longitude }`",
    "FailedRunStatus": "`by_kind`, `500`",
}


def printed_defaults(program):
    """Returns the TOML text of each value that `serve --check` prints, by path."""
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder, "host.toml")
        file.write_text(MINIMAL_CONFIG, encoding="utf-8")
        output = program.output("serve", "--check", "--config", str(file))
    values, table = {}, ""
    for line in filter(None, output.splitlines()):
        if header := re.fullmatch(r"\[([\w.]+)\]", line):
            table = header[1]
        elif entry := re.fullmatch(r"(\w+) = (.+)", line):
            values[f"{table}.{entry[1]}"] = entry[2]
        else:
            raise SystemExit(f"cannot parse this line of `serve --check`: {line}")
    return values


def describe_type(schema, key):
    if key.type not in TYPES and (enum := schema.item(key, "enum")):
        return markup.code_list(re.sub(r"\B([A-Z])", r"_\1", variant.name).lower() for variant in enum.members)
    *wrappers, inner = re.findall(r"\w+", key.type)
    if inner not in TYPES:
        raise SystemExit(f"the config key `{key.name}` has the type `{inner}`: add it to TYPES in {__file__}")
    if "BTreeMap" in wrappers:
        return f"table of {TYPES[inner]}s"
    return f"{TYPES[inner]} list" if "Vec" in wrappers else TYPES[inner]


def describe_default(path, key, printed):
    if path in MACHINE_DEFAULTS:
        return MACHINE_DEFAULTS[path]
    if path in REQUIRED_KEYS or PLACEHOLDER in path and f"\n{key.name} = " in MINIMAL_CONFIG:
        return "required"
    if path in printed:
        return f"`{printed[path]}`" + (binary_size(int(printed[path])) if path.endswith("_bytes") else "")
    if re.search(r"\b(The default is|By default|defaults to|if omitted)\b", key.doc):
        return "see meaning"
    outer = key.type.partition("<")[0]
    if outer not in EMPTY_DEFAULTS:
        raise SystemExit(f"`serve --check` prints no default for `{path}`: is the program up to date?")
    return EMPTY_DEFAULTS[outer]


def binary_size(count):
    for unit, size in (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)):
        if count and count % size == 0:
            return f" ({count // size} {unit})"
    return ""


def heading(table):
    return table.name.removesuffix(f".{PLACEHOLDER}")


def section(schema, table, printed):
    rows = []
    for key in table.keys:
        path = f"{table.name}.{key.name}"
        new_name = schema.new_names.get(path)
        name = f"`{new_name}` (formerly `{key.name}`)" if new_name else f"`{key.name}`"
        # The first column already has both names.
        meaning = re.sub(r" The config key is .*? its former name\.", "", key.doc)
        rows.append((name, describe_type(schema, key), describe_default(path, key, printed), meaning))
    yield f"{'#' * (2 + heading(table).count('.'))} {heading(table)}"
    yield f"`[[{table.name}]]`: {table.doc}" if table.is_list else f"`[{table.name}]`: {table.doc}"
    yield markup.table(("key", "type", "default", "meaning"), rows)


def page(root, program):
    schema, printed = Schema(root), printed_defaults(program)
    if unknown := printed.keys() - schema.paths:
        raise SystemExit(f"`serve --check` prints keys that no struct documents: {', '.join(sorted(unknown))}")
    return markup.join([
        "# Configuration",
        markup.notice("the doc comments of the config structs and from `kailash serve --check`"),
        INTRODUCTION,
        "Tables: " + ", ".join(markup.link(f"`{heading(table)}`", heading(table)) for table in schema.tables) + ".",
        *(block for table in schema.tables for block in section(schema, table, printed)),
    ])
