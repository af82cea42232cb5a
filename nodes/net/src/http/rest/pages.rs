//! Fetches the pages of a REST resource and builds the `metadata` output.

use std::sync::Arc;

use kailash_core::{
    Map, Result, Value,
    node::{Context, Outputs},
    secrets::mask_urls,
};
use kailash_nodes_kit::output_form::OutputForm;
use reqwest::{Url, header::HeaderMap};

use super::client::Out;
use super::{paginator::Paginator, sdk_metadata::sdk_metadata};
use crate::http::{
    ResponseFormat,
    executor::RequestExecutor,
    pages::{PageBudget, PageStream},
    prepared_request::PreparedRequest,
    response::BufferedResponse,
};

/// The field of an output that reports whether a limit has cut off items.
pub(super) const TRUNCATED: &str = "metadata.truncated";

/// Fetches the pages of a resource one by one.
pub(super) struct RestPages {
    pub(super) executor: Arc<RequestExecutor>,
    pub(super) format: ResponseFormat,
    /// The request template. Its URL is replaced for each page.
    pub(super) request: PreparedRequest,
    /// Computes the URL of the next page. Without it, there is a single page.
    pub(super) paginator: Option<Paginator>,
    /// The URL of the next page; `None` after the last page.
    pub(super) next: Option<Url>,
    pub(super) budget: PageBudget,
    pub(super) form: OutputForm,
    /// The metadata in SDK form, which describes the first page.
    pub(super) metadata: Option<Map>,
    pub(super) last_response: Option<BufferedResponse>,
}

impl PageStream for RestPages {
    async fn next(&mut self, cx: &Context) -> Result<Option<Vec<Value>>> {
        let Some(url) = self.next.take() else { return Ok(None) };
        let response = self.executor.send(PreparedRequest { url, ..self.request.clone() }, cx).await?;
        if self.paginator.as_ref().is_some_and(|paginator| paginator.is_past_the_end(&response)) {
            return Ok(None);
        }
        if !response.status.is_success() {
            return Err(response.status_error(self.request.idempotent, cx));
        }
        self.budget.record_bytes(response.body.len())?;
        response.warn_of_unparsed_json(self.format, cx);
        let data = response.content(self.format)?;
        if self.form.is_sdk() && self.metadata.is_none() {
            self.metadata = Some(sdk_metadata(&response, &self.request, &data));
        }
        let Some(paginator) = &mut self.paginator else {
            let mut items = data.into_list().unwrap_or_else(|data| vec![data]);
            self.budget.record_page(&mut items, false);
            self.last_response = Some(response);
            return Ok(Some(items));
        };
        let Some(mut items) = paginator.items(&response, &data)? else { return Ok(None) };
        let next = paginator.next_url(&response, &data, &items)?;
        if self.budget.record_page(&mut items, next.is_some()) {
            self.next = next;
        }
        self.budget.check_truncation(TRUNCATED, cx)?;
        self.last_response = Some(response);
        Ok(Some(items))
    }

    fn outputs(&self) -> Outputs {
        let mut outputs = Outputs::none(Out::LEN);
        if let Some(response) = &self.last_response {
            outputs.set(Out::STATUS_CODE, response.status.as_u16());
            outputs.set(Out::SUCCESS, response.status.is_success());
            if let Some(metadata) = &self.metadata {
                outputs.set(Out::METADATA, metadata.clone());
                return outputs;
            }
            let mut metadata = metadata(response, &self.request);
            metadata.insert("pages", self.budget.pages);
            metadata.insert("items", self.budget.items);
            metadata.insert("truncated", self.budget.truncated);
            outputs.set(Out::METADATA, metadata);
        }
        outputs
    }
}

/// Builds the `metadata` output for a response.
pub(super) fn metadata(response: &BufferedResponse, request: &PreparedRequest) -> Map {
    let mut map = Map::with_capacity(8);
    let requested = request.url.as_str();
    let url = response.url.to_string();
    let has_secret = mask_urls(requested.to_owned()) != requested;
    map.insert("url", if has_secret { mask_urls(url) } else { url });
    map.insert("method", request.method.as_str());
    map.insert("response_time_ms", response.elapsed.as_secs_f64() * 1e3);
    map.insert("headers", response.headers());
    map.insert("rate_limit", rate_limit(&response.headers));
    map
}

/// Returns the rate limit headers, by lower-case name.
fn rate_limit(headers: &HeaderMap) -> Map {
    let is_rate_limit = |name: &str| {
        name == "retry-after"
            || name.starts_with("ratelimit")
            || name.starts_with("x-ratelimit")
            || name.starts_with("x-rate-limit")
    };
    let matching = headers.iter().filter(|(name, _)| is_rate_limit(name.as_str()));
    matching
        .map(|(name, value)| {
            (name.as_str().into(), String::from_utf8_lossy(value.as_bytes()).into_owned().into())
        })
        .collect()
}
