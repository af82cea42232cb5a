//! Extracts path and query parameters, and resolves run ids.

use axum::{
    extract::{FromRequestParts, Path as Raw, Query, rejection::QueryRejection},
    http::request::Parts,
};
use kailash_core::{Error, RunId};
use serde::de::DeserializeOwned;

use crate::{openapi::Operation, problem::Problem, state::App};

/// The parameters of a path. Rejects invalid UTF-8 with a problem response.
pub(crate) struct PathParams<T>(pub(crate) T);

impl<T: DeserializeOwned + Send> FromRequestParts<App> for PathParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Problem> {
        let result = Raw::<T>::from_request_parts(parts, app).await;
        let Raw(params) = result.map_err(|error| Error::invalid("http.utf8", error.body_text()))?;
        Ok(Self(params))
    }
}

/// Parses the run id in a path.
fn parse_run_id(text: &str) -> Result<RunId, Problem> {
    Ok(text.parse::<RunId>()?)
}

/// Returns the run that `path` has in place of the `{run}` of its `route`.
pub(crate) fn run_of(route: &str, path: &str) -> Option<RunId> {
    route.split('/').zip(path.split('/')).find(|(part, _)| *part == "{run}")?.1.parse().ok()
}

/// Parses the run id in a path and syncs the run, which another host may have just started.
pub(crate) async fn resolve_run(app: &App, text: &str) -> Result<RunId, Problem> {
    let run = parse_run_id(text)?;
    app.0.host.runs.discover(run).await?;
    Ok(run)
}

/// Converts the rejection of a query into a problem.
pub(crate) fn parse_query<T>(query: Result<Query<T>, QueryRejection>) -> Result<T, Problem> {
    match query {
        Ok(Query(query)) => Ok(query),
        Err(error) => Err(Error::invalid("http.query", error.body_text()).into()),
    }
}

/// Returns the requested page size or the default, and rejects a size that is out of range.
pub(crate) fn page_limit(requested: Option<usize>, default: usize, max: usize) -> Result<usize, Problem> {
    match requested.unwrap_or(default) {
        limit if (1..=max).contains(&limit) => Ok(limit),
        _ => Err(Error::invalid("http.query", format!("the page size must be from 1 to {max}"))
            .at("limit")
            .into()),
    }
}

/// Describes the path parameter `run`.
pub(crate) fn run_in_path(api: Operation) -> Operation {
    api.path::<RunId>("run", "The run id.").error(404, "There is no such run.")
}
