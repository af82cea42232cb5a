//! `kailash fn deploy`: uploads the code of a function, and starts its rollout.

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use kailash_core::{Error, Text};
use kailash_functions::{FolderGrant, FunctionSpec};
use kailash_host_api::functions::DeploymentResponse;
use kailash_host_fleet::functions::{FunctionCode, FunctionLanguage, check_name};
use reqwest::Method;
use serde_json::json;

use super::{
    code::{is_python, read_source},
    manifest::{Manifest, project_folder},
};
use crate::{
    client::{attachments::Attachments, remote::HostOptions},
    clusters::rollout::{self, RolloutFlags},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{err, sanitize},
    },
};

#[derive(Debug, clap::Args)]
#[command(disable_version_flag = true)]
pub(super) struct DeployFunctionArgs {
    /// Folder of a project, or a file: .wasm, .wat, or .py
    #[arg(default_value = ".")]
    path: PathBuf,
    /// Name of the function [default: that of the project or the file]
    #[arg(long)]
    name: Option<String>,
    /// Function of a Python file that is called [default: handler]
    #[arg(long, value_name = "FUNCTION")]
    entry: Option<String>,
    /// Name of the version [default: that of the project, or the start of the hash]
    #[arg(long = "version", value_name = "VERSION")]
    version_name: Option<String>,
    /// File with the secret key that signs the code, from `kailash artifact keygen`
    #[arg(long, value_name = "KEYFILE")]
    sign: Option<PathBuf>,
    /// Return when the rollout has started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    host: HostOptions,
    #[command(flatten)]
    spec: SpecFlags,
    #[command(flatten)]
    rollout: RolloutFlags,
}

/// Overrides and extends the project's `function.toml`.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Limits and grants")]
struct SpecFlags {
    /// Most memory of one call [default: 128]
    #[arg(long, value_name = "MIB")]
    memory_mb: Option<u32>,
    /// Longest duration of one call [default: 30]
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<f64>,
    /// Most fuel of one call, about one unit for each instruction [default: no limit]
    #[arg(long, value_name = "UNITS")]
    fuel: Option<u64>,
    /// Largest output of one call [default: 4096]
    #[arg(long, value_name = "KIB")]
    max_output_kb: Option<u32>,
    /// Most concurrent calls on one host [default: 100]
    #[arg(long, value_name = "COUNT")]
    max_concurrent: Option<u32>,
    /// Environment value; NAME alone takes it from this shell, which hides it from other users; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Folder of the hosts that it may read, and the path at which it sees it; may be repeated
    #[arg(long, value_name = "FOLDER=MOUNT", value_parser = parse_folder)]
    allow_read: Vec<FolderGrant>,
    /// Like --allow-read, for a folder that it may also change
    #[arg(long, value_name = "FOLDER=MOUNT", value_parser = parse_folder)]
    allow_write: Vec<FolderGrant>,
    /// Host that it may send HTTP requests to; may be repeated
    #[arg(long, value_name = "NAME[:PORT]")]
    allow_host: Vec<String>,
    /// Let it read the real time
    #[arg(long)]
    allow_clock: bool,
    /// Declare that its results depend on random numbers
    #[arg(long)]
    allow_random: bool,
}

fn parse_folder(text: &str) -> Result<FolderGrant, &'static str> {
    let (folder, mount) =
        text.rsplit_once('=').ok_or("expected FOLDER=MOUNT, such as `/srv/tables=/data`")?;
    Ok(FolderGrant::new(folder, mount))
}

impl SpecFlags {
    fn apply(&self, spec: &mut FunctionSpec) -> Result<(), Error> {
        spec.memory_mb = self.memory_mb.unwrap_or(spec.memory_mb);
        spec.timeout_seconds = self.timeout.unwrap_or(spec.timeout_seconds);
        spec.fuel = self.fuel.or(spec.fuel);
        spec.max_output_kb = self.max_output_kb.unwrap_or(spec.max_output_kb);
        spec.max_concurrent = self.max_concurrent.unwrap_or(spec.max_concurrent);
        for entry in &self.env {
            let (name, value) = match entry.split_once('=') {
                Some((name, value)) => (name, value.to_owned()),
                None => (entry.as_str(), std::env::var(entry).map_err(|_| unset_variable(entry))?),
            };
            spec.environment.insert(name.into(), value.into());
        }
        let grants = &mut spec.grants;
        grants.folders.extend(self.allow_read.iter().cloned());
        for mut folder in self.allow_write.iter().cloned() {
            folder.writable = true;
            grants.folders.push(folder);
        }
        grants.hosts.extend(self.allow_host.iter().map(|host| Text::from(host.as_str())));
        grants.clock |= self.allow_clock;
        grants.random |= self.allow_random;
        Ok(())
    }
}

fn unset_variable(name: &str) -> Error {
    Error::invalid("cli.usage", format!("the variable `{name}` is not set, or is not UTF-8"))
        .with_hint("export it, or pass `--env NAME=VALUE`")
}

impl DeployFunctionArgs {
    fn read(&self, attachments: &mut Attachments) -> Result<FunctionCode, Error> {
        let mut code = read_function(&self.path, attachments)?;
        let spec = &mut code.spec;
        if let Some(name) = self.name.as_deref() {
            spec.id = name.into();
            spec.name = name.into();
        }
        if let Some(version) = self.version_name.as_deref() {
            spec.version = version.into();
        }
        if let Some(entry) = self.entry.as_deref() {
            spec.entry = Some(entry.into());
        }
        self.spec.apply(spec)?;
        check_name(&spec.id)?;
        spec.validate().map(|()| code)
    }
}

/// Reads the project or the file at `path`, and adds its code to `attachments`.
pub(crate) fn read_function(path: &Path, attachments: &mut Attachments) -> Result<FunctionCode, Error> {
    let (file, spec) = if let Some(folder) = project_folder(path) {
        let Manifest { module, spec, .. } = Manifest::read(folder)?;
        (module, spec)
    } else {
        (path.to_owned(), FunctionSpec::new(&*path.file_stem().unwrap_or_default().to_string_lossy()))
    };
    if !file.is_file() {
        let error = Error::io(&file, std::io::ErrorKind::NotFound.into());
        return Err(error.with_hint("check the path; `kailash fn build` builds the module of a project"));
    }
    // Hosts read source only as UTF-8 without a byte order mark.
    let hash = match read_source(&file)? {
        Some(source) => attachments.add_text(&source)?,
        None => attachments.add(&file)?,
    };
    let language = if is_python(&file) { FunctionLanguage::Python } else { FunctionLanguage::Wasm };
    Ok(FunctionCode { hash, language, spec })
}

pub(super) fn run(args: &DeployFunctionArgs) -> Result<ExitCode> {
    let mut attachments = Attachments::default();
    let FunctionCode { hash, language, spec } = args.read(&mut attachments).map_err(Refusal::from)?;
    attachments.sign_with(args.sign.as_deref())?;
    let request = json!({
        "hash": hash, "language": language, "spec": spec,
        "selector": args.rollout.selector(), "rollout": args.rollout.options(),
    });
    let client = args.host.client()?;
    let name = spec.id.as_str();
    block_on(async {
        attachments.upload(&client).await.map_err(Refusal::from)?;
        let path = format!("functions/{name}");
        let started: DeploymentResponse =
            client.send_json(Method::PUT, &path, &request).await.map_err(Refusal::from)?;
        writeln!(err(), "rolling out {name} {}", sanitize(&started.version))?;
        if args.no_wait { Ok(ExitCode::SUCCESS) } else { rollout::wait(&client, "function", name).await }
    })?
}
