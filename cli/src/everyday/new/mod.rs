//! `kailash new`: creates a folder with a ready-to-run workflow.

mod manifest;
mod template;

use std::{
    fs, io,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result};
use kailash_core::validate::Issue;

use self::{manifest::KailashSource, template::ProjectTemplate};
use crate::terminal::{
    refusal::Refusal,
    term::{TermPainter, out},
};

const EXAMPLES: &str = "\
Examples:
  kailash new demo                        read, filter, aggregate, write
  kailash new demo --template branch      take one of two branches
  kailash new demo --template cycle       repeat until the result converges
  kailash new demo --template node        write a node type in Rust

  kailash run demo/workflow.yaml --dir demo";

/// Create a folder with a first workflow, its data and a README
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Folder to create; it must be empty or not exist
    name: PathBuf,
    /// Template of the workflow
    #[arg(long, default_value = "pipeline")]
    template: ProjectTemplate,
    /// Kailash's sources for the template `node` [default: the folder that this program was built from]
    #[arg(long, value_name = "PATH|GIT_URL")]
    kailash: Option<String>,
    /// Commit or tag of the git repository [default: its default branch]
    #[arg(long, value_name = "REVISION", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    rev: Option<String>,
}

impl Args {
    /// Returns where the project gets Kailash from, or `None` if it is no Cargo project.
    fn source(&self) -> Result<Option<KailashSource>, Issue> {
        let location = self.kailash.as_deref();
        let rev = self.rev.as_deref();
        if self.template == ProjectTemplate::Node {
            let this_crate = Path::new(env!("CARGO_MANIFEST_DIR"));
            let built_from = this_crate.parent().unwrap_or(this_crate);
            return KailashSource::resolve(location, rev, built_from).map(Some);
        }
        if location.or(rev).is_some() {
            let issue = Issue::error("cli.usage", "`--kailash` and `--rev` apply only to a Cargo project");
            return Err(issue.hint("add `--template node`"));
        }
        Ok(None)
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let folder = &args.name;
    ensure_empty(folder)?;
    let source = args.source().map_err(Refusal::from_issue)?;
    let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or("workflow");
    let folder_text = folder.display().to_string();
    let fill =
        |text: &str| text.replace("{{name}}", &workflow_name(name)).replace("{{folder}}", &folder_text);
    let mut files: Vec<_> = source.iter().map(|source| ("Cargo.toml", source.manifest(name))).collect();
    files.extend(args.template.files().into_iter().map(|(file, text)| (file, fill(text))));
    for (file, text) in &files {
        let path = folder.join(file);
        write_new(&path, text).with_context(|| format!("cannot write `{}`", path.display()))?;
    }

    let mut out = out();
    let paint = TermPainter::stdout();
    let names: Vec<_> = files.iter().map(|(file, _)| *file).collect();
    writeln!(out, "created {} with {}", paint.bold(&folder_text), names.join(", "))?;
    if let Some(KailashSource::Folder(sources)) = &source {
        writeln!(out, "it depends on Kailash's sources in {sources}")?;
    }
    let quoted_path = shell_quote(&folder_text);
    let command = match source {
        Some(_) => format!("cd {quoted_path} && cargo run -- run workflow.yaml"),
        None => format!("kailash run {quoted_path}/workflow.yaml --dir {quoted_path}"),
    };
    writeln!(out, "run it:  {}", paint.cyan(command))?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Creates a file and its folder. Never overwrites: another process may have created the file since the check.
pub(crate) fn write_new(path: &Path, text: &str) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::File::create_new(path)?.write_all(text.as_bytes())
}

pub(crate) fn ensure_empty(folder: &Path) -> Result<(), Refusal> {
    let occupied = match folder.read_dir() {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(_) => true,
    };
    if !occupied {
        return Ok(());
    }
    let issue = Issue::error("new.exists", format!("`{}` already exists", folder.display()));
    Err(Refusal::from_issue(issue.hint("nothing was changed: choose another name")))
}

/// Derives a name that needs no escaping in YAML and that a host accepts.
pub(crate) fn workflow_name(folder_name: &str) -> String {
    let safe = |c: char| if c.is_ascii_alphanumeric() || "-_".contains(c) { c } else { '-' };
    let name: String =
        folder_name.chars().skip_while(|c| !c.is_ascii_alphanumeric()).take(100).map(safe).collect();
    if name.is_empty() { "workflow".to_owned() } else { name }
}

/// Quotes a path for a shell if necessary.
pub(crate) fn shell_quote(path: &str) -> String {
    if path.chars().all(|c| c.is_alphanumeric() || "-_./".contains(c)) {
        return path.to_owned();
    }
    format!("'{}'", path.replace('\'', "'\\''"))
}
