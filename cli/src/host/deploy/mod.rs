//! `kailash deploy`: starts hosts under Compose, Kubernetes or systemd, and makes them run a folder.
//!
//! ```text
//! folder ──> plan ──> plain files ──> docker, kubectl, systemctl ──> hosts <── apply
//! ```
//! Documents travel through `apply`. So hosts restart only for another program, config, `files`, requirements
//! or secrets.

mod compose;
mod host_config;
mod image;
mod kubernetes;
mod needs;
mod plan;
mod ports;
mod secrets;
mod shrink;
mod systemd;
mod target;
mod tool;
mod update;
mod version;

use std::{io::Write, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Result, ensure};
use clap::{Subcommand, ValueEnum};

use self::{
    compose::Compose,
    image::Image,
    kubernetes::Kubernetes,
    plan::Plan,
    systemd::Systemd,
    target::{Target, check_generated, write_files},
    update::Update,
    version::{Files, Version},
};
use crate::{
    everyday::apply::{self, folder::SetFolder},
    terminal::{
        params::VarArgs,
        term::{err, out},
        warning::warn,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash deploy up plant --to compose
  kailash deploy up plant --to kubernetes --registry registry.example.com/team
  kailash deploy up plant --to kubernetes --dry-run       print the manifests
  kailash deploy logs plant --to compose --follow
  kailash deploy down plant --to compose                  stop the hosts, and keep their data

The folder is that of `kailash apply`. Its `kailash.yaml` may have `deploy`, and its `kailash.toml` configures the hosts.
Exit status: 0 done, 1 a step has failed, 2 refused before anything was changed.";

/// Start hosts under Compose, Kubernetes or systemd, and make them run a folder
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: DeployCommand,
}

#[derive(Debug, Subcommand)]
enum DeployCommand {
    /// Write the files, and build the image
    Build(BuildArgs),
    /// Build the image, and push it to the registry
    #[command(mut_arg("registry", |registry| registry.required(true)))]
    Push(BuildArgs),
    /// Build, push, start or update the hosts one at a time, and apply the folder
    Up(UpArgs),
    /// Print the logs of the hosts
    Logs {
        #[command(flatten)]
        place: PlaceArgs,
        /// Keep printing new lines
        #[arg(short, long)]
        follow: bool,
    },
    /// Stop and remove the hosts
    Down {
        #[command(flatten)]
        place: PlaceArgs,
        /// Also delete their data: runs, waiting items, state, and the keys that were added
        #[arg(long)]
        delete_data: bool,
    },
}

/// What is deployed, and where.
#[derive(Debug, clap::Args)]
struct PlaceArgs {
    /// Folder of the documents
    folder: PathBuf,
    /// What runs the hosts
    #[arg(long, value_enum)]
    to: TargetName,
    /// Namespace in Kubernetes, or project in Compose [default: the name of the set]
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Folder for the generated files and secrets [default: FOLDER/deploy]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Print the files or commands, and change nothing; with --out, write the files there
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
struct BuildArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// Registry that the image is pushed to, such as `registry.example.com/team`
    #[arg(long, value_name = "NAME")]
    registry: Option<String>,
    /// Processor of the hosts, which must be that of the program
    #[arg(long, value_parser = ["amd64", "arm64"])]
    arch: Option<String>,
    /// Program for Linux that the hosts run [default: this one]
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Argument of the image's build, such as `DEBIAN_IMAGE=debian:trixie-slim`; repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    build_arg: Vec<String>,
    #[command(flatten)]
    vars: VarArgs,
}

#[derive(Debug, clap::Args)]
struct UpArgs {
    #[command(flatten)]
    build: BuildArgs,
    /// Delete what was applied before and is no longer in the folder
    #[arg(long)]
    prune: bool,
    /// Time that a host may take to become ready or to stop
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    timeout: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TargetName {
    /// Containers on this machine
    Compose,
    /// A StatefulSet in the current context of `kubectl`
    Kubernetes,
    /// A service on this machine
    Systemd,
}

impl TargetName {
    fn open(self, plan: &Plan) -> Box<dyn Target + '_> {
        match self {
            Self::Compose => Box::new(Compose(plan)),
            Self::Kubernetes => Box::new(Kubernetes(plan)),
            Self::Systemd => Box::new(Systemd(plan)),
        }
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    match &args.command {
        DeployCommand::Build(args) | DeployCommand::Push(args) if args.place.dry_run => preview(args)?,
        DeployCommand::Up(UpArgs { build, .. }) if build.place.dry_run => preview(build)?,
        DeployCommand::Build(args) => build(&Prepared::read(args)?, args, false)?,
        DeployCommand::Push(args) => build(&Prepared::read(args)?, args, true)?,
        DeployCommand::Up(args) => return up(args),
        DeployCommand::Logs { place, follow } => {
            let plan = Plan::of_name(place)?;
            let target = place.to.open(&plan);
            ensure!(place.dry_run || target.existing_hosts()? > 0, "{}", not_deployed(&plan));
            target.logs(*follow)?;
        }
        DeployCommand::Down { place, delete_data } => down(place, *delete_data)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn not_deployed(plan: &Plan) -> String {
    format!("`{}` has no hosts in the namespace `{}`", plan.name, plan.namespace)
}

fn down(place: &PlaceArgs, deletes_data: bool) -> Result<()> {
    let plan = Plan::of_name(place)?;
    let target = place.to.open(&plan);
    if place.dry_run {
        return target.down(deletes_data);
    }
    let existing = target.existing_hosts()?;
    target.down(deletes_data)?;
    match (existing, deletes_data) {
        (0, _) => warn(&not_deployed(&plan))?,
        (_, true) => writeln!(err(), "the hosts and their data are deleted")?,
        (_, false) => writeln!(err(), "the data is kept for the next `up`; --delete-data deletes it")?,
    }
    Ok(())
}

/// A folder that has passed all checks, and the files that it becomes.
struct Prepared {
    set: SetFolder,
    plan: Plan,
    image: Image,
    files: Files,
}

impl Prepared {
    fn read(args: &BuildArgs) -> Result<Self> {
        let set = apply::folder::read(&args.place.folder, &args.vars)?;
        let plan = Plan::new(&args.place, &set)?;
        for warning in &plan.needs.warnings {
            warn(warning)?;
        }

        let image = Image::new(&plan, args)?;
        let files = args.place.to.open(&plan).files(&image)?;
        if !args.place.dry_run || args.place.out.is_some() {
            check_generated(&plan.out, &files)?;
        }
        Ok(Self { set, plan, image, files })
    }
}

fn preview(args: &BuildArgs) -> Result<()> {
    let Prepared { plan, files, .. } = Prepared::read(args)?;
    if args.place.out.is_some() {
        return write_files(&plan.out, &files);
    }
    let mut out = out();
    files.iter().try_for_each(|(name, text)| writeln!(out, "# {name}\n{text}"))?;
    Ok(out.flush()?)
}

fn build(Prepared { plan, image, files, .. }: &Prepared, args: &BuildArgs, pushes: bool) -> Result<()> {
    write_files(&plan.out, files)?;
    if args.place.to != TargetName::Systemd {
        image.build(plan)?;
        if pushes {
            image.push(plan)?;
        }
    }
    Ok(())
}

fn up(args: &UpArgs) -> Result<ExitCode> {
    let mut prepared = Prepared::read(&args.build)?;
    prepared.set.request.prune = args.prune;
    let Prepared { set, plan, image, files } = &prepared;
    let target = args.build.place.to.open(plan);
    let timeout = Duration::from_secs(args.timeout.into());

    // The checks come before the build, which may take minutes.
    let existing = target.existing_hosts()?;
    target.check()?;
    shrink::check(plan, existing)?;

    let update = Update { plan, target: &*target, existing, timeout };
    let secrets = target.prepare_secrets()?;
    let former = update.former(&secrets)?;

    build(&prepared, &args.build, args.build.registry.is_some())?;
    let mut version = Version { files: files.clone(), secrets, has_run: false };
    target.stage(&mut version, image)?;

    let code = update.run(former, version, set)?;
    if code == ExitCode::SUCCESS {
        writeln!(err(), "\nTo reach the hosts:\n{}", target.access()?)?;
    }
    Ok(code)
}
