//! Opens a link to another host of a flow, by upgrading an HTTP connection.

/// The name of the link protocol in the `Upgrade` header.
pub const PROTOCOL: &str = "kailash-flow";

/// The header with the secret of a flow.
pub const SECRET_HEADER: &str = "kailash-flow-secret";

#[cfg(feature = "serve")]
pub(super) use self::over_http::LinkClient;
#[cfg(not(feature = "serve"))]
pub(super) use self::unavailable::LinkClient;

#[cfg(feature = "serve")]
mod over_http {
    use std::{io, time::Duration};

    use http::{
        HeaderValue, StatusCode,
        header::{CONNECTION, UPGRADE},
    };
    use kailash_core::{Error, Result};
    use kailash_host_base::http_client::client_builder;
    use kailash_runtime::LinkTransport;
    use tokio::time::timeout;
    use url::Url;

    use super::{PROTOCOL, SECRET_HEADER};

    /// The timeout for connecting to another host, including its response.
    const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

    pub(in crate::flows) struct LinkClient {
        client: reqwest::Client,
        secret: HeaderValue,
    }

    impl LinkClient {
        pub(in crate::flows) fn new(secret: HeaderValue) -> Result<Self> {
            // Hosts connect directly, because a proxy would have to support the protocol.
            let client = client_builder(None, true)?.no_proxy().tcp_nodelay(true).build();
            let client =
                client.map_err(|error| Error::internal(format!("cannot build the HTTP client: {error}")))?;
            Ok(Self { client, secret })
        }

        pub(in crate::flows) async fn open(&self, url: &Url) -> io::Result<Box<dyn LinkTransport>> {
            let request =
                self.client.get(url.clone()).header(CONNECTION, "upgrade").header(UPGRADE, PROTOCOL);
            let response =
                timeout(CONNECT_TIMEOUT, request.header(SECRET_HEADER, &self.secret).send()).await?;
            let response = response.map_err(io::Error::other)?;
            if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                return Err(io::Error::other(format!("{url} responded with {}", response.status())));
            }
            Ok(Box::new(response.upgrade().await.map_err(io::Error::other)?))
        }
    }
}

/// This build refuses to deploy such links, but its data folder may have a flow with them.
#[cfg(not(feature = "serve"))]
mod unavailable {
    use std::io;

    use kailash_runtime::LinkTransport;

    pub(in crate::flows) struct LinkClient;

    impl LinkClient {
        pub(in crate::flows) fn new(_secret: http::HeaderValue) -> kailash_core::Result<Self> {
            Ok(Self)
        }

        pub(in crate::flows) async fn open(&self, url: &url::Url) -> io::Result<Box<dyn LinkTransport>> {
            Err(io::Error::other(format!("the link to {url} needs the feature `serve`")))
        }
    }
}
