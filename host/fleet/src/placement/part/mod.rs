//! One part of a placed flow on one host, as its owner or as a standby.
//!
//! `worker` follows the decisions of the part's ownership machine. While the host owns the part, `leadership` runs its
//! `nodes` and a `standby_link` to each standby. Other tasks see the part through its [`PartHandle`].

mod definition;
mod handle;
mod leadership;
mod letters;
mod local;
mod mover;
mod nodes;
mod routes;
mod standby_link;
mod worker;

use std::{
    io,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result};
use kailash_edge::orchestration::PartId;
use kailash_host_base::files::random_hex;

pub(super) use self::{
    definition::FlowBuilder,
    handle::{PartHandle, PartSnapshot},
    local::{DrainPhase, LocalParts, not_here},
    mover::PartMover,
    worker::run_part,
};

/// Returns the folder of a part's copy. Node ids may contain any character, so it has a hash in its name.
pub(super) fn copy_folder(root: &Path, part: &PartId) -> PathBuf {
    root.join(format!("{}.{}", part.deployment, &blake3::hash(part.part.as_bytes()).to_hex()[..16]))
}

/// Deletes a copy. It is renamed first, because half a copy must never count as complete. Blocks.
pub(super) fn remove_copy(folder: &Path) -> Result<()> {
    let removed = folder.with_extension(format!("{}.gone", random_hex::<4>()?));
    match std::fs::rename(folder, &removed).and_then(|()| std::fs::remove_dir_all(&removed)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(folder, error)),
        _ => Ok(()),
    }
}
