//! `kailash fn build`: compiles a function project with the toolchain of its language, and checks the module.

use std::{
    env, fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
};

use anyhow::Result;
use kailash_core::{Error, artifact::ArtifactHash};
use serde::Deserialize;

use super::{
    code::{is_python, read_source},
    manifest::{Manifest, SourceLanguage, project_folder},
};
use crate::terminal::{
    refusal::Refusal,
    term::{format_bytes, out, sanitize},
};

const EXAMPLES: &str = "\
Examples:
  kailash fn build convert
  kailash fn build --target wasm32-wasip1     Rust that uses its environment, files or the clock

Rust needs `rustup target add wasm32-unknown-unknown`, or Debian's rustc, cargo, lld and libstd-rust-dev-wasm32.
The variables CARGO and RUSTC select other programs than those on PATH. Python needs `pip install componentize-py`.
A build runs the project's code outside the sandbox, so build only projects that you trust.";

/// Build the module of a function project
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Folder that contains `function.toml`
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Target of a Rust project
    #[arg(long, value_name = "TRIPLE", default_value = "wasm32-unknown-unknown")]
    target: String,
    /// World of a Python project
    #[arg(long, default_value = "function", value_parser = ["function", "bytes-function"])]
    world: String,
}

/// Runs the command.
pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let folder = project_folder(&args.folder).unwrap_or(args.folder.as_path());
    let manifest = Manifest::read(folder).map_err(Refusal::from)?;
    let module = &manifest.module;
    // Python source is deployed as it is, and a build would overwrite it.
    let is_source = is_python(module);
    match manifest.language {
        SourceLanguage::Rust if !is_source => build_rust(args, folder, module)?,
        SourceLanguage::Python if !is_source => build_python(args, folder, module)?,
        _ => {}
    }
    let code = match read_source(module)? {
        Some(source) => source.into_bytes(),
        None => fs::read(module).map_err(|error| Error::io(module, error))?,
    };
    #[cfg(feature = "wasm")]
    if !is_source {
        check(&code, &manifest)?;
    }
    let size = format_bytes(code.len() as f64);
    let hash = ArtifactHash::of(&code);
    let mut out = out();
    writeln!(out, "built {} ({size}, hash {hash})", sanitize(&module.to_string_lossy()))?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

/// Compiles the module, which checks its interface and fills the cache for `kailash run`.
#[cfg(feature = "wasm")]
fn check(code: &[u8], manifest: &Manifest) -> Result<()> {
    let services = crate::local::load::services(kailash_nodes::policy::NodePolicy::default())?;
    let mut spec = manifest.spec.clone();
    // The folders are those of the hosts, so the project's own takes their place.
    spec.grants.folders.iter_mut().for_each(|folder| folder.path = PathBuf::from("."));
    let http = (!spec.grants.hosts.is_empty()).then(|| kailash_nodes::wasm::http_access(&services));
    services.require::<kailash_functions::sandbox::Sandbox>("Sandbox")?.load(
        code,
        &spec,
        http.transpose()?,
    )?;
    Ok(())
}

/// A line of cargo's JSON output.
#[derive(Deserialize)]
struct CargoMessage {
    target: CargoTarget,
    filenames: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct CargoTarget {
    crate_types: Vec<String>,
}

fn build_rust(args: &Args, folder: &Path, module: &Path) -> Result<()> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--release", "--message-format=json-render-diagnostics"]);
    cargo.arg(format!("--target={}", args.target));
    let install = format!("install Rust, and its target with `rustup target add {}`", args.target);
    let messages = run_tool(&mut cargo, folder, &install)?;
    // Only cargo knows its target folder. It reports the project after its dependencies.
    let built = (messages.lines().rev())
        .filter_map(|line| serde_json::from_str::<CargoMessage>(line).ok())
        .filter(|message| message.target.crate_types.iter().any(|kind| kind == "cdylib"))
        .flat_map(|message| message.filenames)
        .find(|file| file.extension().is_some_and(|extension| extension == "wasm"))
        .ok_or_else(|| {
            Error::invalid("build.failed", "cargo built no `.wasm` library").with_hint(
                "set `crate-type = [\"cdylib\"]` under `[lib]` in Cargo.toml, and use a wasm32 target",
            )
        })?;
    let code = fs::read(&built).map_err(|error| Error::io(&built, error))?;
    replace(module, |temporary| Ok(fs::write(temporary, code).map_err(|error| Error::io(temporary, error))?))
}

fn build_python(args: &Args, folder: &Path, module: &Path) -> Result<()> {
    replace(module, |temporary| {
        let mut command = Command::new("componentize-py");
        command.args([
            "--quiet",
            "--wit-path",
            "wit",
            "--world",
            &args.world,
            "componentize",
            "app",
            "--output",
        ]);
        run_tool(command.arg(temporary), folder, "install it with `pip install componentize-py`").map(drop)
    })
}

/// Lets `write` create a file, and renames that to `module`. A running node never reads half of a module.
fn replace(module: &Path, write: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let failed = |error| Error::io(module, error);
    let absolute = std::path::absolute(module).map_err(failed)?;
    let parent = absolute.parent().unwrap_or(&absolute);
    fs::create_dir_all(parent).map_err(failed)?;
    let folder = tempfile::tempdir_in(parent).map_err(failed)?;
    let temporary = folder.path().join("module.wasm");
    write(&temporary)?;
    Ok(fs::rename(temporary, module).map_err(failed)?)
}

/// Runs a compiler in `folder` and returns its stdout. Its diagnostics go to stderr.
fn run_tool(command: &mut Command, folder: &Path, install: &str) -> Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.current_dir(folder).stderr(Stdio::inherit()).output().map_err(|error| {
        Refusal::from(
            Error::missing("build.toolchain", format!("cannot start `{name}`: {error}")).with_hint(install),
        )
    })?;
    if !output.status.success() {
        let error = Error::invalid("build.failed", format!("`{name}` failed ({})", output.status));
        return Err(error
            .with_hint("fix what it reports above; `kailash fn build --help` lists the toolchains")
            .into());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
