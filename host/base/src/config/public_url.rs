//! The URL under which people reach a host.

use http::Uri;
use kailash_core::{Error, Result, Retry};

use super::{Config, HttpSection};

const KEY: &str = "http.public_url";

impl HttpSection {
    /// Returns the host name in `public_url`, if that is set and valid.
    #[must_use]
    pub fn public_name(&self) -> Option<String> {
        let uri: Uri = self.public_url.as_ref()?.parse().ok()?;
        let is_plain = matches!(uri.scheme_str(), Some("http" | "https")) && uri.query().is_none();
        uri.host().filter(|_| is_plain).map(str::to_ascii_lowercase)
    }

    pub(super) fn check_public_url(&self) -> Result<()> {
        let Some(url) = &self.public_url else { return Ok(()) };
        if self.public_name().is_none() || url.contains(['@', '#']) {
            return Err(Error::invalid(
                "config.invalid",
                "expected a URL such as `https://gateway.example.com`",
            )
            .at(KEY));
        }
        Ok(())
    }
}

impl Config {
    /// Returns the URL under which people reach the host, without a closing slash.
    ///
    /// # Errors
    /// Code `answer.address` if `http.listen` does not say it, and `http.public_url` is not set.
    pub fn public_url(&self, has_tls: bool) -> Result<String> {
        if let Some(url) = &self.http.public_url {
            return Ok(url.trim_end_matches('/').to_owned());
        }

        let address = self.http.listen;
        if address.ip().is_unspecified() || address.port() == 0 {
            return Err(Error::invalid("answer.address", format!("a link cannot lead to `{address}`"))
                .with_retry(Retry::Never)
                .with_hint(format!("set `{KEY}` to the URL under which people reach this host")));
        }
        Ok(format!("{}://{address}", if has_tls { "https" } else { "http" }))
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Layers;

    fn url_with(setting: &str) -> Result<String, String> {
        let config = Layers::new().settings([setting]).unwrap().config();
        config.and_then(|config| config.public_url(false)).map_err(|error| error.code().to_owned())
    }

    #[test]
    fn url_is_the_configured_one_or_the_address() {
        assert_eq!(
            url_with("http.public_url=https://a.example/plant/"),
            Ok("https://a.example/plant".into())
        );
        assert_eq!(url_with("http.listen=127.0.0.1:81"), Ok("http://127.0.0.1:81".into()));
        assert_eq!(url_with("http.listen=0.0.0.0:81"), Err("answer.address".into()));
        assert_eq!(url_with("http.public_url=a.example"), Err("config.invalid".into()));
    }
}
