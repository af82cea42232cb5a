//! `kailash graph`: renders a workflow as a diagram or as text.

mod text;

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use kailash_core::validate::Issue;
use kailash_graph::{MAX_DRAWN, Picture};

use crate::{
    local::load,
    terminal::{file, refusal::Refusal, warning::warn},
};

const EXAMPLES: &str = "\
Examples:
  kailash graph flow.yaml -o flow.svg
  kailash graph flow.yaml                           Mermaid, for a Markdown page
  kailash graph flow.yaml --format dot | dot -Tpng -o flow.png
  kailash graph flow.yaml --format text

Thick lines are streams, dashed lines are the back edges of cycles. Ports are labelled if a node has several.";

/// Draw a workflow
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Workflow document, JSON or YAML; `-` reads stdin
    file: PathBuf,
    /// Output format [default: from the extension of the output file, or else Mermaid]
    #[arg(long, value_name = "FORMAT")]
    format: Option<GraphFormat>,
    /// Output file [default: stdout]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum GraphFormat {
    /// Mermaid flowchart, which GitHub renders in Markdown
    Mermaid,
    /// Graphviz
    Dot,
    /// SVG image
    Svg,
    /// Plain text
    Text,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let (_, document) = load::document(&args.file)?;
    let (picture, dangling) = Picture::of(&document, &load::registry());
    if dangling > 0 {
        let subject = if dangling == 1 { "connection leads" } else { "connections lead" };
        warn(&format!("{dangling} {subject} to no node and cannot be drawn: see `kailash validate`"))?;
    }
    let extension =
        args.output.as_ref().and_then(|path| path.extension()).and_then(|extension| extension.to_str());
    let format = args.format.unwrap_or(match extension {
        Some("svg") => GraphFormat::Svg,
        Some("dot" | "gv") => GraphFormat::Dot,
        Some("txt") => GraphFormat::Text,
        _ => GraphFormat::Mermaid,
    });
    let rendered = match format {
        GraphFormat::Mermaid => picture.mermaid(),
        GraphFormat::Dot => picture.dot(),
        GraphFormat::Text => text::draw(&picture),
        GraphFormat::Svg if picture.nodes.len() > MAX_DRAWN => {
            let message = format!("an image of {} nodes would be unreadable", picture.nodes.len());
            let hint =
                format!("SVG supports up to {MAX_DRAWN} nodes; --format dot and --format text have no limit");
            return Err(Refusal::from_issue(Issue::error("graph.limit", message).hint(hint)).into());
        }
        GraphFormat::Svg => picture.svg(),
    };
    file::write(args.output.as_deref(), &rendered)?;
    Ok(ExitCode::SUCCESS)
}
