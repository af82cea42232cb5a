//! The file of this program, and the two beside it that an upgrade uses.
//!
//! ```text
//! archive ──stage──> .kailash.new ──commit──> kailash ──> .kailash.former
//!                         ^─────────────stage_former─────────────┘
//! ```
//! One rename replaces the program, so its name holds a whole one after a power loss at any time.

use std::{
    env::{self, consts::ARCH},
    fs::{self, File, TryLockError},
    io::{self, Read},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, Text, artifact::ArtifactHash};
use kailash_host_base::files::{create_private, remove_if_present};
use rustix::fs::{Access, access};

use super::{archive, formats::StoredFormats};
use crate::terminal::term::one_line;

/// What the install script leaves below the prefix: lines `url=` and `key=`.
const ORIGIN_FILE: &str = "share/kailash/origin";

const FORMATS_TIMEOUT: Duration = Duration::from_secs(60);

/// The exclusive right to replace this program.
pub(super) struct Installation {
    pub(super) program: PathBuf,
    /// It is locked.
    folder: File,
}

impl Installation {
    /// Refuses a program that has another owner, or that this user cannot replace.
    pub(super) fn open(program: &Path) -> Result<Self> {
        let path = program.parent().unwrap_or(program);
        let folder = File::open(path).map_err(|error| Error::io(path, error))?;
        let installation = Self { program: program.to_owned(), folder };
        let shown = program.display();
        let (message, hint) = if installation.belongs_to_package() {
            (format!("dpkg owns `{shown}`"), "run `sudo apt install ./kailash_VERSION_ARCH.deb`")
        } else if installation.belongs_to_image() {
            (
                format!("`{shown}` belongs to a container image"),
                "run `docker pull` and recreate the container, or run `kailash deploy up` with the new program",
            )
        } else if let Err(cause) = access(path, Access::WRITE_OK) {
            (
                format!("cannot replace `{shown}`: {cause}"),
                "use `sudo`; a device that its hub upgrades needs a copy in a folder of its own",
            )
        } else if matches!(installation.folder.try_lock(), Err(TryLockError::WouldBlock)) {
            (format!("another upgrade of `{shown}` is running"), "wait for its end")
        } else {
            return Ok(installation);
        };
        Err(Error::new(ErrorKind::Denied, "upgrade.refused", message).with_hint(hint))
    }

    fn belongs_to_package(&self) -> bool {
        let search = Command::new("dpkg-query").arg("--search").arg(&self.program).output();
        search.is_ok_and(|output| output.status.success())
    }

    fn belongs_to_image(&self) -> bool {
        let is_in_container = env::var_os("KUBERNETES_SERVICE_HOST").is_some()
            || ["/.dockerenv", "/run/.containerenv"].iter().any(|mark| Path::new(mark).exists());
        is_in_container && self.program.starts_with("/usr") && self.origin("key").is_none()
    }

    /// Returns the folder that holds `bin` and `share`.
    pub(super) fn prefix(&self) -> Option<&Path> {
        self.program.parent()?.parent()
    }

    /// Returns a value that the install script has recorded. It may be empty.
    pub(super) fn origin(&self, name: &str) -> Option<String> {
        let text = fs::read_to_string(self.prefix()?.join(ORIGIN_FILE)).ok()?;
        text.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    }

    pub(super) fn staged(&self) -> PathBuf {
        self.sibling("new")
    }

    fn sibling(&self, role: &str) -> PathBuf {
        self.program
            .with_file_name(format!(".{}.{role}", self.program.file_name().unwrap_or_default().display()))
    }

    /// Stages the program in `archive`, whose signature the caller has checked. Returns its version.
    pub(super) fn stage(&self, archive: &mut dyn Read) -> Result<Text> {
        archive::read_program(archive, |label, content| {
            if label.processor != ARCH {
                let message = format!("the archive is for {}, and this machine is {ARCH}", label.processor);
                return Err(
                    Error::invalid("upgrade.archive", message).with_hint(format!("use the one for {ARCH}"))
                );
            }
            self.replace_sibling("new", |path| {
                let mut file = create_private(path)?;
                io::copy(content, &mut file)?;
                file.set_permissions(fs::metadata(&self.program)?.permissions())?;
                file.sync_all()
            })?;
            Ok(label.version)
        })
    }

    /// Stages the program that the last upgrade has replaced.
    pub(super) fn stage_former(&self) -> Result<()> {
        self.replace_sibling("new", |path| fs::hard_link(self.sibling("former"), path))
    }

    /// Asks the staged program for its formats, which also shows that it runs on this machine.
    pub(super) async fn staged_formats(&self) -> Result<StoredFormats> {
        let mut command = tokio::process::Command::new(self.staged());
        command.args(["upgrade", "--formats"]).stdin(Stdio::null()).kill_on_drop(true);
        let cause = match tokio::time::timeout(FORMATS_TIMEOUT, command.output()).await {
            Ok(Ok(output)) => match serde_json::from_slice(&output.stdout) {
                Ok(formats) => return Ok(formats),
                Err(_) => {
                    format!("{}; {}", output.status, one_line(&String::from_utf8_lossy(&output.stderr), 300))
                }
            },
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        Err(failure(format!("the new program does not name its stored formats: {cause}")))
    }

    pub(super) fn commit(&self) -> Result<()> {
        self.replace_sibling("former", |path| fs::hard_link(&self.program, path))?;
        let renamed = fs::rename(self.staged(), &self.program).and_then(|()| self.folder.sync_all());
        renamed.map_err(|error| Error::io(&self.program, error))
    }

    /// Frees the space of a staged program. Otherwise the next upgrade does.
    pub(super) fn unstage(&self) {
        drop(fs::remove_file(self.staged()));
    }

    fn replace_sibling(&self, role: &str, create: impl FnOnce(&Path) -> io::Result<()>) -> Result<()> {
        let path = self.sibling(role);
        remove_if_present(&path).and_then(|()| create(&path)).map_err(|error| Error::io(&path, error))
    }
}

pub(super) fn hash_of(program: &Path) -> Result<ArtifactHash> {
    let hashed = File::open(program).and_then(ArtifactHash::of_reader);
    Ok(hashed.map_err(|error| Error::io(program, error))?.0)
}

pub(super) fn failure(message: impl Into<String>) -> Error {
    Error::invalid("upgrade.failed", message.into())
}
