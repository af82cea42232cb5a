//! `kailash convert`: lossless conversion of a document to another form.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Component, Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result};
use kailash_core::{
    format::{SourceText, Syntax, to_text},
    import::translate,
    path_text,
    validate::{Issues, Severity},
    workflow::{Dialect, Document},
};
use serde_saphyr::granit_parser::{Event, Parser};

use crate::{
    local::load,
    terminal::{
        file,
        refusal::Refusal,
        term::{TermPainter, err, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash convert export.json --to own --yaml -o flow.yaml
  kailash convert flow.yaml --to short -o flow.yaml
  kailash convert flow.yaml --to export > export.json
  kailash convert order.pipeline.json --yaml      the workflow that a FlowMason pipeline runs as

Forms:
  own      Kailash's native form (see `kailash schema`)
  short    the native form in format 2.0, with `from` in place of connections; YAML stays YAML
  export   the export format of the Kailash SDK for Python
  builder  nodes as {id, type, config}, connections as {from_node, from_output, to_node, to_input}

Fields that a form does not support are stored under `extra`, so converting back restores the document.
Comments are not converted. If the output replaces a document with comments, that is kept as FILE.bak.";

/// Convert a document to another form
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Workflow document in JSON or YAML, or a FlowMason pipeline; `-` reads stdin
    file: PathBuf,
    /// Form to convert to
    #[arg(long, value_name = "FORM", default_value = "own")]
    to: OutputDialect,
    /// Write YAML; implied by an output file that ends in .yaml or .yml
    #[arg(long)]
    yaml: bool,
    /// Output file [default: stdout]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum OutputDialect {
    Own,
    Short,
    Export,
    Builder,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let (source, mut document) = load::written_document(&args.file)?;
    let has_comments = source.syntax == Syntax::Yaml && has_comments(&source.text);
    let replaced = args.output.as_deref().filter(|output| has_comments && holds(output, &source.text));
    let dialect = match args.to {
        OutputDialect::Own | OutputDialect::Short => Dialect::Own,
        OutputDialect::Export => Dialect::Export,
        OutputDialect::Builder => Dialect::Builder,
    };
    let syntax = match &args.output {
        _ if args.yaml => Syntax::Yaml,
        Some(path) => Syntax::of_path(path),
        None if args.to == OutputDialect::Short => source.syntax,
        None => Syntax::Json,
    };
    if args.to == OutputDialect::Short {
        let origin = folder_of(Some(args.file.as_path()).filter(|_| document.short_form))?;
        if !document.short_form {
            document = load::workflow(source, document)?.1.to_short_form(&load::registry());
        }
        let output = args.output.as_deref().filter(|path| !load::is_stream(path));
        keep_paths(&mut document, &origin, &folder_of(Some(output.unwrap_or(&args.file)))?)?;
    } else if dialect == Dialect::Own {
        // Untranslatable parts stay in the document so that nothing is lost. `kailash run` rejects them.
        let mut issues = translate(&mut document, &load::registry());
        issues.iter_mut().for_each(|issue| issue.severity = Severity::Warning);
        if !issues.is_empty() {
            Refusal::in_source(source, Issues(issues)).print()?;
        }
    }
    let text = to_text(&document, dialect, syntax).map_err(Refusal::from)?;
    if has_comments {
        report_comments(replaced)?;
    }
    file::write(args.output.as_deref(), &text)?;
    Ok(ExitCode::SUCCESS)
}

fn has_comments(yaml: &str) -> bool {
    Parser::new_from_str(yaml).map_while(Result::ok).any(|(event, _)| matches!(event, Event::Comment(..)))
}

/// Says that the output lacks the comments, and first copies the document if it is about to be `replaced`.
fn report_comments(replaced: Option<&Path>) -> Result<()> {
    const NOT_CONVERTED: &str = "the comments are not converted";
    let Some(file) = replaced else { return note(NOT_CONVERTED) };

    let backup = back_up(file)
        .with_context(|| format!("cannot keep a copy of `{}` with its comments", file.display()))?;
    note(&format!("{NOT_CONVERTED}; `{}` has the original", backup.display()))
}

/// Returns whether `file` has the `text` of the document, which may have come through a link or a pipe.
fn holds(file: &Path, text: &str) -> bool {
    !load::is_stream(file) && SourceText::open(file).is_ok_and(|present| present.text == text)
}

/// Copies `file` to the first free name of `FILE.bak`, `FILE.2.bak` and so on, and returns that.
fn back_up(file: &Path) -> io::Result<PathBuf> {
    let mut backup = file.with_added_extension("bak");
    let mut number = 1;
    while backup.symlink_metadata().is_ok() {
        number += 1;
        backup = file.with_added_extension(format!("{number}.bak"));
    }

    // The copy gets the permissions of the original, which may hold secrets.
    fs::copy(file, &backup)?;
    File::open(&backup)?.sync_all()?;
    Ok(backup)
}

fn note(message: &str) -> Result<()> {
    Ok(writeln!(err(), "{}: {}", TermPainter::stderr().yellow("note"), sanitize(message))?)
}

/// Returns the real path of the folder of `file`. That of a stream, or of no file, is the current one.
fn folder_of(file: Option<&Path>) -> Result<PathBuf> {
    let mut folder = std::env::current_dir()?;
    folder.extend(file.filter(|file| !load::is_stream(file)).and_then(Path::parent));
    Ok(folder.canonicalize().unwrap_or(folder))
}

/// Makes the relative paths of `document`, which will lie in `target`, still start at `origin`.
fn keep_paths(document: &mut Document, origin: &Path, target: &Path) -> Result<()> {
    if origin == target {
        return Ok(());
    }
    let shared = origin.components().zip(target.components()).take_while(|(a, b)| a == b).count();
    let upwards = target.components().skip(shared).map(|_| Component::ParentDir);
    let mut folder: PathBuf = upwards.chain(origin.components().skip(shared)).collect();
    folder.extend(document.folder_service().map(|own| own.0));
    let folder = path_text::encode(&folder);
    document.folder = Some(folder.as_ref().into());
    note(&format!(
        "`folder: {folder}` keeps what relative paths mean; without it, they start at the document"
    ))
}
