//! What hosts need before they start: the program, the folder's `files`, and the requirements of Python nodes.

use std::{
    fs::{self, File, Permissions},
    io::Read,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use kailash_core::Error;

use super::{BuildArgs, plan::Plan, target::digest, tool::Tool};
use crate::{
    host::{artifact::hash_of, container::files::FILES},
    terminal::refusal::Refusal,
};

pub(super) const CONTAINERFILE: &str = "Containerfile";
/// The merged requirements, beside the program.
pub(super) const REQUIREMENTS: &str = "requirements.txt";

const BASE: &str = include_str!("../../../../deploy/Containerfile");

const WITH_FILES: &str = "
COPY files /opt/kailash/files
ENV KAILASH_FILES=/opt/kailash/files
";

const WITH_REQUIREMENTS: &str = r#"
USER root
COPY requirements.txt /opt/kailash/
RUN cd /opt/kailash && python3 -m venv --system-site-packages venv && \
    HOME=/tmp TMPDIR=/tmp venv/bin/pip install --no-cache-dir -r requirements.txt
ENV PATH=/opt/kailash/venv/bin:$PATH
USER 65532:65532
"#;

/// The image of a deployment. For systemd, its content is installed as files.
pub(super) struct Image {
    /// The name, with a tag that follows from the content.
    pub(super) name: String,
    pub(super) arch: &'static str,
    pub(super) containerfile: String,
    pub(super) files: Option<PathBuf>,
    pub(super) requirements: String,
    program: PathBuf,
    build_args: Vec<String>,
}

impl Image {
    pub(super) fn new(plan: &Plan, args: &BuildArgs) -> Result<Self> {
        let program = args.program.clone().map_or_else(std::env::current_exe, Ok)?;
        let arch = arch_of(&program, args.arch.as_deref()).map_err(Refusal::from)?;
        let files = Some(plan.folder.join(FILES)).filter(|files| files.is_dir());
        let read =
            |file: &PathBuf| fs::read_to_string(file).map_err(|error| Refusal::from(Error::io(file, error)));
        let requirements: Vec<_> = plan.needs.requirements.iter().map(read).collect::<Result<_, _>>()?;
        let requirements = requirements.join("\n");
        let variant = if plan.needs_python() { "ARG VARIANT=python" } else { "ARG VARIANT=minimal" };
        let mut containerfile = BASE.replace("ARG VARIANT=minimal", variant);
        containerfile.extend(files.as_ref().map(|_| WITH_FILES));
        containerfile.extend((!requirements.is_empty()).then_some(WITH_REQUIREMENTS));
        let mut content = vec![containerfile.clone(), requirements.clone(), args.build_arg.join("\n")];
        for path in files.iter().chain([&program]) {
            content.push(hash_of(path, |_| true).map_err(Refusal::from)?.to_string());
        }
        let registry = args.registry.as_ref().map(|name| format!("{}/", name.trim_end_matches('/')));
        let name = format!("{}{}:{}", registry.unwrap_or_default(), plan.name, digest(&content.join("\0")));
        Ok(Self {
            name,
            arch,
            containerfile,
            files,
            requirements,
            program,
            build_args: args.build_arg.clone(),
        })
    }

    /// Copies the content to the new `folder`, readable for the user of the hosts.
    pub(super) fn copy_to(&self, folder: &Path) -> Result<()> {
        fs::write(folder.join(REQUIREMENTS), &self.requirements)?;
        copy_readable(&self.program, &folder.join("kailash"))?;
        self.files.iter().try_for_each(|files| copy_readable(files, &folder.join(FILES)))
    }

    /// Builds the image, unless Docker has it.
    pub(super) fn build(&self, plan: &Plan) -> Result<()> {
        if !docker(plan).args(["image", "ls", "--quiet", &self.name]).output()?.is_empty() {
            return Ok(());
        }
        let context = tempfile::tempdir().context("cannot create a temporary folder")?;
        self.copy_to(context.path())?;
        docker(plan)
            .env("DOCKER_BUILDKIT", "1")
            .args(["build", "--platform", &format!("linux/{}", self.arch), "--tag", &self.name])
            .args(self.build_args.iter().flat_map(|argument| ["--build-arg", argument]))
            .args([Path::new("--file"), &plan.out.join(CONTAINERFILE), context.path()])
            .hint("the build needs `docker buildx`; for a `GLIBC` error, pass `--build-arg DEBIAN_IMAGE=debian:trixie-slim`")
            .run()
    }

    pub(super) fn push(&self, plan: &Plan) -> Result<()> {
        let registry = self.name.split('/').next().unwrap_or_default();
        let hint = format!("check `--registry`, and log in with `docker login {registry}`");
        docker(plan).args(["push", "--quiet", &self.name]).hint(hint).run()
    }
}

pub(super) fn docker(plan: &Plan) -> Tool {
    Tool::new(plan, "docker").hint("check that Docker runs and that you may use it: `docker info`")
}

/// Returns the processor that `program` is for, from its ELF header.
fn arch_of(program: &Path, wanted: Option<&str>) -> Result<&'static str, Error> {
    let mut header = Vec::new();
    File::open(program)
        .and_then(|file| file.take(20).read_to_end(&mut header))
        .map_err(|error| Error::io(program, error))?;
    let arch = match header.strip_prefix(b"\x7fELF").and_then(|rest| rest.get(14..)) {
        Some([62, 0]) => Some("amd64"),
        Some([183, 0]) => Some("arm64"),
        _ => None,
    };
    arch.filter(|arch| wanted.is_none_or(|wanted| wanted == *arch)).ok_or_else(|| {
        let message = format!(
            "`{}` is no program for Linux on {}",
            program.display(),
            wanted.unwrap_or("amd64 or arm64")
        );
        Error::invalid("deploy.invalid", message).with_hint("build one, and name it with `--program`")
    })
}

fn copy_readable(from: &Path, to: &Path) -> Result<()> {
    let cannot_copy = || format!("cannot copy `{}`", from.display());
    let metadata = fs::metadata(from).with_context(cannot_copy)?;
    if metadata.is_dir() {
        fs::create_dir(to).with_context(cannot_copy)?;
        for entry in fs::read_dir(from).with_context(cannot_copy)? {
            let name = entry.with_context(cannot_copy)?.file_name();
            copy_readable(&from.join(&name), &to.join(&name))?;
        }
    } else {
        fs::copy(from, to).with_context(cannot_copy)?;
    }
    let is_executable = metadata.permissions().mode() & 0o100 != 0;
    fs::set_permissions(to, Permissions::from_mode(if is_executable { 0o755 } else { 0o644 }))
        .with_context(cannot_copy)
}
