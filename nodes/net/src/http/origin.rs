//! Restricts the requests of a node to its allowed origins.

use kailash_core::{Error, ErrorKind, Result};
use reqwest::Url;

/// The origin of a node's base URL, and the additional origins that it may access.
#[derive(Clone, Debug)]
pub(super) struct AllowedOrigins {
    base_origin: String,
    allowed: Vec<String>,
}

impl AllowedOrigins {
    /// Collects the origins of `base` and of the URLs in `allowed`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `http.origin`, for an entry that is not an http or https URL.
    pub(super) fn new(base: &Url, allowed: &[String]) -> Result<Self> {
        let origin = |text: &String| {
            let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
            url.map(|url| url.origin().ascii_serialization()).ok_or_else(|| {
                Error::invalid("http.origin", format!("`{text}` is not a valid origin"))
                    .with_hint("write it as https://host or https://host:port")
            })
        };
        let allowed = allowed.iter().map(origin).collect::<Result<_>>()?;
        Ok(Self { base_origin: base.origin().ascii_serialization(), allowed })
    }

    /// Returns whether `url` has the base origin, the only one that receives credentials.
    pub(super) fn is_base(&self, url: &Url) -> bool {
        url.origin().ascii_serialization() == self.base_origin
    }

    /// Checks that a request to `url` is allowed.
    ///
    /// # Errors
    /// Kind `Denied`, code `http.origin`.
    pub(super) fn check(&self, url: &Url) -> Result<()> {
        let origin = url.origin().ascii_serialization();
        if origin == self.base_origin || self.allowed.contains(&origin) {
            return Ok(());
        }
        let message = format!("a link or redirect leads from {} to {origin}", self.base_origin);
        Err(Error::new(ErrorKind::Denied, "http.origin", message)
            .with_hint("add the origin to `pagination.allowed_origins` to allow it"))
    }
}
