//! The `[artifacts]` config section.

use std::time::Duration;

use kailash_core::{Error, Result, artifact::ArtifactLimits};
use serde::{Deserialize, Serialize};

use crate::signatures::SignaturePolicy;

/// The limits and the signers of the files in `artifacts/` of the data folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ArtifactsSection {
    /// Maximum size of one artifact in MiB.
    pub max_mb: u64,
    /// Maximum size of all artifacts in MiB. An unfinished upload counts with its announced size.
    pub max_total_mb: u64,
    /// Maximum number of unfinished uploads.
    pub max_parts: usize,
    /// Seconds for which an interrupted upload can be resumed.
    pub part_expiry_s: u64,
    /// Public keys whose signatures the host accepts, as `kailash artifact keygen` prints them.
    pub trusted_keys: Vec<String>,
    /// Whether the host rejects an upload without a signature.
    pub require_signature: bool,
}

impl Default for ArtifactsSection {
    fn default() -> Self {
        let limits = ArtifactLimits::default();
        Self {
            max_mb: limits.max_bytes >> 20,
            max_total_mb: limits.max_total_bytes >> 20,
            max_parts: limits.max_parts,
            part_expiry_s: limits.part_expiry.as_secs(),
            trusted_keys: Vec::new(),
            require_signature: false,
        }
    }
}

impl ArtifactsSection {
    pub(crate) fn limits(&self) -> ArtifactLimits {
        let mut limits = ArtifactLimits::default();
        limits.max_bytes = self.max_mb.saturating_mul(1 << 20);
        limits.max_total_bytes = self.max_total_mb.saturating_mul(1 << 20);
        limits.max_parts = self.max_parts;
        limits.part_expiry = Duration::from_secs(self.part_expiry_s);
        limits
    }

    pub(crate) fn signature_policy(&self) -> Result<SignaturePolicy> {
        let trusted: Result<_> = self.trusted_keys.iter().map(|key| key.parse()).collect();
        let trusted = trusted.map_err(|error| error.at("artifacts.trusted_keys"))?;
        Ok(SignaturePolicy::new(trusted, self.require_signature))
    }

    /// Rejects a malformed key, and settings that would allow no upload.
    pub(super) fn validate(&self) -> Result<()> {
        let limits = [
            ("max_mb", self.max_mb),
            ("max_total_mb", self.max_total_mb),
            ("max_parts", self.max_parts as u64),
            ("part_expiry_s", self.part_expiry_s),
        ];
        if let Some((key, _)) = limits.iter().find(|(_, limit)| *limit == 0) {
            let error = Error::invalid("config.zero", "a limit of 0 would allow nothing");
            return Err(error.at(format!("artifacts.{key}")));
        }
        if self.require_signature && self.trusted_keys.is_empty() {
            return Err(Error::invalid("config.invalid", "a signature is required, but no key is trusted")
                .at("artifacts.trusted_keys")
                .with_hint("add the public key that `kailash artifact keygen` prints"));
        }
        self.signature_policy().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Layers;

    #[test]
    fn section_rejects_settings_that_allow_no_upload() {
        for (setting, code) in [
            ("max_parts = 0", "config.zero"),
            ("require_signature = true", "config.invalid"),
            ("trusted_keys = ['abc']", "artifact.key"),
        ] {
            let layers = Layers::new().text(&format!("[artifacts]\n{setting}")).unwrap();
            assert_eq!(layers.config().unwrap_err().code(), code, "{setting}");
        }
    }
}
