//! `kailash new`: creates a folder with a ready-to-run workflow.

mod template;

use std::{
    fs, io,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result};
use kailash_core::validate::Issue;

use self::template::ProjectTemplate;
use super::{
    refusal::Refusal,
    term::{TermPainter, out},
};

const EXAMPLES: &str = "\
Examples:
  kailash new demo                        read, filter, aggregate, write
  kailash new demo --template branch      take one of two branches
  kailash new demo --template cycle       repeat until the result converges

  kailash run demo/workflow.yaml --dir demo";

/// Create a folder with a first workflow, its data and a README
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Folder to create; it must be empty or not exist
    name: PathBuf,
    /// Template of the workflow
    #[arg(long, default_value = "pipeline")]
    template: ProjectTemplate,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let folder = &args.name;
    ensure_empty(folder)?;
    fs::create_dir_all(folder).with_context(|| format!("cannot create `{}`", folder.display()))?;
    let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or("workflow");
    for (file, text) in args.template.files() {
        let path = folder.join(file);
        let text =
            text.replace("{{name}}", &yaml_safe(name)).replace("{{folder}}", &folder.display().to_string());
        // Never overwrite: another process may have created the file since the check.
        let written = fs::File::create_new(&path).and_then(|mut file| file.write_all(text.as_bytes()));
        written.with_context(|| format!("cannot write `{}`", path.display()))?;
    }
    let (mut out, paint) = (out(), TermPainter::stdout());
    writeln!(out, "created {} with workflow.yaml, README.md and data", paint.bold(folder.display()))?;
    let quoted_path = shell_quote(&folder.display().to_string());
    writeln!(
        out,
        "run it:  {}",
        paint.cyan(format!("kailash run {quoted_path}/workflow.yaml --dir {quoted_path}"))
    )?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn ensure_empty(folder: &Path) -> Result<(), Refusal> {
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

/// Replaces the characters of `name` that would need escaping in YAML.
fn yaml_safe(name: &str) -> String {
    let safe = |c: char| if c.is_alphanumeric() || "-_".contains(c) { c } else { '-' };
    name.chars().map(safe).collect()
}

/// Quotes a path for a shell if necessary.
fn shell_quote(path: &str) -> String {
    if path.chars().all(|c| c.is_alphanumeric() || "-_./".contains(c)) {
        return path.to_owned();
    }
    format!("'{}'", path.replace('\'', "'\\''"))
}
