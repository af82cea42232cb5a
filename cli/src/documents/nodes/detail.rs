//! Prints the human-readable description of one node type.

use std::io::{self, Write};

use kailash_core::{RegisteredType, node::Effect};
use kailash_nodes::examples;

use super::parameter::parameters;
use crate::terminal::term::{TermPainter, columns};

/// Prints `registered` in lines of at most `width` characters. The example is not wrapped, so that it stays valid.
pub(super) fn print(
    out: &mut impl Write,
    registered: &RegisteredType,
    paint: TermPainter,
    width: usize,
) -> io::Result<()> {
    let spec = registered.spec();
    writeln!(out, "{}  {}", paint.bold(spec.name), paint.dim(format!("({})", spec.category)))?;
    write_wrapped(out, spec.summary, 2, width)?;
    let parameters = parameters(registered);
    if !parameters.is_empty() || spec.ports.open_inputs {
        writeln!(out, "\n{}", paint.bold("parameters"))?;
    }
    for parameter in &parameters {
        let attributes = format!(
            "{}, {}, {}{}",
            parameter.kind,
            parameter.binding(),
            parameter.requirement(),
            parameter.role_suffix()
        );
        writeln!(out, "  {}  {}", paint.cyan(&parameter.name), paint.dim(attributes))?;
        write_wrapped(out, &parameter.doc, 6, width)?;
    }
    if spec.ports.open_inputs {
        writeln!(out, "  {}", paint.cyan("..."))?;
        write_wrapped(out, "any other name may be connected or given as a run parameter", 6, width)?;
    }
    if !spec.ports.outputs.is_empty() {
        writeln!(out, "\n{}", paint.bold("outputs"))?;
    }
    for output in spec.ports.outputs.iter() {
        let streams = if output.streams { ", streams" } else { "" };
        let attributes = format!("{}{streams}", output.kind);
        writeln!(out, "  {}  {}", paint.cyan(&output.name), paint.dim(attributes))?;
        write_wrapped(out, &output.doc, 6, width)?;
    }
    let effect = match spec.effect {
        Effect::Pure => "pure: depends only on its inputs and has no side effects",
        Effect::Idempotent => "idempotent: running it again has the same effect as running it once",
        Effect::Effectful => "effectful: running it again repeats its side effects",
    };
    writeln!(out, "\n{}      {effect}", paint.bold("effect"))?;
    if !spec.requires.is_empty() {
        let names: Vec<&str> = spec.requires.iter().map(|requirement| requirement.name).collect();
        writeln!(out, "{}    {}", paint.bold("requires"), names.join(", "))?;
    }
    if !spec.aliases.is_empty() {
        writeln!(out, "{}     {}", paint.bold("aliases"), spec.aliases.join(", "))?;
    }
    if let Some(example) = examples::find(spec.name) {
        writeln!(out, "\n{}", paint.bold("example"))?;
        for line in example.lines() {
            writeln!(out, "{}{line}", if line.is_empty() { "" } else { "  " })?;
        }
    }
    Ok(())
}

/// Writes `text` in lines of at most `width` characters, indented by `margin`.
fn write_wrapped(out: &mut impl Write, text: &str, margin: usize, width: usize) -> io::Result<()> {
    let available = width.saturating_sub(margin).max(20);
    let mut line = String::new();
    for word in text.split_whitespace() {
        if !line.is_empty() && columns(&line) + 1 + columns(word) > available {
            writeln!(out, "{:margin$}{line}", "")?;
            line.clear();
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    if line.is_empty() { Ok(()) } else { writeln!(out, "{:margin$}{line}", "") }
}

#[cfg(test)]
mod tests {
    #[test]
    fn wrapping_does_not_split_words() {
        let mut out = Vec::new();
        super::write_wrapped(&mut out, "one two three four five six", 2, 22).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "  one two three four\n  five six\n");
    }
}
