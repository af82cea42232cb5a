//! Reports the entries of a listing that cannot be read, beside those that can.

use std::{collections::BTreeMap, fmt::Display};

use axum::{http::StatusCode, response::Response};
use kailash_core::Error;
use kailash_edge::orchestration::Failure;
use serde_json::{Value as Json, json};

use super::{problem::Problem, run_response::json_response};

/// Responds with `listing`, which gets the member `unreadable` if there are such entries.
pub(super) fn listing_response(
    mut listing: Json,
    unreadable: &[(impl Display, Error)],
) -> Result<Response, Problem> {
    for (name, error) in unreadable {
        listing["unreadable"][name.to_string()] = json!(Failure::from(error));
    }
    json_response(StatusCode::OK, &listing)
}

/// The entries of a listing that cannot be read, by name, with the reasons.
pub(crate) type Unreadable = BTreeMap<String, Failure>;
