"""Builds guides/error-codes.md from the source and error_codes.tsv.

The source determines which codes exist. The table gives each code its kinds, retry advice, meaning and remedy.
"""

import collections
import itertools
import re
from fnmatch import fnmatchcase

TABLE = "tests/checks/reference/error_codes.tsv"
ERROR_TYPE = "kailash-core/src/error.rs"

Row = collections.namedtuple("Row", "code kinds retries meaning action")
Kind = collections.namedtuple("Kind", "status retry meaning")

# Labels of warnings and findings. They take the place of a kind and have no retry advice.
LABELS = ("warning", "open")
RETRIES = ("never", "now", "after")

# Codes that the source assembles at run time, by the literal that is their variable part.
ASSEMBLED = {
    "kailash-core/src/expr/budget.rs": {
        part: (f"expression.{part}", f"template.{part}") for part in ("steps", "memory", "text")
    },
}

# Test support that users call, and whose codes are therefore public.
PUBLIC_TEST_SUPPORT = ("kailash-core/src/testing/node.rs", "testing/src/")

# Every dotted string literal counts as a code unless it matches one of these patterns.
# A literal that is passed to a constructor of errors, issues or findings always counts.
NOT_CODES = {
    "hosts": "hooks.slack.com",
    "domains of ONNX": "ai.onnx.ml",
    "series": "oven1.setpoint",
    "labels": "kailash.mounts kailash.set",
    "files": """*.css *.jpg *.js *.svg *.xml addresses.json audit.jsonl catalog.json clock.json credentials.json cursor.json
        app.py no_webhook.rs function.toml function.wasm function.wat hub.db unfinished.tmp formats.json index.html keys.json
        kailash.toml models.sqlite tokenizer.json sensors.csv source.yaml today.jsonl workflow.test.yaml workflow.yaml cpu.cfs_* memory.current memory.max memory.stat
        compose.*yaml downloads.json host.toml kubernetes.yaml own.der own.key panel.html requirements.txt upgrades.json version.json""",
    "settings": """*.tls.* audit.max_bytes columns.clear columns.f* columns.limit columns.rule columns.when
        devices.ke*_days devices.max_* flows.max_memory_bytes host.data host.drain_s host.folder http.*_timeout_s identity.second_cluster_token
        http.listen http.max_body_bytes http.max_connections http.max_requests http.max_streams_per_client http.rate_per_s
        journal.cluster_bytes journal.keep_runs nodes.machine_writes nodes.python runs.max_* runs.slow_start_s runs.timeout_s
        devices.database distributed.redis edge.cloud_url workflows.folder cluster.founders cluster.join cluster.stop_wait_s
        poll.every poll.id poll.next http.public_url http.execute_o*
        history.max_* history.s*_days host.linger_s identity.capa* identity.gpu_type identity.id identity.labels identity.region identity.tls identity.zones""",
    "renamed settings": """flows.node_command flows.part http.allowed_hosts http.names journal.place journal.storage
        monitor.deep monitor.detailed monitor.every_s monitor.interval_s""",
    "paths in documents": """file.file_path messages.topic
        signature.secret auth.api_key.* auth.basic.* auth.bearer auth.digest.* auth.oauth2.* config.item config.output
        config.steps config.workflow config.workflow_file item.topic meta.next nodes.*.config.* pagination.allowed_origins
        grants.* tcp.idle_timeout_s tcp.listen settings.url response.status_code services.url spec.environment targets.*
        command.[01] table.config.* metadata.truncated page_info.truncated response.finish_reason""",
    "events": """cycle.turned disk.full disk.has_room entry.deleted entry.put event.ordered leader.changed lease.freed
        lease.granted member.stopped members.changed node.failed node.finished node.progress node.retrying
        node.skipped node.started node.suspended node.woken peer.back peer.lost proposal.accepted quorum.lost
        quorum.regained run.finished run.resumed run.started run.suspended""",
    "peer requests": "run.cancel run.signal state.all state.append state.delete state.get state.increment state.put",
    "host names": "api.openai.com",
    "telemetry": "error.kind error.type otel.* system.cpu* system.disk system.memory system.network",
}

# A comment, raw string, string or character literal of Rust.
TOKEN = re.compile(r"""//[^\n]*|/\*.*?\*/|\bb?r(\#*)".*?"\1|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)'""", re.S)
DOTTED = re.compile(r"[a-z][a-z0-9_]*(?:\.[a-z0-9_]+)+")
TEST_MODULE = re.compile(r"#\[cfg\((?:all\(|any\()?test\b.*\]\s*(?:#\[.*\]\s*)*(?:pub\S* )?mod (\w+)\s*([;{])")
CONSTANT = re.compile(r'const (\w+): &(?:\'static )?str = "([^"]*)"')
# The end of a call whose first argument is a location, a client setting, a file name or an attribute.
NAME_ARGUMENT = re.compile(r"(?:\.at|\.set|\.join|KeyValue::new|include_str!)\(\s*$")
# A kind or a constructor, followed by a code as a literal or a constant.
STATED = re.compile(
    r"""(?: \bErrorKind::(?P<kind>\w+),
          | (?<!\.\.)  # In `Issue { kind, ..Issue::error(code) }`, the constructor does not decide the kind.
            \b(?:Error|Refusal|Issue|Finding|Problem)::
            (?P<constructor>invalid|missing|node|conflict|error|warning|open|busy)\(
        ) \s* (?: "(?P<literal>[a-z][a-z0-9_.]*)" | (?P<constant>[A-Z][A-Z_]+)\b )""",
    re.X,
)
CONSTRUCTOR_KINDS = {"error": "invalid", "busy": "limit"}

INTRODUCTION = """\
# Error codes

Every error, validation issue and security finding has a code. Codes are stable: compare them in programs, and show
messages and hints to people. Your own nodes can add codes of their own.

`tests/checks/reference/generate` writes this page from the source and `tests/checks/reference/error_codes.tsv`; do not edit it.

## Kinds

The kind is the class of an error. It sets the default HTTP status and the default retry advice.
A route can respond with a more specific status, such as 401, 405 or 413.

| Kind | HTTP status | Default retry | Meaning |
|---|---|---|---|
{kinds}

Two labels in the Kind column do not denote errors:

- `warning`: a validation issue that does not stop the workflow, or a finding that needs action.
- `open`: a finding about an exposure that may be intentional.

`kailash serve --check` prints the findings about the config. Only a running host reports those marked "Host finding".

## Retry advice

| Retry | Meaning |
|---|---|
| `never` | A retry fails in the same way until the cause is fixed. |
| `now` | An immediate retry may succeed. |
| `after` | A retry may succeed after a delay. If the error states no delay, the retry policy chooses one. |

Where a row lists several kinds or retry values, the cause determines which one the error has.
Event types such as `run.finished`, `run.resumed`, `peer.lost` and `disk.full` look like codes but are not errors.

## Codes

{index}
"""


def page(root):
    """Returns the text of guides/error-codes.md. Raises SystemExit if the table and the source disagree."""
    kinds = read_kinds(root)
    rows = read_rows(root, kinds)
    problems = list(compare(rows, *scan(root)))
    if problems:
        raise SystemExit("\n  ".join([f"{TABLE} does not match the source:", *problems]))
    return render(kinds, rows)


def read_kinds(root):
    """Returns the status, default retry advice and documentation of each error kind, by name."""
    text = read(root / ERROR_TYPE)

    def block(header):
        if header not in text:
            raise SystemExit(f"{ERROR_TYPE} has no `{header}`; update read_kinds in error_codes.py")
        start = text.index("{", text.index(header)) + 1
        return text[start : block_end(text, start)]

    def arms(function, value):
        found = re.findall(rf"^\s*(\S.*?) => {value}", block(f"fn {function}"), re.M)
        return {variant: result for pattern, result in found for variant in re.findall(r"\w+", pattern)}

    statuses, retries = arms("http_status", r"(\d+)"), arms("default_retry", r"Retry::(\w+)")
    return {
        variant.lower(): Kind(
            statuses[variant], (retries.get(variant) or retries["_"]).lower(), " ".join(doc.replace("///", "").split())
        )
        for doc, variant in re.findall(r"((?:\s*///.*\n)+)\s*(\w+),", block("pub enum ErrorKind"))
    }


def read_rows(root, kinds):
    """Returns the rows of the table by code."""
    rows = {}
    for number, line in enumerate(read(root / TABLE).splitlines(), 1):
        if line.startswith("#"):
            continue
        fields = line.split("\t")
        if len(fields) != len(Row._fields) or not all(fields):
            raise SystemExit(f"{TABLE}:{number}: expected five tab-separated fields: code, kind, retry, meaning, action")
        code, kind, retry, meaning, action = fields
        row = Row(code, kind.split(", "), [] if retry == "-" else retry.split(", "), meaning, action)
        if code in rows:
            raise SystemExit(f"{TABLE}:{number}: `{code}` has two rows; merge them")
        if not set(row.kinds) <= {*kinds, *LABELS}:
            raise SystemExit(f"{TABLE}:{number}: the kind `{kind}` is not among {', '.join([*kinds, *LABELS])}")
        is_error = not kinds.keys().isdisjoint(row.kinds)
        if not set(row.retries) <= set(RETRIES) or bool(row.retries) != is_error:
            raise SystemExit(f"{TABLE}:{number}: retry must be never, now or after for an error, and `-` otherwise")
        rows[code] = row
    return rows


def scan(root):
    """Returns the location of each code, and of each (code, kind) pair that the source states directly."""
    patterns = " ".join(NOT_CODES.values()).split()
    codes, stated = {}, {}
    for path, text in source_files(root):

        def location(match):
            line = text.count("\n", 0, match.start()) + 1
            return f"{path}:{line}"

        constants = dict(CONSTANT.findall(text))
        for match in STATED.finditer(text):
            code = match["literal"] or constants.get(match["constant"])
            if code:
                kind = (match["kind"] or match["constructor"]).lower()
                codes.setdefault(code, location(match))
                stated.setdefault((code, CONSTRUCTOR_KINDS.get(kind, kind)), location(match))
        for token in TOKEN.finditer(text):
            literal = token[0][1:-1]
            for code in ASSEMBLED.get(path, {}).get(literal, ()):
                codes.setdefault(code, location(token))
            if (
                DOTTED.fullmatch(literal)
                and not NAME_ARGUMENT.search(text, max(0, token.start() - 80), token.start())
                and not any(fnmatchcase(literal, pattern) for pattern in patterns)
            ):
                codes.setdefault(literal, location(token))
    return codes, stated


def compare(rows, codes, stated):
    """Yields a message for each difference between the table and the source."""
    for code in sorted(codes.keys() - rows.keys()):
        yield f"{codes[code]}: `{code}` has no row; add one, or add it to NOT_CODES in error_codes.py if it is no code"
    for code in sorted(rows.keys() - codes.keys()):
        yield f"`{code}` is not in the source; restore the code if it was released, or remove its row"
    for (code, kind), location in sorted(stated.items()):
        if code in rows and kind not in rows[code].kinds:
            yield f"{location}: `{code}` has the kind `{kind}`; add it to the row"


def render(kinds, rows):
    """Returns the page, with one table for each prefix."""

    def prefix(row):
        return row.code.partition(".")[0]

    def table_row(*cells):
        return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"

    ordered = sorted(rows.values(), key=lambda row: (prefix(row), row.code))
    groups = {name: list(group) for name, group in itertools.groupby(ordered, prefix)}
    introduction = INTRODUCTION.format(
        kinds="\n".join(table_row(f"`{name}`", *kind) for name, kind in kinds.items()),
        index=",\n".join(f"[{name}](#{name})" for name in groups),
    )
    lines = introduction.splitlines()
    for name, group in groups.items():
        lines += ["", f"### {name}", "", "| Code | Kind | Retry | Meaning | What to do |", "|---|---|---|---|---|"]
        for row in group:
            retries = ", ".join(row.retries) or "-"
            lines.append(table_row(f"`{row.code}`", ", ".join(row.kinds), retries, row.meaning, row.action))
    return "\n".join(lines) + "\n"


def source_files(root):
    """Yields the path and text of each Rust file of the crates, without comments and test modules."""
    members = re.search(r"^members = \[(.*?)\]", read(root / "Cargo.toml"), re.M | re.S)[1]
    crates = [".", *(crate for crate in re.findall(r'"(.+?)"', members) if not crate.startswith("examples/"))]
    paths = sorted(path for crate in crates for path in (root / crate / "src").rglob("*.rs"))
    test_modules, texts = set(), {}
    for path in paths:
        text = TOKEN.sub(blank_comment, read(path))
        folder = path.parent if path.stem in ("lib", "main", "mod") else path.with_suffix("")
        for module in reversed(list(TEST_MODULE.finditer(text))):
            if module[2] == ";":
                test_modules.add(folder / module[1])
            else:
                end = block_end(text, module.end())
                text = text[: module.start()] + "\n" * text.count("\n", module.start(), end) + text[end:]
        texts[path] = text
    for path, text in texts.items():
        relative = path.relative_to(root)
        is_test = {"tests", "testing"} & set(relative.with_suffix("").parts)
        is_test = is_test or not test_modules.isdisjoint([path.with_suffix(""), *path.parents])
        if not is_test or relative.as_posix().startswith(PUBLIC_TEST_SUPPORT):
            yield relative.as_posix(), text


def blank_comment(token):
    """Replaces a comment with its line breaks, and keeps any other token."""
    return "\n" * token[0].count("\n") if token[0].startswith("/") else token[0]


def block_end(text, start):
    """Returns the offset after the brace that closes the block whose content begins at `start`."""
    depth = 1
    for token in re.compile(TOKEN.pattern + "|[{}]", re.S).finditer(text, start):
        depth += {"{": 1, "}": -1}.get(token[0], 0)
        if depth == 0:
            return token.end()
    return len(text)


def read(path):
    """Returns the text of a UTF-8 file."""
    return path.read_text(encoding="utf-8")
