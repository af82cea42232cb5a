//! Sends the HTTP requests of modules through the client of the nodes, under the node policy.

use std::sync::Arc;

use kailash_core::{Result, Services};
use kailash_functions::sandbox::HttpAccess;

/// Returns the HTTP access for modules with granted hosts. It checks each request and each address against the node
/// policy in `services`, and follows no redirects.
///
/// # Errors
/// Code `wasm.no_http` in a build without the feature `http`.
#[cfg_attr(not(feature = "http"), expect(unused_variables, reason = "there is no client"))]
pub fn http_access(services: &Services) -> Result<Arc<dyn HttpAccess>> {
    #[cfg(feature = "http")]
    return Ok(Arc::new(client::ModuleClient(kailash_nodes_net::http::HttpClient::from_services(services))));
    #[cfg(not(feature = "http"))]
    Err(kailash_core::Error::invalid("wasm.no_http", "this build has no HTTP client for `grants.hosts`")
        .with_hint("build with the feature `http`, or remove the grant"))
}

#[cfg(feature = "http")]
mod client {
    use async_trait::async_trait;
    use kailash_core::{Error, Result};
    use kailash_functions::sandbox::{HttpAccess, HttpRequest, HttpResponse};
    use kailash_nodes_net::http::{HttpClient, error::from_reqwest, response::read_body};
    use reqwest::{Method, Url};

    pub(super) struct ModuleClient(pub(super) HttpClient);

    #[async_trait]
    impl HttpAccess for ModuleClient {
        async fn send(&self, request: HttpRequest, max_bytes: usize) -> Result<HttpResponse> {
            let url = Url::parse(&request.url)
                .map_err(|error| Error::invalid("http.url", format!("invalid URL: {error}")))?;
            let method = Method::from_bytes(request.method.as_bytes())
                .ok()
                // A tunnel would reach hosts that are not granted.
                .filter(|method| method != Method::CONNECT)
                .ok_or_else(|| {
                    Error::invalid("http.request", "invalid method; use one such as GET or POST")
                })?;
            let idempotent = method.is_idempotent();
            let mut builder = self.0.for_url(&url).await?.request(method, &url)?;
            for (name, value) in request.headers {
                builder = builder.header(name, value);
            }
            if !request.body.is_empty() {
                builder = builder.body(request.body);
            }
            let response = builder.send().await.map_err(|error| from_reqwest(error, &url, idempotent))?;
            let status = response.status().as_u16();
            let headers = (response.headers().iter())
                .map(|(name, value)| {
                    (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned())
                })
                .collect();
            Ok(HttpResponse { status, headers, body: read_body(response, max_bytes, idempotent).await? })
        }
    }
}
