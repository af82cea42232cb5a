//! Reads an archive of the program: `kailash-VERSION-PROCESSOR-linux/` with `bin/kailash` and `share/`.

use std::{
    fs,
    io::{self, Read},
    path::{Component, Path, PathBuf},
};

use flate2::read::GzDecoder;
use kailash_core::{Error, Result, Text, artifact::ArtifactHash};
use kailash_host::sets::devices::ProgramArchive;
use kailash_host_base::{artifacts::SignerKey, files::open_regular};
use tar::Archive;

use crate::host::artifact::signature_file;

/// What the name of an archive's folder says.
pub(super) struct ArchiveLabel {
    pub(super) version: Text,
    pub(super) processor: Text,
}

impl ArchiveLabel {
    fn of_program(path: &Path) -> Option<Self> {
        let name = path.to_str()?.strip_prefix("kailash-")?.strip_suffix("-linux/bin/kailash")?;
        let (version, processor) = name.rsplit_once('-')?;
        Some(Self { version: version.into(), processor: processor.into() })
    }
}

/// Passes the program in `archive` to `read`.
pub(super) fn read_program<T>(
    archive: &mut dyn Read,
    read: impl FnOnce(ArchiveLabel, &mut dyn Read) -> Result<T>,
) -> Result<T> {
    let mut archive = Archive::new(GzDecoder::new(archive));
    for entry in archive.entries().map_err(malformed)? {
        let mut entry = entry.map_err(malformed)?;
        if let Some(label) = ArchiveLabel::of_program(&entry.path().map_err(malformed)?) {
            return read(label, &mut entry);
        }
    }
    Err(malformed("it lacks `kailash-VERSION-PROCESSOR-linux/bin/kailash`"))
}

/// Writes the manual pages, the completions and the guides below `prefix`.
pub(super) fn unpack_share(archive: &mut dyn Read, prefix: &Path) -> io::Result<()> {
    for entry in Archive::new(GzDecoder::new(archive)).entries()? {
        let mut entry = entry?;
        let path: PathBuf = entry.path()?.components().skip(1).collect();
        let is_shared =
            path.starts_with("share") && path.components().all(|name| matches!(name, Component::Normal(_)));
        if is_shared && entry.header().entry_type().is_file() {
            let target = prefix.join(path);
            target.parent().map_or(Ok(()), fs::create_dir_all)?;
            entry.unpack(target)?;
        }
    }
    Ok(())
}

/// Describes the signed archive at `path` for devices, and returns their processor with it.
pub(crate) fn describe(path: &Path) -> Result<(Text, ProgramArchive)> {
    let failed = |error| Error::io(path, error);
    let (archive, len) = open_regular(path).and_then(ArtifactHash::of_reader).map_err(failed)?;
    let signature = signature_file::read(path)?;
    SignerKey::of_valid(&signature, &archive, len).map_err(signature_file::explain)?;
    read_program(&mut open_regular(path).map_err(failed)?, |ArchiveLabel { version, processor }, content| {
        let (program, _) = ArtifactHash::of_reader(content).map_err(malformed)?;
        Ok((processor, ProgramArchive { version, program, archive, signature }))
    })
}

fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::invalid("upgrade.archive", format!("the file is no archive of Kailash: {cause}"))
        .with_hint("use a file kailash-VERSION-PROCESSOR-linux.tar.gz, as it was published")
}
