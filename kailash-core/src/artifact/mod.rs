//! Artifacts: files of any size, named by the hash of their content.
//!
//! ```text
//! open_part(hash, len) ──> append, append, ... ──> finish: check the hash, store durably
//!          ▲                       │
//!          └── resume at offset ───┘ (dropped, or the process ended)
//! ```
//! Unlike a [`BlobStore`](crate::exec::BlobStore), an [`ArtifactStore`] never needs a whole file in memory. Every call
//! blocks on disk I/O.
//!
//! ```
//! use kailash_core::artifact::{ArtifactHash, ArtifactLimits, ArtifactStore, FolderArtifactStore};
//!
//! # let folder = std::env::temp_dir().join(format!("kailash-artifact-example-{}", std::process::id()));
//! let store = FolderArtifactStore::open(&folder, ArtifactLimits::default())?;
//! let hash = ArtifactHash::of(b"weights");
//! store.open_part(&hash, 7)?.append(b"wei")?;
//!
//! let mut part = store.open_part(&hash, 7)?;
//! assert_eq!(part.offset(), 3);
//! part.append(b"ghts")?;
//! part.finish()?;
//! assert_eq!(store.get(&hash)?, "weights");
//! # std::fs::remove_dir_all(folder).unwrap();
//! # Ok::<(), kailash_core::Error>(())
//! ```

mod folder;
mod hash;
mod hashed_file;
mod layout;
mod limits;
mod part;
mod part_file;
mod store;

#[cfg(test)]
mod tests;

pub use folder::FolderArtifactStore;
pub use hash::{ArtifactHash, ArtifactHasher};
pub use hashed_file::HashedFile;
pub use limits::ArtifactLimits;
#[doc(hidden)]
pub use part_file::{LockedFile, PartFile, file_chunks};
pub use store::{ArtifactInfo, ArtifactPart, ArtifactSignature, ArtifactStore, PartInfo, missing_error};
