//! The extractor for path parameters.

use axum::{
    extract::{FromRequestParts, Path as Raw},
    http::request::Parts,
};
use kailash_core::Error;
use serde::de::DeserializeOwned;

use super::{app::App, problem::Problem};

/// The parameters of a path. Rejects invalid UTF-8 with a problem response.
pub(super) struct PathParams<T>(pub(super) T);

impl<T: DeserializeOwned + Send> FromRequestParts<App> for PathParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Problem> {
        let result = Raw::<T>::from_request_parts(parts, app).await;
        let Raw(params) = result.map_err(|error| Error::invalid("http.utf8", error.body_text()))?;
        Ok(Self(params))
    }
}
