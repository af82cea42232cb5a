//! Computes the URL of the next page from the responses so far, without any I/O.

use std::collections::HashSet;

use bytes::Bytes;
use kailash_core::{Error, Result, Value};
use reqwest::{StatusCode, Url};

use super::{
    link,
    pagination::{PageKind, Pagination},
};
use crate::http::{
    error::redacted_url,
    pages::repeated_page,
    parts::{dot_path, scalar_text},
    response::BufferedResponse,
};

/// The pagination state of one request.
pub(super) struct Paginator {
    config: Pagination,
    /// The URL without the parameter that selects the page.
    base: Url,
    /// The page number, or the item offset.
    position: u64,
    /// The largest number of items in a page so far.
    max_page_len: usize,
    /// The URLs that have been requested.
    seen: HashSet<String>,
    /// The body of the previous page.
    last_body: Bytes,
    /// Whether the previous page had fewer items than an earlier one, so it was probably the last.
    was_short: bool,
    /// The items of the first and of the previous page. Some services return one of these for a page number past the
    /// end.
    first_items: Vec<Value>,
    last_items: Vec<Value>,
}

impl Paginator {
    /// Creates a paginator for the resource at `base`.
    pub(super) fn new(config: Pagination, mut base: Url) -> Self {
        if let Some((name, size)) = config.size_param() {
            set_param(&mut base, name, &size.to_string());
        }
        let position = if config.kind == PageKind::Page { config.first_page.unwrap_or(1) } else { 0 };
        Self {
            config,
            base,
            position,
            max_page_len: 0,
            seen: HashSet::new(),
            last_body: Bytes::new(),
            was_short: false,
            first_items: Vec::new(),
            last_items: Vec::new(),
        }
    }

    /// Returns the URL of the first page.
    pub(super) fn first_url(&mut self) -> Url {
        let url = self.numbered_url();
        self.seen.insert(url.to_string());
        url
    }

    fn numbered_url(&self) -> Url {
        let mut url = self.base.clone();
        let name = match self.config.kind {
            PageKind::Page => self.config.page_param.as_deref().unwrap_or("page"),
            PageKind::Offset => self.config.offset_param.as_deref().unwrap_or("offset"),
            PageKind::Cursor | PageKind::Link => return url,
        };
        set_param(&mut url, name, &self.position.to_string());
        url
    }

    /// Returns whether `response` only reports that the page does not exist, so the previous page was the last.
    pub(super) fn is_past_the_end(&self, response: &BufferedResponse) -> bool {
        let is_end = match (self.config.kind, response.status) {
            (PageKind::Page, StatusCode::NOT_FOUND) => true,
            (PageKind::Page, StatusCode::BAD_REQUEST) if is_invalid_page(response) => true,
            _ if self.was_short && is_out_of_range(response) => true,
            (PageKind::Page | PageKind::Offset, status) => {
                self.config.end_statuses.contains(&status.as_u16())
            }
            _ => false,
        };
        is_end && self.max_page_len > 0
    }

    /// Extracts the items from `data`, the body of `response`. Returns `None` if it follows a short page and is not a
    /// new page.
    ///
    /// # Errors
    /// Kind `Invalid`, code `http.items`, if there is no list.
    pub(super) fn items(&self, response: &BufferedResponse, data: &Value) -> Result<Option<Vec<Value>>> {
        let items = self.extract_items(response, data);
        match self.was_short {
            true => Ok(items.ok().filter(|items| *items != self.last_items && *items != self.first_items)),
            false => items.map(Some),
        }
    }

    fn extract_items(&self, response: &BufferedResponse, data: &Value) -> Result<Vec<Value>> {
        let invalid = |message: String| {
            Error::invalid("http.items", message)
                .with_hint("set `items_path` to the location of the items in a response")
                .at(redacted_url(&response.url))
        };
        let path = self.config.items_path.as_deref().unwrap_or_default();
        let value = dot_path(path)
            .resolve(data)
            .map_err(|segment| invalid(format!("the response has no `{segment}` of `{path}`")))?;
        match value {
            // Some services return null instead of an empty list.
            Value::Null => Ok(Vec::new()),
            Value::Array(array) => {
                Ok((0..array.len()).filter_map(|index| array.numbers().get(index)).collect())
            }
            other => other.into_list().map_err(|other| {
                invalid(format!("the items of the response are {}, not a list", other.kind()))
            }),
        }
    }

    /// Returns the URL of the page after `response`, which contained `items`. Returns `None` after the last page.
    ///
    /// # Errors
    /// Kind `Conflict`, code `http.pages_repeat`, for a repeated page; kind `Invalid`, codes `http.cursor` and
    /// `http.link`.
    pub(super) fn next_url(
        &mut self,
        response: &BufferedResponse,
        data: &Value,
        items: &[Value],
    ) -> Result<Option<Url>> {
        let next = match self.config.kind {
            PageKind::Page | PageKind::Offset => self.next_number(response, items)?,
            PageKind::Cursor => self.next_cursor(response, data)?,
            PageKind::Link => self.next_link(response, data)?,
        };
        match &next {
            Some(url) if !self.seen.insert(url.to_string()) => {
                Err(repeated_page().at(redacted_url(&response.url)))
            }
            _ => Ok(next),
        }
    }

    fn next_number(&mut self, response: &BufferedResponse, items: &[Value]) -> Result<Option<Url>> {
        let count = items.len();
        // A service that ignores the parameter returns the same page forever.
        if count > 0 && self.last_body == response.body {
            return Err(repeated_page()
                .at(redacted_url(&response.url))
                .with_hint("check that the service supports the page or offset parameter"));
        }
        self.last_body = response.body.clone();
        if self.max_page_len == 0 {
            self.first_items = items.to_vec();
        }
        self.last_items = items.to_vec();
        // A short page is not always the last one, because a service may filter items after it has paginated them.
        self.was_short = count < self.max_page_len;
        let is_last = self.config.short_page_ends
            && (self.was_short || self.config.page_size.is_some_and(|size| count < size as usize));
        self.max_page_len = self.max_page_len.max(count);
        self.position += if self.config.kind == PageKind::Page { 1 } else { count as u64 };
        Ok((count > 0 && !is_last).then(|| self.numbered_url()))
    }

    fn next_cursor(&self, response: &BufferedResponse, data: &Value) -> Result<Option<Url>> {
        let path = self.config.cursor_path.as_deref().unwrap_or_default();
        let Some(cursor) =
            text_at(path, data, "http.cursor").map_err(|error| error.at(redacted_url(&response.url)))?
        else {
            return Ok(None);
        };
        let mut url = self.base.clone();
        set_param(&mut url, self.config.cursor_param.as_deref().unwrap_or("cursor"), &cursor);
        Ok(Some(url))
    }

    fn next_link(&self, response: &BufferedResponse, data: &Value) -> Result<Option<Url>> {
        let target = match &self.config.next_path {
            Some(path) => {
                text_at(path, data, "http.link").map_err(|error| error.at(redacted_url(&response.url)))?
            }
            None => link::next_target(&response.headers),
        };
        let Some(target) = target else { return Ok(None) };
        let url = response.url.join(&target).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        url.map(Some).ok_or_else(|| {
            Error::invalid("http.link", "the link to the next page is not an http or https URL")
                .at(redacted_url(&response.url))
        })
    }
}

/// Returns whether `response` is typical of a page number past the last page.
fn is_out_of_range(response: &BufferedResponse) -> bool {
    matches!(response.status.as_u16(), 400 | 404 | 410 | 416 | 422)
        || response.status.is_success() && response.body.is_empty()
}

/// Returns whether WordPress reports a page number that is too high, with a code such as
/// `rest_post_invalid_page_number`.
fn is_invalid_page(response: &BufferedResponse) -> bool {
    let error = Value::from_external_json(&response.body).unwrap_or_default();
    error.get("code").and_then(Value::as_str).is_some_and(|code| code.ends_with("_invalid_page_number"))
}

/// Returns the text at `path`, or `None` if it is missing, null or empty.
fn text_at(path: &str, data: &Value, code: &'static str) -> Result<Option<String>> {
    let Ok(value) = dot_path(path).resolve(data) else { return Ok(None) };
    // Some services return `false` if there is no next page.
    if value == Value::Bool(false) {
        return Ok(None);
    }
    let text = scalar_text(&value, || Error::invalid(code, format!("`{path}`")))?;
    Ok(text.filter(|text| !text.is_empty()))
}

/// Sets the query parameter `name`, replacing all its previous values.
pub(super) fn set_param(url: &mut Url, name: &str, value: &str) {
    let others: Vec<(String, String)> = url
        .query_pairs()
        .filter(|(other, _)| other != name)
        .map(|(name, value)| (name.into(), value.into()))
        .collect();
    url.query_pairs_mut().clear().extend_pairs(others).append_pair(name, value);
}
