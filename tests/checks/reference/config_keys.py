"""Finds the tables and keys of the host config in the structs that it is parsed into."""

import dataclasses
import re

import rust

FOLDERS = ("kailash-edge/plant/src/history", "host/base/src/config", "nodes/kit/src/policy")
# Stands for the name that the user gives to a table, as in `[schedules.NAME]`.
PLACEHOLDER = "NAME"
# The fields of `Config` that are no tables with fixed keys.
WITHOUT_KEYS = ("overlapping_schedules", "removed_keys", "schedule_policies", "vars")
# `Config` stores these keys of a schedule outside its table.
SCHEDULE_POLICIES = (
    rust.Member("overlap", "OverlapPolicy", "What a time gets while the previous run has not ended. `true` means `allow`.", ""),
    rust.Member("missed", "MissedPolicy", "Whether the latest time at which no host was up gets a run.", ""),
)


@dataclasses.dataclass
class Table:
    name: str
    doc: str
    keys: list
    is_list: bool


class Schema:
    def __init__(self, root):
        text = "\n".join(text for folder in FOLDERS for text in rust.sources(root / folder).values())
        self.items = rust.items(text)
        self.items["ScheduleSection"].members.extend(SCHEDULE_POLICIES)
        sections = [member for member in self.items["Config"].members if member.name not in WITHOUT_KEYS]
        self.tables = [table for section in sections for table in self.walk(section.name, section)]
        self.paths = {f"{table.name}.{key.name}" for table in self.tables for key in table.keys}
        self.new_names = renamed_keys(text)
        if unknown := self.new_names.keys() - self.paths:
            raise SystemExit(f"RENAMED_KEYS names unknown keys: {', '.join(sorted(unknown))}")

    def item(self, member, kind):
        """Returns the struct or enum that `member` holds, if it holds one."""
        item = self.items.get(re.findall(r"\w+", member.type)[-1])
        return item if item and item.kind == kind else None

    def walk(self, name, member):
        """Yields the table of a field, then its nested tables."""
        if not (struct := self.item(member, "struct")):
            raise SystemExit(f"cannot find the struct of the config table `{name}` in {' or '.join(FOLDERS)}")
        if member.type.startswith("BTreeMap<"):
            name = f"{name}.{PLACEHOLDER}"
        if missing := [f"{name}.{field.name}" for field in struct.members if not field.doc]:
            raise SystemExit(f"config keys without a doc comment: {', '.join(missing)}")
        keys = [field for field in struct.members if not self.item(field, "struct")]
        yield Table(name, table_doc(member, struct), keys, member.type.startswith("Vec<"))
        for field in struct.members:
            if self.item(field, "struct"):
                yield from self.walk(f"{name}.{field.name}", field)


def table_doc(field, struct):
    """Merges the docs of a table's field and of its struct, whose first sentences say the same."""
    # A sentence with a Rust path is meant for users of the library.
    of_field, of_struct = (
        [sentence for sentence in re.split(r"(?<=\.) ", doc) if "::" not in sentence] for doc in (field.doc, struct.doc)
    )
    return " ".join(of_struct + of_field[1:] if len(of_struct) > 1 else of_field)


def renamed_keys(text):
    """Returns the new name of each renamed key, by the path of its field."""
    table = re.search(r"const RENAMED_KEYS:[^=]*=\s*&?\[", text)
    if table is None:
        raise SystemExit(f"cannot find RENAMED_KEYS in {FOLDERS[0]}")
    pairs = (re.findall(r'"([\w.]+)"', pair) for pair in rust.arguments(text, table.end() - 1))
    return {former: new.rpartition(".")[2] for former, new in pairs}
