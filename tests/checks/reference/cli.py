"""Builds guides/cli.md from the help of every command."""

import dataclasses
import re

import markup

ALIASES = re.compile(r"\s*\[alias(?:es)?: ([^]]+)\]")


@dataclasses.dataclass
class Command:
    words: tuple
    summary: str
    aliases: list
    help: str

    @property
    def name(self):
        return " ".join(("kailash", *self.words))


def subcommands(help_text):
    """Yields the name, the summary and the aliases of each entry under `Commands:` or a heading such as `Host commands:`."""
    for block in re.findall(r"^(?:[A-Z][a-z ]* c|C)ommands:\n((?:  .*\n)+)", help_text, re.M):
        for name, text in re.findall(r"^  (\S+)(.*(?:\n   .*)*)", block, re.M):
            text = " ".join(text.split())
            aliases = [alias for names in ALIASES.findall(text) for alias in names.split(", ")]
            if name != "help":
                yield name, ALIASES.sub("", text), aliases


def walk(program, words=(), summary="", aliases=()):
    """Yields a command and all commands below it, in the order of the help."""
    help_text = program.output(*words, "--help")
    yield Command(words, summary, [" ".join(("kailash", *words[:-1], alias)) for alias in aliases], help_text)
    for name, *entry in subcommands(help_text):
        yield from walk(program, (*words, name), *entry)


def section(command):
    yield f"{'#' * max(2, len(command.words) + 1)} {command.name}"
    if command.aliases:
        yield f"Also available as {markup.code_list(command.aliases)}."
    text = "\n".join(line.rstrip() for line in command.help.strip().splitlines())
    # tests/integration/guides runs `sh` blocks and compares `text` blocks; it skips this kind.
    yield f"```console\n{text}\n```"


def page(program):
    top, *commands = walk(program)
    if not commands:
        raise SystemExit("cannot find the list `Commands:` in `kailash --help`")
    contents = [
        (markup.link(f"`{' '.join(command.words)}`", command.name), command.summary, markup.code_list(command.aliases))
        for command in commands
    ]
    return markup.join([
        "# Command line",
        markup.notice("the `--help` of each command"),
        f"This page describes a build with the feature `full`. {markup.link('`kailash`', top.name)} lists the global options.",
        markup.table(("command", "purpose", "aliases"), contents),
        *(block for command in (top, *commands) for block in section(command)),
    ])
