//! `kailash nodes`: lists the node types of this build, or describes one.

mod detail;
mod markdown;
mod parameter;

use std::{
    io::{self, Write},
    process::ExitCode,
};

use anyhow::Result;
use kailash_core::{RegisteredType, nearest, validate::Issue};
use kailash_nodes::examples;
use serde_json::{Value as Json, json};

use crate::{
    local::load,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, one_line, out, width},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash nodes                       every type, by category
  kailash nodes --category data
  kailash nodes CSVReader             parameters, outputs, effect, example
  kailash nodes Sort --example > sort.yaml
  kailash nodes --json | jq -r '.[].name'";

/// List the node types, or describe one
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Node type to describe, with or without the suffix Node
    #[arg(conflicts_with = "category")]
    name: Option<String>,
    /// List only the types of this category
    #[arg(long)]
    category: Option<String>,
    /// Print JSON: a list of types with their schemas, or a single type with NAME
    #[arg(long)]
    json: bool,
    /// Print the catalog as a Markdown page
    #[arg(long, conflicts_with_all = ["json", "name"])]
    markdown: bool,
    /// Print only the example document of the type NAME
    #[arg(long, requires = "name", conflicts_with_all = ["json", "markdown", "category"])]
    example: bool,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let registry = load::registry();
    let mut out = out();
    if let Some(name) = &args.name {
        let registered = registry.get(name).map_err(Refusal::from)?;
        if args.example {
            let name = registered.spec().name;
            write!(out, "{}", examples::find(name).ok_or_else(|| no_example(name))?)?;
        } else if args.json {
            writeln!(out, "{:#}", describe(registered))?;
        } else {
            detail::print(&mut out, registered, TermPainter::stdout(), width())?;
        }
        out.flush()?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut types = registry.types();
    if let Some(category) = &args.category {
        let categories: Vec<&str> = types.iter().map(|registered| registered.spec().category).collect();
        if !categories.contains(&category.as_str()) {
            return Err(unknown_category(category, categories).into());
        }
        types.retain(|registered| registered.spec().category == category);
    }
    let types: Vec<&RegisteredType> = types.into_iter().map(AsRef::as_ref).collect();
    if args.json {
        let all: Vec<Json> = types.iter().map(|registered| describe(registered)).collect();
        writeln!(out, "{:#}", Json::from(all))?;
    } else if args.markdown {
        markdown::print(&mut out, &types)?;
    } else {
        write_table(&mut out, &types)?;
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn unknown_category(category: &str, mut categories: Vec<&str>) -> Refusal {
    categories.dedup();
    let issue = Issue::error("node.category.unknown", format!("unknown category `{category}`"));
    Refusal::from_issue(match nearest(category, categories.iter().copied()) {
        Some(similar) => issue.hint(format!("did you mean `{similar}`?")),
        None => issue.hint(format!("available categories: {}", categories.join(", "))),
    })
}

fn no_example(name: &str) -> Refusal {
    let issue = Issue::error("node.example.missing", format!("node type `{name}` has no example"));
    Refusal::from_issue(
        issue.hint(format!("only built-in types have one; `kailash nodes {name}` lists its parameters")),
    )
}

/// Returns the machine-readable description of a node type.
fn describe(registered: &RegisteredType) -> Json {
    let spec = registered.spec();
    let inputs = spec.ports.inputs.iter().map(|input| {
        json!({
            "name": input.name.as_str(), "kind": input.kind.as_str(), "required": input.required,
            "default": input.default.as_ref().and_then(|value| serde_json::to_value(value).ok()),
            "doc": input.doc.as_str(), "streams": input.streams,
        })
    });
    let outputs = spec.ports.outputs.iter().map(|output| {
        json!({
            "name": output.name.as_str(), "kind": output.kind.as_str(),
            "doc": output.doc.as_str(), "streams": output.streams,
        })
    });
    json!({
        "name": spec.name,
        "category": spec.category,
        "summary": spec.summary,
        "effect": spec.effect,
        "aliases": spec.aliases,
        "version": spec.version,
        "requires": spec.requires.iter().map(|requirement| requirement.name).collect::<Vec<_>>(),
        "inputs": inputs.collect::<Vec<_>>(),
        "outputs": outputs.collect::<Vec<_>>(),
        "open_inputs": spec.ports.open_inputs,
        "schema": registered.schema(),
        "example": examples::find(spec.name),
    })
}

fn write_table(out: &mut impl Write, types: &[&RegisteredType]) -> io::Result<()> {
    let paint = TermPainter::stdout();
    let width = width();
    let name_width = types.iter().map(|registered| registered.spec().name.len()).max().unwrap_or(0);
    let mut category = "";
    for registered in types {
        let spec = registered.spec();
        if spec.category != category {
            writeln!(out, "{}{}", if category.is_empty() { "" } else { "\n" }, paint.bold(spec.category))?;
            category = spec.category;
        }
        let summary = one_line(spec.summary, width.saturating_sub(name_width + 4).max(20));
        writeln!(out, "  {}  {summary}", paint.cyan(format!("{:name_width$}", spec.name)))?;
    }
    Ok(())
}
