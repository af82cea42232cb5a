"""Finds the metrics in the source. No running host exposes all of them: some need a battery or a large cluster log.

A metric is declared in one of three ways:

- `registry.register("name", help, value)`, where the Rust type of the value gives the type and the labels;
- `encoder.encode_descriptor("name", help, unit, type)`, followed by the code that encodes its labels;
- a row `("name", "Help", ...)` that reaches an `encode_descriptor(name, ...)` through a loop or a closure.
"""

import dataclasses
import re

import rust

REGISTER = re.compile(r"\bregistry(?:\(\))?\s*\.register(?:_with_unit)?\(")
DESCRIPTOR = re.compile(r"\.encode_descriptor\(")
ROW = re.compile(r'(\w*)(\()\s*"([a-z][a-z0-9_]*)",\s*("[A-Z])')


@dataclasses.dataclass
class Metric:
    family: str
    type: str
    labels: list
    help: str
    is_worker: bool

    @property
    def name(self):
        """The name that queries use."""
        return f"{self.family}_total" if self.type == "counter" else self.family


class MetricFile:
    def __init__(self, path, text, crate):
        self.path, self.text, self.crate = path, text, crate
        self.descriptors = [call.end() - 1 for call in DESCRIPTOR.finditer(text)]
        # A worker's registry has no prefix, so its file spells the names in full.
        self.is_worker = '"kailash_worker_' in text

    def fail(self, at, message):
        line = self.text.count("\n", 0, at) + 1
        raise SystemExit(f"{self.path}:{line}: {message}; see {__file__}")

    def metric(self, name, type_, labels, help_text):
        family = name if self.is_worker else f"kailash_{name}"
        return Metric(family, type_.lower(), labels, help_text, self.is_worker)

    def resolve(self, expression, at):
        """Replaces a variable with the expression of its last `let` before `at`."""
        bindings = re.findall(rf"let {re.escape(expression)} =\s*({rust.STRING}|[^;]+);", self.text[:at], re.S)
        return bindings[-1] if bindings else expression

    def string(self, expression, at):
        literal = self.resolve(expression, at)
        if not literal.startswith('"'):
            self.fail(at, f"cannot find the text of `{expression}`")
        return rust.string_value(literal)

    def label_names(self, struct):
        declaration = rust.items(self.text).get(struct) or rust.items(self.crate)[struct]
        return [field.name for field in declaration.members]

    def registered(self):
        for call in REGISTER.finditer(self.text):
            at = call.end() - 1
            name, help_text, *unit, value = rust.arguments(self.text, at)
            name = "_".join([self.string(name, at), *(word.removeprefix("Unit::").lower() for word in unit)])
            source = re.findall(r"\w+", self.resolve(value, at).removesuffix(".clone()"))[-1]
            metric_type = r"(?:Family<(\w+), )?(Counter|Gauge|Histogram)\b(?!::)"
            declared = re.search(rf"\b{source}: {metric_type}", self.text)
            declared = declared or re.search(rf"fn {source}\(&self\) -> {metric_type}", self.crate)
            if not declared:
                self.fail(at, f"cannot find the type of `{value}`")
            labels = self.label_names(declared[1]) if declared[1] else []
            yield self.metric(name, declared[2], labels, self.string(help_text, at))

    def encoding(self, at):
        """Returns the type and the literal labels of the descriptor at `at`."""
        expression = self.resolve(rust.arguments(self.text, at)[-1], at)
        named = re.findall(r"MetricType::(\w+)", expression)
        named = named or re.findall(r"Const(Counter|Gauge)::new", self.text[:at])
        if not named:
            self.fail(at, f"cannot find the type `{expression}`")
        end = re.compile(r"\.encode_descriptor\(|^\}", re.M).search(self.text, at).start()
        labels = re.compile(r"(?:encode_family\(&|let labels =\s*)\[").search(self.text, at, end)
        pairs = rust.arguments(self.text, labels.end() - 1) if labels else []
        return named[-1], [label for pair in pairs for label in re.findall(r'^\("(\w+)"', pair)]

    def described(self):
        for at in self.descriptors:
            name, help_text, unit, _ = rust.arguments(self.text, at)
            if name.startswith('"'):
                units = re.findall(r"Unit::(\w+)", self.resolve(unit, at))
                name = "_".join([rust.string_value(name), *map(str.lower, units)])
                yield self.metric(name, *self.encoding(at), self.string(help_text, at))

    def rows(self):
        shared = [at for at in self.descriptors if not rust.arguments(self.text, at)[0].startswith('"')]
        for row in ROW.finditer(self.text):
            callee, name = row[1], row[3]
            if callee in ("register", "register_with_unit", "encode_descriptor") or not shared:
                continue
            # The descriptor is in the closure that the row calls, or in the next loop, or else in the last one.
            closure = re.search(rf"let (?:mut )?{callee} = \||fn {callee}\b", self.text) if callee else None
            start = (closure or row).start()
            type_, labels = self.encoding(next((at for at in shared if at > start), shared[-1]))
            _, help_text, *rest = rust.arguments(self.text, row.start(2))
            # A machine gauge names its label in its row.
            labels += re.findall(r'Some\("(\w+)"\)', " ".join(rest))
            yield self.metric(name, type_, labels, rust.string_value(help_text))


def find(root):
    """Returns all metrics of hosts and workers, sorted by name."""
    sources = rust.sources(root / "cli") | rust.sources(root / "host")
    crate = "\n".join(sources.values())
    files = [MetricFile(path, text, crate) for path, text in sources.items() if "prometheus_client" in text]
    found = [metric for file in files for metric in (*file.registered(), *file.described(), *file.rows())]
    return sorted(found, key=lambda metric: metric.name)
