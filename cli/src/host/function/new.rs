//! `kailash fn new`: creates the project of a function that converts degrees Celsius to Fahrenheit.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::{Context, Result};

use super::manifest::{self, SourceLanguage};
use crate::{
    everyday::new::{ensure_empty, shell_quote, workflow_name, write_new},
    terminal::term::{TermPainter, out, sanitize},
};

const EXAMPLES: &str = "\
Examples:
  kailash fn new convert                      needs cargo with the target wasm32-unknown-unknown
  kailash fn new convert --language python    needs componentize-py
  kailash fn new convert --language wat       needs no toolchain

  kailash fn build convert";

/// Create the project of a function
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Folder to create, whose name the function gets; it must be empty or not exist
    name: PathBuf,
    /// Language of the function
    #[arg(long, default_value = "rust")]
    language: SourceLanguage,
}

/// The part of a project that depends on its language.
struct FunctionTemplate {
    language: &'static str,
    module: &'static str,
    memory_mb: u32,
    /// Paths in the project, with their contents.
    files: &'static [(&'static str, &'static str)],
}

const RUST: FunctionTemplate = FunctionTemplate {
    language: "rust",
    module: "function.wasm",
    memory_mb: 16,
    files: &[
        ("Cargo.toml", include_str!("templates/rust/Cargo.toml.in")),
        ("src/lib.rs", include_str!("templates/rust/lib.rs.in")),
        ("src/kailash.rs", include_str!("templates/rust/kailash.rs.in")),
        (".gitignore", "/function.wasm\n/target\n"),
    ],
};

const PYTHON: FunctionTemplate = FunctionTemplate {
    language: "python",
    module: "function.wasm",
    memory_mb: 128,
    files: &[
        ("app.py", include_str!("templates/python/app.py")),
        ("wit/function.wit", include_str!("../../../../kailash-runtime/functions/wit/function.wit")),
        (".gitignore", "/function.wasm\n__pycache__\n"),
    ],
};

const WAT: FunctionTemplate = FunctionTemplate {
    language: "wat",
    module: "function.wat",
    memory_mb: 1,
    files: &[("function.wat", include_str!("templates/wat/function.wat"))],
};

/// The files of every project, with placeholders.
const COMMON_FILES: [(&str, &str); 2] = [
    (manifest::FILE_NAME, include_str!("templates/function.toml")),
    ("workflow.yaml", include_str!("templates/workflow.yaml")),
];

/// Runs the command.
pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let folder = &args.name;
    ensure_empty(folder)?;
    let template = match args.language {
        SourceLanguage::Rust => RUST,
        SourceLanguage::Python => PYTHON,
        SourceLanguage::Wat | SourceLanguage::Wasm => WAT,
    };
    let absolute = std::path::absolute(folder)?;
    let name = workflow_name(absolute.file_name().and_then(|name| name.to_str()).unwrap_or("function"));
    let fill = |text: &str| {
        text.replace("{{name}}", &name)
            .replace("{{language}}", template.language)
            .replace("{{module}}", template.module)
            .replace("{{memory_mb}}", &template.memory_mb.to_string())
    };
    let mut names = Vec::new();
    for (file, text) in COMMON_FILES.iter().chain(template.files) {
        let path = folder.join(file);
        write_new(&path, &fill(text)).with_context(|| format!("cannot write `{}`", path.display()))?;
        names.push(*file);
    }

    let mut out = out();
    let paint = TermPainter::stdout();
    let folder_text = sanitize(&folder.to_string_lossy()).into_owned();
    let quoted = shell_quote(&folder_text);
    writeln!(out, "created {} with {}", paint.bold(&folder_text), names.join(", "))?;
    writeln!(out, "build it:   {}", paint.cyan(format!("kailash fn build {quoted}")))?;
    writeln!(
        out,
        "run it:     {}",
        paint.cyan(format!("kailash run {quoted}/workflow.yaml --dir {quoted}"))
    )?;
    writeln!(out, "deploy it:  {}", paint.cyan(format!("kailash fn deploy {quoted}")))?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}
