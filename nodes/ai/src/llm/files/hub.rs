//! The client for the files of a Hugging Face hub.
//!
//! `HUB/REPOSITORY/resolve/REVISION/FILE` serves a file or redirects to it. For a large file the target is a content
//! delivery network, and the redirect carries `X-Linked-Size` and the SHA-256 checksum in `X-Linked-Etag`. The `ETag`
//! of that network looks like a checksum, but is none. For a small file the tag is its git object id.

use std::{env, fs, path::PathBuf, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Retry, exec::SystemClock};
use kailash_nodes_kit::{blocking::blocking, files::user_cache_folder, policy::NodePolicy};
use kailash_nodes_net::http::{
    HttpClient, MAX_REDIRECTS,
    error::{from_reqwest, redacted_url, status, timeout},
    next_url,
    parts::parse_url,
    throttling::requested_delay,
};
use reqwest::{
    Method, Response, StatusCode, Url,
    header::{ACCEPT_ENCODING, AUTHORIZATION, HeaderMap, HeaderValue, RANGE},
};

use super::{ModelDownload, checksum::Checksum};

const DEFAULT_URL: &str = "https://huggingface.co";
/// How long a server may be silent, unless the variable `HF_HUB_DOWNLOAD_TIMEOUT` has a number of seconds.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Where a field is `None`, the variable of Hugging Face's own clients applies.
#[derive(Clone, Debug, Default)]
pub(super) struct HubClient {
    http: HttpClient,
    url: Option<Url>,
    token: Option<HubToken>,
}

#[derive(Clone)]
struct HubToken(String);

impl std::fmt::Debug for HubToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

/// What a hub announces about a file.
pub(super) struct FileMetadata {
    pub(super) len: u64,
    pub(super) checksum: Option<Checksum>,
}

/// The content of a file, from `start` on.
pub(super) struct FileBody {
    response: Response,
    pub(super) start: u64,
}

impl FileBody {
    pub(super) async fn next_chunk(&mut self) -> Result<Option<bytes::Bytes>> {
        let limit = silence_limit();
        match tokio::time::timeout(limit, self.response.chunk()).await {
            Ok(chunk) => chunk.map_err(|error| from_reqwest(error, self.response.url(), true)),
            Err(_) => Err(timeout(self.response.url(), Some(limit), true)),
        }
    }
}

impl HubClient {
    pub(super) fn with_url(self, url: &str) -> Result<Self> {
        Ok(Self { url: Some(parse_hub_url(url)?), ..self })
    }

    pub(super) fn with_token(self, token: &str) -> Self {
        Self { token: Some(HubToken(token.into())), ..self }
    }

    pub(super) fn with_policy(self, policy: NodePolicy) -> Self {
        Self { http: HttpClient::with_policy(policy), ..self }
    }

    pub(super) fn file_url(&self, request: &ModelDownload) -> Result<Url> {
        let mut url = match (&self.url, variable("HF_ENDPOINT")) {
            (Some(url), _) => url.clone(),
            (None, Some(url)) => parse_hub_url(&url).map_err(|error| error.at("HF_ENDPOINT"))?,
            (None, None) => parse_hub_url(DEFAULT_URL)?,
        };
        // A revision such as `refs/pr/1` is one segment.
        url.path_segments_mut()
            .map_err(|()| Error::internal("an HTTP URL has no path"))?
            .pop_if_empty()
            .extend(request.repository.split('/'))
            .extend(["resolve", request.revision.as_str()])
            .extend(request.file.split('/'));
        Ok(url)
    }

    pub(super) async fn metadata(&self, url: &Url) -> Result<FileMetadata> {
        let mut len = None;
        let mut checksum = None;
        let mut inspect = |response: &Response| {
            let headers = response.headers();
            let own = response.status().is_success().then_some(headers);
            let is_hub = response.url().origin() == url.origin() || headers.contains_key("x-repo-commit");
            let size = header(headers, "x-linked-size").or_else(|| header(own?, "content-length"));
            let etag = header(headers, "x-linked-etag").or_else(|| header(own.filter(|_| is_hub)?, "etag"));
            len = len.or_else(|| size?.parse::<u64>().ok());
            checksum = checksum.take().or_else(|| Checksum::from_etag(etag?));
            len.is_some() && checksum.is_some()
        };
        self.send(Method::HEAD, url, 0, &mut inspect).await?;
        let len = len.ok_or_else(|| response_error(url, "the hub does not announce the size of the file"))?;
        Ok(FileMetadata { len, checksum })
    }

    /// Requests the content from `offset` on. A server without ranges starts at 0.
    pub(super) async fn body(&self, url: &Url, offset: u64) -> Result<FileBody> {
        let response = self.send(Method::GET, url, offset, &mut |_| false).await?;
        if response.status() != StatusCode::PARTIAL_CONTENT {
            return Ok(FileBody { response, start: 0 });
        }
        let range = header(response.headers(), "content-range");
        let start =
            range.and_then(|range| range.strip_prefix("bytes ")?.split_once('-')?.0.parse::<u64>().ok());
        match start.filter(|start| [0, offset].contains(start)) {
            Some(start) => Ok(FileBody { response, start }),
            None => {
                Err(response_error(url, &format!("the server does not send the range from byte {offset}")))
            }
        }
    }

    /// Sends a request, and follows redirects until `is_enough` accepts one. Returns no response with an error status.
    async fn send(
        &self,
        method: Method,
        first: &Url,
        offset: u64,
        is_enough: &mut (dyn FnMut(&Response) -> bool + Send),
    ) -> Result<Response> {
        let limit = silence_limit();
        let mut url = first.clone();
        let mut authorization = self.authorization().await?;
        for _ in 0..=MAX_REDIRECTS {
            let is_hub = url.origin() == first.origin();
            authorization = authorization.filter(|_| is_hub);
            let client = self.http.for_url(&url).await?;
            // Sizes and ranges must be those of the file, not of a compressed form.
            let mut request = client.request(method.clone(), &url)?.header(ACCEPT_ENCODING, "identity");
            if let Some(value) = &authorization {
                request = request.header(AUTHORIZATION, value.clone());
            }
            if offset > 0 {
                request = request.header(RANGE, format!("bytes={offset}-"));
            }
            let response = tokio::time::timeout(limit, request.send()).await;
            let response = response.map_err(|_| timeout(&url, Some(limit), true))?;
            let response = response.map_err(|error| from_reqwest(error, &url, true))?;
            let next = next_url(&response).transpose()?;
            if next.is_none() && !response.status().is_success() {
                return Err(status_error(&response, is_hub));
            }
            let is_last = is_enough(&response);
            match next {
                Some(next) if !is_last => url = next,
                _ => return Ok(response),
            }
        }
        let message = format!("more than {MAX_REDIRECTS} redirects, the last one to {}", redacted_url(&url));
        Err(Error::new(ErrorKind::Limit, "http.redirects", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("use the final URL"))
    }

    async fn authorization(&self) -> Result<Option<HeaderValue>> {
        let token = match &self.token {
            Some(token) => Some(token.0.clone()),
            None => blocking(|| Ok(variable("HF_TOKEN").or_else(login_token))).await?,
        };
        let Some(token) = token else { return Ok(None) };
        let mut value = HeaderValue::try_from(format!("Bearer {}", token.trim())).map_err(|_| {
            Error::invalid("http.secret", "the token for the hub has characters that a header cannot hold")
                .with_hint("check the variable HF_TOKEN, or log in to the hub again")
        })?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

fn parse_hub_url(text: &str) -> Result<Url> {
    let url = parse_url(text)?;
    if url.query().is_some()
        || url.fragment().is_some()
        || !url.username().is_empty()
        || url.password().is_some()
    {
        return Err(Error::invalid(
            "http.url",
            "the URL of a model hub has a query, a fragment or user info",
        )
        .with_hint("write it as https://host/path, and put a token into the variable HF_TOKEN"));
    }
    Ok(url)
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.trim().is_empty())
}

/// Returns the token that a login with Hugging Face's own client has stored. Blocks.
fn login_token() -> Option<String> {
    let is_on = |flag: String| kailash_core::reading::parse_boolean(&flag) == Some(true);
    if variable("HF_HUB_DISABLE_IMPLICIT_TOKEN").is_some_and(is_on) {
        return None;
    }
    let home =
        variable("HF_HOME").map_or_else(|| user_cache_folder().with_file_name("huggingface"), PathBuf::from);
    let path = variable("HF_TOKEN_PATH").map_or_else(|| home.join("token"), PathBuf::from);
    fs::read_to_string(path).ok().filter(|token| !token.trim().is_empty())
}

fn silence_limit() -> Duration {
    let seconds = variable("HF_HUB_DOWNLOAD_TIMEOUT").and_then(|text| text.trim().parse::<u32>().ok());
    seconds
        .filter(|seconds| *seconds > 0)
        .map_or(DEFAULT_TIMEOUT, |seconds| Duration::from_secs(seconds.into()))
}

fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

pub(super) fn response_error(url: &Url, message: &str) -> Error {
    Error::invalid("model_file.response", message).at(redacted_url(url)).with_hint(
        "try again; if it persists, check that the URL of the hub is that of a Hugging Face hub or mirror",
    )
}

fn status_error(response: &Response, is_hub: bool) -> Error {
    let headers = response.headers();
    let url = response.url();
    let delay = requested_delay(response.status(), headers, &SystemClock::default());
    let delay = delay.or_else(|| until_limit_resets(headers));
    let general = status(response.status(), headers, url, delay, true, false);
    let missing = |message| Error::missing("model_file.missing", message);
    let denied = |message| Error::new(ErrorKind::Denied, "model_file.denied", message);
    let error = match (general.kind(), header(headers, "x-error-code")) {
        _ if !is_hub => return general,
        (ErrorKind::Missing, Some("RevisionNotFound")) => {
            missing("the repository has no such revision").with_hint("name a branch, a tag or a commit")
        }
        (ErrorKind::Missing, _) => missing("the hub has no such file").with_hint(
            "check the repository, the path of the file and the revision; they are case-sensitive",
        ),
        (ErrorKind::Denied, Some("GatedRepo")) => denied("the repository is gated").with_hint(
            "accept its terms on the hub, and put a token of that account into the variable HF_TOKEN",
        ),
        // A hub does not reveal whether a private repository exists.
        (ErrorKind::Denied, _) => denied("the repository does not exist, or the hub denies access to it")
            .with_hint("check its name; a private repository needs a valid token in the variable HF_TOKEN"),
        _ => return general,
    };
    error.at(redacted_url(url)).with_source(general)
}

/// Parses the hub's form of an exhausted rate limit, such as `RateLimit: "resolvers";r=0;t=55`.
fn until_limit_resets(headers: &HeaderMap) -> Option<Duration> {
    let fields: Vec<&str> = header(headers, "ratelimit")?.split(';').map(str::trim).collect();
    let seconds = fields.iter().find_map(|field| field.strip_prefix("t=")?.parse().ok());
    seconds.filter(|_| fields.contains(&"r=0")).map(Duration::from_secs)
}
