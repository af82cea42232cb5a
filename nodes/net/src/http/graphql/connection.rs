//! Reads a GraphQL connection page by page (GraphQL Cursor Connections Specification, Relay).

use std::{collections::HashSet, sync::Arc};

use kailash_core::{
    Error, Map, Result, Value,
    node::{Context, Outputs, Role},
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::node::Out;
use super::node::{GraphQlRequest, GraphQlService};
use crate::http::{
    pages::{PageBudget, PageStream, repeated_page},
    parts::dot_path,
};

/// The pagination of a connection. The query must have variables for the page size and the cursor, and must select
/// `pageInfo { hasNextPage endCursor }`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConnectionPages {
    /// The location of the connection in the data, as a dot path. The items are its `nodes`, or the `node` of each of
    /// its `edges`.
    #[schemars(transform = Role::Data)]
    pub connection_path: String,
    /// The number of items to request per page.
    #[serde(default = "page_size")]
    pub page_size: u32,
    /// The query variable for the page size.
    #[serde(default = "first_variable")]
    #[schemars(transform = Role::Data)]
    pub first_variable: String,
    /// The query variable for the cursor after which a page starts.
    #[serde(default = "after_variable")]
    #[schemars(transform = Role::Data)]
    pub after_variable: String,
    /// The number of pages after which to stop, and to set `page_info.truncated`. If omitted, more than 1,000 pages fail the
    /// node, unless the workflow reads that field.
    #[serde(default)]
    pub max_pages: Option<u32>,
    /// The number of items after which to stop, and to set `page_info.truncated`. If omitted, more than 100,000 items fail the
    /// node, unless the workflow reads that field.
    #[serde(default)]
    pub max_items: Option<u64>,
    /// The maximum total size of the pages in bytes, after decompression, when they are collected into a list. It does
    /// not apply to a stream.
    #[serde(default = "max_total_bytes")]
    pub max_total_bytes: u64,
}

/// The field of an output that reports whether a limit has cut off items.
pub(super) const TRUNCATED: &str = "page_info.truncated";

fn page_size() -> u32 {
    100
}

fn first_variable() -> String {
    "first".into()
}

fn after_variable() -> String {
    "after".into()
}

fn max_total_bytes() -> u64 {
    256 << 20
}

impl ConnectionPages {
    /// Returns the issues of this config.
    pub(super) fn issues(&self) -> Vec<Issue> {
        let counts = [
            ("page_size", self.page_size == 0),
            ("max_pages", self.max_pages == Some(0)),
            ("max_items", self.max_items == Some(0)),
        ];
        let invalid = counts.into_iter().filter(|(_, is_zero)| *is_zero);
        invalid
            .map(|(name, _)| {
                let issue = Issue::error("graphql.pagination", format!("{name} must be at least 1"));
                issue.at(format!("config.pagination.{name}"))
            })
            .collect()
    }

    /// Checks that `query` has the cursor variable.
    ///
    /// # Errors
    /// Kind `Invalid`, code `graphql.pagination`.
    pub(super) fn check_query(&self, query: &str) -> Result<()> {
        if query.contains(&format!("${}", self.after_variable)) {
            return Ok(());
        }
        let message = format!(
            "the query has no variable `${}`, so it can only return its first page",
            self.after_variable
        );
        Err(Error::invalid("graphql.pagination", message)
            .at("query")
            .with_hint("set `after_variable` to the name of the cursor variable"))
    }
}

/// Fetches the pages of a connection one by one.
pub(super) struct ConnectionReader {
    client: Arc<GraphQlService>,
    config: ConnectionPages,
    request: GraphQlRequest,
    budget: PageBudget,
    finished: bool,
    cursor: Value,
    seen: HashSet<String>,
    extensions: Value,
}

impl ConnectionReader {
    /// Creates a reader for the pages of `request`. `bytes_left` limits their total size.
    pub(super) fn new(
        client: Arc<GraphQlService>,
        config: ConnectionPages,
        request: GraphQlRequest,
        bytes_left: Option<u64>,
    ) -> Self {
        Self {
            client,
            request,
            budget: PageBudget::new(config.max_pages, config.max_items, bytes_left),
            config,
            finished: false,
            cursor: Value::Null,
            seen: HashSet::new(),
            extensions: Value::Null,
        }
    }

    fn invalid_connection(&self, message: String) -> Error {
        Error::invalid("graphql.connection", message).at(format!("data.{}", self.config.connection_path))
    }

    /// Returns the cursor of the next page, if there is one.
    fn next_cursor(&self, connection: &Value) -> Result<Option<String>> {
        let Some(info) = connection.get("pageInfo").filter(|info| info.as_map().is_some()) else {
            return Err(self
                .invalid_connection("the connection has no `pageInfo`".to_owned())
                .with_hint("select `pageInfo { hasNextPage endCursor }` in the query"));
        };
        match info.get("hasNextPage").and_then(Value::as_bool) {
            Some(false) => return Ok(None),
            Some(true) => {}
            None => return Err(self.invalid_connection("`pageInfo` has no `hasNextPage`".to_owned())),
        }
        let cursor = info.get("endCursor").and_then(Value::as_str).filter(|cursor| !cursor.is_empty());
        cursor
            .map(|cursor| Some(cursor.to_owned()))
            .ok_or_else(|| self.invalid_connection("`pageInfo` has no `endCursor`".to_owned()))
    }
}

fn connection_items(connection: &Value) -> Option<Vec<Value>> {
    if let Some(nodes) = connection.get("nodes").and_then(Value::as_list) {
        return Some(nodes.to_vec());
    }
    let edges = connection.get("edges").and_then(Value::as_list)?;
    Some(edges.iter().filter_map(|edge| edge.get("node").cloned()).collect())
}

impl PageStream for ConnectionReader {
    async fn next(&mut self, cx: &Context) -> Result<Option<Vec<Value>>> {
        if self.finished {
            return Ok(None);
        }
        let mut variables = self.request.variables.clone();
        variables.insert(self.config.first_variable.as_str(), self.config.page_size);
        variables.insert(self.config.after_variable.as_str(), self.cursor.clone());
        let (reply, bytes) = self.client.send(&self.request, variables, cx).await?;
        if let Some(error) = reply.to_error(true) {
            return Err(error);
        }
        self.budget.record_bytes(bytes)?;
        let path = &self.config.connection_path;
        let connection = dot_path(path)
            .resolve(&reply.data)
            .map_err(|segment| self.invalid_connection(format!("the data has no `{segment}` of `{path}`")))?;
        let mut items = connection_items(&connection).ok_or_else(|| {
            self.invalid_connection("the connection has neither `nodes` nor `edges`".to_owned())
        })?;
        let next = self.next_cursor(&connection)?;
        let has_more = self.budget.record_page(&mut items, next.is_some());
        self.budget.check_truncation(TRUNCATED, cx)?;
        self.finished = !has_more;
        if let Some(cursor) = next {
            if !self.seen.insert(cursor.clone()) {
                let hint = "check that the query passes its cursor variable to the connection";
                return Err(repeated_page().with_hint(hint));
            }
            self.cursor = cursor.into();
        }
        self.extensions = reply.extensions;
        Ok(Some(items))
    }

    fn outputs(&self) -> Outputs {
        let mut outputs = Outputs::none(Out::METADATA);
        outputs.set(Out::ERRORS, Value::list(Vec::new()));
        outputs.set(Out::EXTENSIONS, self.extensions.clone());
        outputs.set(Out::SUCCESS, true);
        let mut info = Map::with_capacity(4);
        info.insert("pages", self.budget.pages);
        info.insert("items", self.budget.items);
        info.insert("truncated", self.budget.truncated);
        info.insert("end_cursor", self.cursor.clone());
        outputs.set(Out::PAGE_INFO, info);
        outputs
    }
}
