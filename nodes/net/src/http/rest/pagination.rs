//! The `pagination` config of `RESTClient`.

use kailash_core::{node::Role, validate::Issue};
use schemars::JsonSchema;
use serde::Deserialize;

/// The pagination scheme of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PageKind {
    /// Pages are numbered.
    Page,
    /// A page starts at an item offset. The offset advances by the number of items received.
    Offset,
    /// Each response contains a cursor for the next request.
    Cursor,
    /// Each response contains the URL of the next page, in the `Link` header (RFC 8288) or in its body.
    Link,
}

/// The pagination settings for a service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pagination {
    /// The pagination scheme of the service.
    #[serde(rename = "type")]
    pub kind: PageKind,
    /// The location of the items in a response, as a dot path. Defaults to the whole response. A name with dots needs
    /// no quotes if the path is unambiguous; otherwise use brackets: `d['odata.items']`.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub items_path: Option<String>,
    /// The query parameter for the page number. Defaults to `page`.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub page_param: Option<String>,
    /// The number of the first page. Defaults to 1.
    #[serde(default)]
    pub first_page: Option<u64>,
    /// The query parameter for the number of items to skip. Defaults to `offset`.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub offset_param: Option<String>,
    /// The query parameter for the cursor. Defaults to `cursor`.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub cursor_param: Option<String>,
    /// The location of the next cursor in a response, as a dot path. A missing, null or empty cursor ends the
    /// pagination.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub cursor_path: Option<String>,
    /// The location of the next page's URL in a response, as a dot path. It is used instead of the `Link` header.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub next_path: Option<String>,
    /// The query parameter for `page_size`. Defaults to `per_page` for the type `page`, and to `limit` for all others.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub limit_param: Option<String>,
    /// The number of items to request per page. By default, the service decides.
    #[serde(default)]
    pub page_size: Option<u32>,
    /// Whether a numbered page with fewer than `page_size` items is the last one, so that no further page is requested.
    /// Set it for services that always return full pages. Otherwise, an empty or missing page ends the pagination.
    #[serde(default)]
    pub short_page_ends: bool,
    /// Statuses that mark the end of the pages, for services that return an error such as 400 after the last page. For
    /// the type `page`, status 404 and the corresponding WordPress error always do.
    #[serde(default)]
    pub end_statuses: Vec<u16>,
    /// The number of pages after which to stop, and to set `metadata.truncated`. If omitted, more than 1,000 pages fail the
    /// node, unless the workflow reads that field.
    #[serde(default)]
    pub max_pages: Option<u32>,
    /// The number of items after which to stop, and to set `metadata.truncated`. If omitted, more than 100,000 items fail the
    /// node, unless the workflow reads that field.
    #[serde(default)]
    pub max_items: Option<u64>,
    /// The maximum total size of the pages in bytes, after decompression, when they are collected into a list. It does
    /// not apply to a stream.
    #[serde(default = "max_total_bytes")]
    pub max_total_bytes: u64,
    /// Origins other than that of the base URL to which links and redirects may lead, as `https://host`. Credentials
    /// are not sent to them.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub allowed_origins: Vec<String>,
}

fn max_total_bytes() -> u64 {
    256 << 20
}

impl Pagination {
    /// Returns the issues of this config.
    pub(super) fn issues(&self) -> Vec<Issue> {
        let mut issues = Vec::new();
        let mut report = |name: &str, message: String| {
            let issue = Issue::error("http.pagination", message);
            issues.push(issue.at(format!("config.pagination.{name}")));
        };
        let fields = [
            ("page_param", self.page_param.is_some(), self.kind == PageKind::Page),
            ("first_page", self.first_page.is_some(), self.kind == PageKind::Page),
            ("offset_param", self.offset_param.is_some(), self.kind == PageKind::Offset),
            ("cursor_param", self.cursor_param.is_some(), self.kind == PageKind::Cursor),
            ("cursor_path", self.cursor_path.is_some(), self.kind == PageKind::Cursor),
            ("next_path", self.next_path.is_some(), self.kind == PageKind::Link),
        ];
        for (name, is_set, applies) in fields {
            if is_set && !applies {
                report(name, format!("{name} does not apply to this pagination type"));
            }
        }
        let is_numbered = matches!(self.kind, PageKind::Page | PageKind::Offset);
        if !self.end_statuses.is_empty() && !is_numbered {
            report("end_statuses", "end_statuses needs numbered pages".to_owned());
        }
        if let Some(status) = self.end_statuses.iter().find(|status| !(400..500).contains(*status)) {
            report("end_statuses", format!("{status} is not a status from 400 to 499"));
        }
        if self.kind == PageKind::Cursor && self.cursor_path.is_none() {
            report("cursor_path", "cursor pagination needs cursor_path".to_owned());
        }
        if self.short_page_ends && !(self.page_size.is_some() && is_numbered) {
            report("short_page_ends", "short_page_ends needs numbered pages and page_size".to_owned());
        }
        let counts = [
            ("page_size", self.page_size == Some(0)),
            ("max_pages", self.max_pages == Some(0)),
            ("max_items", self.max_items == Some(0)),
        ];
        for (name, is_zero) in counts {
            if is_zero {
                report(name, format!("{name} must be at least 1"));
            }
        }
        issues
    }

    /// Returns the query parameter for the page size and its value.
    pub(super) fn size_param(&self) -> Option<(&str, u32)> {
        let default = if self.kind == PageKind::Page { "per_page" } else { "limit" };
        self.page_size.map(|size| (self.limit_param.as_deref().unwrap_or(default), size))
    }
}
