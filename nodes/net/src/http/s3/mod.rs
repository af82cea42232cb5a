//! Authentication for S3 and the object stores that are compatible with it.

mod refusal;
mod signer;

use kailash_core::{
    Error, Result,
    node::{Context, Role},
};
use kailash_nodes_kit::secret::SecretRef;
use schemars::JsonSchema;
use serde::Deserialize;

pub(super) use self::{
    refusal::{explain_refusal, status_of_reported_error},
    signer::S3Signer,
};

/// An access key of an object store.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct S3Credentials {
    /// The id of the access key, as `env:NAME` or `file:PATH`.
    access_key_id: SecretRef,
    /// The secret of the access key, as `env:NAME` or `file:PATH`. It is never sent.
    secret_access_key: SecretRef,
    /// The token of temporary credentials, as `env:NAME` or `file:PATH`.
    #[serde(default)]
    pub(super) session_token: Option<SecretRef>,
    /// The region of the bucket. Most stores without regions take the default.
    #[serde(default = "default_region")]
    #[schemars(transform = Role::Data)]
    region: String,
}

fn default_region() -> String {
    "us-east-1".to_owned()
}

impl S3Credentials {
    pub(super) fn validate(&self) -> Result<()> {
        let is_allowed = |symbol: char| symbol.is_ascii_alphanumeric() || "-_.".contains(symbol);
        if self.region.is_empty() || !self.region.chars().all(is_allowed) {
            let error = Error::invalid("http.auth", format!("`{}` is not a region", self.region));
            return Err(error.with_hint("use its code, such as `eu-central-1`"));
        }
        Ok(())
    }

    pub(super) fn secret_refs(&self) -> Vec<&SecretRef> {
        [&self.access_key_id, &self.secret_access_key].into_iter().chain(&self.session_token).collect()
    }

    /// Reads the secrets. Temporary ones are replaced while a flow runs, so each request reads them again.
    pub(super) async fn signer(&self, cx: &Context) -> Result<S3Signer> {
        let session_token = match &self.session_token {
            Some(token) => Some(token.read("http.secret", cx).await?),
            None => None,
        };
        Ok(S3Signer {
            access_key_id: self.access_key_id.read("http.secret", cx).await?,
            secret_access_key: self.secret_access_key.read("http.secret", cx).await?,
            session_token,
            region: self.region.clone(),
        })
    }
}
