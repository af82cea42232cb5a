//! The limits of an artifact store.

use std::time::Duration;

use crate::{Error, ErrorKind, Result, Retry};

/// The limits of a [`FolderArtifactStore`](super::FolderArtifactStore). They apply when a part is opened, so lowering
/// them removes no artifact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArtifactLimits {
    /// The maximum length of one artifact. The default is 16 GiB.
    pub max_bytes: u64,
    /// The maximum length of all artifacts and parts together. A part counts with its announced length, so a transfer
    /// that has begun can end. The default is 64 GiB.
    pub max_total_bytes: u64,
    /// The maximum number of unfinished parts. The default is 64.
    pub max_parts: usize,
    /// How long a part without a writer is kept after its last write. The default is one day.
    pub part_expiry: Duration,
}

impl Default for ArtifactLimits {
    fn default() -> Self {
        Self {
            max_bytes: 16 << 30,
            max_total_bytes: 64 << 30,
            max_parts: 64,
            part_expiry: Duration::from_secs(24 * 60 * 60),
        }
    }
}

impl ArtifactLimits {
    /// Checks that a part of `len` bytes fits beside `parts` other parts and `used` stored or reserved bytes.
    pub(super) fn admit(&self, len: u64, parts: usize, used: u64) -> Result<()> {
        if len > self.max_bytes {
            let message = format!("the artifact has {len} bytes, and the limit is {}", self.max_bytes);
            return Err(Error::new(ErrorKind::Limit, "artifact.too_large", message)
                .with_retry(Retry::Never)
                .with_hint("split the file, or raise the limit (`artifacts.max_mb` on a host)"));
        }
        if used.saturating_add(len) > self.max_total_bytes {
            let limit = self.max_total_bytes;
            let message = format!("{len} more bytes do not fit: artifacts use {used} of {limit} bytes");
            return Err(Error::new(ErrorKind::Limit, "artifact.full", message)
                .with_retry(Retry::Never)
                .with_hint("remove artifacts, or raise the limit (`artifacts.max_total_mb` on a host)"));
        }
        if parts >= self.max_parts {
            let message = format!("{parts} transfers are unfinished, and the limit is {}", self.max_parts);
            return Err(Error::new(ErrorKind::Limit, "artifact.parts", message)
                .with_hint("finish or remove one, or raise the limit (`artifacts.max_parts` on a host)"));
        }
        Ok(())
    }
}
