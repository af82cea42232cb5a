"""Reads declarations from Rust source that rustfmt has formatted. It is not a full parser."""

import dataclasses
import re

STRING = r'"(?:[^"\\]|\\.)*"'
ITEM = re.compile(r"^((?:(?:///|#\[).*\n)*)(?:pub\S* )?(struct|enum) (\w+) \{\n((?:.*\n)*?)\}", re.M)
MEMBER = re.compile(r"^((?:    (?:///|#\[).*\n)*)    (?:pub(?:\([^)]*\))? )?(?:r#)?(\w+)(?:: (.+))?,$", re.M)


@dataclasses.dataclass
class Member:
    """A field of a struct, or a variant without data."""

    name: str
    type: str
    doc: str
    attributes: str


@dataclasses.dataclass
class Item:
    kind: str
    doc: str
    attributes: str
    members: list


def sources(folder):
    """Returns the text of each source file below `folder` without its test module, by path."""
    paths = (path for path in sorted(folder.rglob("*.rs")) if not {"tests", "tests.rs"} & set(path.relative_to(folder).parts))
    tests = re.compile(r"^#\[cfg\(test\)\]\nmod \w+ \{\n.*?^\}", re.M | re.S)
    return {path: tests.sub("", path.read_text(encoding="utf-8")) for path in paths}


def items(text):
    """Returns the structs with named fields and the enums, by name."""
    found = {}
    for head, kind, name, body in ITEM.findall(text):
        members = [Member(member, type_, *split_head(head)) for head, member, type_ in MEMBER.findall(body)]
        found[name] = Item(kind, *split_head(head), members)
    return found


def split_head(head):
    """Returns the doc comment as one line without rustdoc's links, and the attributes."""
    doc = " ".join(" ".join(re.findall(r"^ *///(.*)", head, re.M)).split())
    doc = re.sub(r"\[(`[^`]+`)\](?:\([^)]*\))?", r"\1", doc)
    return doc, " ".join(re.findall(r"^ *(#\[.*)", head, re.M))


def arguments(text, start):
    """Returns the comma-separated expressions inside the bracket that opens at `start`."""
    found, depth, begin = [], 0, start + 1
    for token in re.compile(STRING + r"|[][(){},]", re.S).finditer(text, start):
        depth += (token[0] in ("(", "[", "{")) - (token[0] in (")", "]", "}"))
        if depth == 0 or (depth == 1 and token[0] == ","):
            found.append(text[begin : token.start()].strip())
            begin = token.end()
        if depth == 0:
            break
    return [argument for argument in found if argument]


def string_value(literal):
    return re.sub(r'\\(["\\])', r"\1", re.sub(r"\\\n\s*", "", literal[1:-1]))
