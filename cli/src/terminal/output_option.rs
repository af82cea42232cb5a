//! `--output NAME`: prints single values of a run, for scripts.

use std::{
    cell::Cell,
    io::{IsTerminal, Write},
};

use anyhow::{Result, anyhow};
use kailash_core::json::{Lenient, arrays_as_lists};
use kailash_core::{Map, Path, Value, Workflow, nearest, validate::Issue};

use crate::terminal::{
    refusal::Refusal,
    term::{out, sanitize},
};

/// The option that selects what a run prints.
#[derive(Debug, clap::Args)]
pub(crate) struct OutputOption {
    /// Print only this declared output or `NODE.OUTPUT`, or a dot path in it: text as it is, all else as JSON; repeatable
    #[arg(long = "output", value_name = "NAME")]
    names: Vec<String>,
    /// Print the numeric arrays of --output as nested lists instead of base64
    #[arg(long, requires = "names")]
    arrays_as_lists: bool,
}

impl OutputOption {
    pub(crate) fn is_set(&self) -> bool {
        !self.names.is_empty()
    }

    /// Refuses a name that no run of `workflow` can have, before the run has any effect.
    pub(crate) fn check(&self, workflow: &Workflow) -> Result<(), Refusal> {
        let declared = workflow.document().outputs.iter().flatten().map(|output| output.name.to_string());
        let of_nodes = workflow.nodes().iter().flat_map(|node| {
            node.config.ports.outputs.iter().map(move |output| format!("{}.{}", node.id, output.name))
        });
        let known: Vec<String> = declared.chain(of_nodes).collect();
        let is_known = |name: &str| {
            workflow.position(name).is_some()
                || known.iter().any(|output| path_within(name, output).is_some())
        };
        let Some(name) = self.names.iter().find(|name| !is_known(name)) else { return Ok(()) };
        let hint = match nearest(name, known.iter().map(String::as_str)) {
            Some(similar) => format!("did you mean `{similar}`?"),
            None => "name a declared output, or an output of a node as NODE.OUTPUT".to_owned(),
        };
        Err(Refusal::from_issue(
            Issue::error("cli.output", format!("the workflow has no output `{name}`")).hint(hint),
        ))
    }

    /// Prints each selected value on a line. The first of `sources` that has a name counts.
    pub(crate) fn print(&self, sources: &[Map]) -> Result<()> {
        let values = self.names.iter().map(|name| {
            let found = sources.iter().find_map(|source| select(source, name));
            found.ok_or_else(|| {
                anyhow!("the run has no value `{}`; --json prints what it has", sanitize(name))
            })
        });
        let mut out = out();
        for mut value in values.collect::<Result<Vec<Value>>>()? {
            if self.arrays_as_lists {
                value = arrays_as_lists(&value);
            }
            match value.as_str() {
                // A value must not control the terminal, but a file or a pipe gets it unchanged.
                Some(text) if std::io::stdout().is_terminal() => writeln!(out, "{}", sanitize(text))?,
                Some(text) => writeln!(out, "{text}")?,
                None => writeln!(out, "{}", serde_json::to_string(&Lenient(&value, &Cell::new(0)))?)?,
            }
        }
        Ok(out.flush()?)
    }
}

/// Returns the path that follows `key` in `name`. A key may itself contain dots.
fn path_within(name: &str, key: &str) -> Option<Path> {
    match name.strip_prefix(key)? {
        "" => Some(Path::new([])),
        rest => rest.strip_prefix('.').map(Path::parse),
    }
}

fn select(source: &Map, name: &str) -> Option<Value> {
    source.iter().find_map(|(key, value)| path_within(name, key)?.resolve(value).ok())
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn name_selects_a_key_and_then_a_path() {
        let source = value!({"a": {"rows": [7, 8]}, "a.b": {"n": 1}, "ab": 2}).into_map().unwrap();
        let found = ["a.rows.1", "a.b.n", "ab", "a.none", "abc"].map(|name| select(&source, name));
        assert_eq!(found, [Some(value!(8)), Some(value!(1)), Some(value!(2)), None, None]);
    }
}
