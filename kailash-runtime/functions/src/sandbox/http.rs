//! HTTP for sandboxed functions: the port that sends requests, and the check of the granted hosts.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Result, Text};
use tokio::runtime::Handle;
use wasmtime_wasi::runtime::AbortOnDropJoinHandle;

const MAX_REQUESTS_PER_CALL: u32 = 100;

/// Headers that select another server or change the framing. The HTTP client sets them.
const RESERVED_HEADERS: [&str; 5] = ["host", "connection", "content-length", "transfer-encoding", "upgrade"];

/// A request of a function to a granted host.
#[derive(Clone)]
#[non_exhaustive]
pub struct HttpRequest {
    /// The method, as the function wrote it.
    pub method: String,
    /// An `http` or `https` URL without credentials.
    pub url: String,
    /// Names and values, in order.
    pub headers: Vec<(String, String)>,
    /// The body; empty if there is none.
    pub body: Bytes,
}

/// The response to an [`HttpRequest`], of any status.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// Names and values, in order.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Bytes,
}

/// Sends the HTTP requests of functions. The sandbox has checked the host against the grants.
#[async_trait]
pub trait HttpAccess: Send + Sync {
    /// Sends one request. It must not follow redirects, because their targets are unchecked.
    ///
    /// # Errors
    /// If there is no response, or its body exceeds `max_bytes`. The function receives the message.
    async fn send(&self, request: HttpRequest, max_bytes: usize) -> Result<HttpResponse>;
}

/// The HTTP access of one call.
pub(super) struct HttpSession {
    pub(super) access: Arc<dyn HttpAccess>,
    /// The caller's runtime. Pooled connections outlive the call, so they need one that keeps running.
    pub(super) runtime: Handle,
    pub(super) sent: u32,
}

impl HttpSession {
    /// Checks the request and starts it. Dropping the handle cancels it.
    pub(super) fn start(
        &mut self,
        request: HttpRequest,
        hosts: &[Text],
        max_bytes: usize,
    ) -> Result<AbortOnDropJoinHandle<Result<HttpResponse>>, String> {
        check_url(&request.url, hosts)?;
        let is_set = |name: &&str| request.headers.iter().any(|(set, _)| set.eq_ignore_ascii_case(name));
        if let Some(name) = RESERVED_HEADERS.into_iter().find(is_set) {
            return Err(format!("a function may not set the header `{name}`; remove it"));
        }
        if request.body.len() > max_bytes {
            return Err(format!("the request has {} bytes; send at most {max_bytes}", request.body.len()));
        }
        if self.sent == MAX_REQUESTS_PER_CALL {
            return Err(format!("a call may send at most {MAX_REQUESTS_PER_CALL} requests (a fixed limit)"));
        }
        self.sent += 1;
        let access = Arc::clone(&self.access);
        Ok(self.runtime.spawn(async move { access.send(request, max_bytes).await }).into())
    }
}

/// Accepts only a literal host and port. URL parsers differ about credentials, backslashes, escapes and white
/// space, so the client could read another host from a URL with any of them.
fn check_url(url: &str, hosts: &[Text]) -> Result<(), String> {
    let (default_port, rest) = match url.split_once("://") {
        Some(("http", rest)) => ("80", rest),
        Some(("https", rest)) => ("443", rest),
        _ => return Err("the URL must start with http:// or https://".to_owned()),
    };
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default().to_ascii_lowercase();
    if authority.len() > 260
        || !authority.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_:[]".contains(&b))
    {
        return Err("the URL must have a plain host and port, without credentials or escapes".to_owned());
    }
    let (host, port) = split_port(&authority);
    let is_granted = |grant: &Text| {
        let grant = grant.to_ascii_lowercase();
        let (granted_host, granted_port) = split_port(&grant);
        let is_subdomain = |suffix: &str| suffix.starts_with('.') && host.ends_with(suffix);
        granted_host.strip_prefix('*').map_or(host == granted_host, is_subdomain)
            && granted_port.is_none_or(|granted| granted == port.unwrap_or(default_port))
    };
    if hosts.iter().any(is_granted) {
        return Ok(());
    }
    Err(format!("the host `{authority}` is not granted; add it to `grants.hosts`"))
}

fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|b| b.is_ascii_digit()) => (host, Some(port)),
        _ => (authority, None),
    }
}
