//! Handlers for the dead letters of a flow on this host. The command line reads a local folder with the same types.

use std::cell::Cell;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{
    Error, Text, Value,
    exec::Timestamp,
    json::Lenient,
    secrets::{mask_data, mask_message},
};
use kailash_host_base::keys::Scope::{Execute, Manage, Read};
use kailash_runtime::{DeadLetters, FailedItem, task};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{DeployedFlow, flow_in_path, tap::check_may_tap};
use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    openapi::{Operation, workflow_in_path},
    path::{PathParams, page_limit, parse_query},
    problem::Problem,
    route::Route,
    run_response::{REDACTED_MESSAGE, json_response},
    state::App,
};

const DEFAULT_PAGE_LETTERS: usize = 100;
const MAX_PAGE_LETTERS: usize = 1000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/dead-letters/flows/{name}", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listFlowLetters", "List the dead letters of a flow on this host")
                .with(flow_in_path)
                .query::<ListQuery>()
                .returns::<FlowLetterList>(200, "A page of dead letters, without their items.")
        }),
        Route::get("/dead-letters/flows/{name}/{id}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getFlowLetter", "Get a dead letter of a flow, with its item")
                .with(letter_in_path)
                .returns::<FlowLetter>(200, "The dead letter.")
        }),
        Route::put("/dead-letters/flows/{name}/{id}", edit).access(Manage, ByWorkflow).describe(|api| {
            api.named("editFlowLetter", "Replace the item of a dead letter")
                .with(letter_in_path)
                .body::<EditRequest>()
                .returns_empty(204, "The item was replaced.")
        }),
        Route::delete("/dead-letters/flows/{name}/{id}", remove).access(Manage, ByWorkflow).describe(|api| {
            api.named("removeFlowLetter", "Delete a dead letter of a flow")
                .with(letter_in_path)
                .returns_empty(204, "The dead letter was deleted.")
        }),
        Route::post("/dead-letters/flows/{name}/{id}/retry", retry).access(Execute, ByWorkflow).describe(
            |api| {
                api.named("retryFlowLetter", "Send a dead letter to its node again")
                    .with(letter_in_path)
                    .returns_empty(204, "The node takes it within a second, or at its next start.")
            },
        ),
    ]
}

fn letter_in_path(api: Operation) -> Operation {
    api.with(workflow_in_path)
        .path::<String>("id", "The id of the dead letter.")
        .error(404, "There is no such flow or dead letter.")
}

/// The query parameters of a listing.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    /// `next` of the previous page.
    after: Option<String>,
    /// The maximum number of dead letters in the page.
    #[schemars(range(min = 1, max = MAX_PAGE_LETTERS), extend("default" = DEFAULT_PAGE_LETTERS))]
    limit: Option<usize>,
}

/// The new item of a dead letter.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "EditedFlowLetter")]
struct EditRequest {
    /// The item. A secret that is left as `***` keeps its value.
    item: Json,
}

/// A page of the dead letters of a flow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FlowLetters")]
#[non_exhaustive]
pub struct FlowLetterList {
    /// Ordered by id, which for one node is the order of their failure.
    pub dead_letters: Vec<FlowLetter>,
    /// The `after` of the next page, or null on the last.
    pub next: Option<Text>,
}

impl FlowLetterList {
    /// Reads at most `limit` letters whose ids follow `after`. Blocks.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub fn read(letters: &DeadLetters, after: &str, limit: usize) -> Result<Self, Error> {
        let mut ids = letters.ids()?;
        ids.retain(|id| id.as_str() > after);
        let has_more = ids.len() > limit;
        ids.truncate(limit);
        let read = |id: &Text| match letters.get(id) {
            Ok(letter) => Some(FlowLetter::without_item(&letter)),
            // It was sent again or deleted in the meantime.
            Err(error) if error.code() == "dead_letter.unknown" => None,
            Err(error) => {
                let error = format!("cannot be read: {}", error.message());
                Some(FlowLetter { id: id.clone(), node: None, failed_at: None, error, item: None })
            }
        };
        let dead_letters = ids.iter().filter_map(read).collect();
        Ok(Self { dead_letters, next: ids.pop().filter(|_| has_more) })
    }
}

/// An item on which a node of a flow has failed for good.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FlowLetter")]
#[non_exhaustive]
pub struct FlowLetter {
    /// The id.
    pub id: Text,
    /// The node that has failed; null if the letter is damaged.
    pub node: Option<Text>,
    /// When it has failed; null if the letter is damaged.
    pub failed_at: Option<Timestamp>,
    /// Why it has failed, or why the letter cannot be read.
    pub error: String,
    /// The item, with secrets as `***`. For a node with several inputs, their values by name. Absent in lists, and
    /// for a key that may not tap the flow.
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Json>,
}

impl FlowLetter {
    fn without_item(letter: &FailedItem) -> Self {
        Self {
            id: letter.id.clone(),
            node: Some(letter.node.clone()),
            failed_at: Some(letter.failed_at),
            error: mask_message(letter.error.to_string()),
            item: None,
        }
    }

    /// Reads the letter `id`. Blocks.
    ///
    /// # Errors
    /// As [`DeadLetters::get`].
    pub fn read(letters: &DeadLetters, id: &str) -> Result<Self, Error> {
        let letter = letters.get(id)?;
        Ok(Self { item: Some(to_json(&mask_data(&letter.item))), ..Self::without_item(&letter) })
    }

    /// Replaces the item of the letter `id`. A secret that is still masked keeps its value. Blocks.
    ///
    /// # Errors
    /// As [`DeadLetters::edit`].
    pub fn edit(letters: &DeadLetters, id: &str, mut item: Json) -> Result<(), Error> {
        let stored = letters.get(id)?.item;
        unmask(&mut item, &to_json(&mask_data(&stored)), &to_json(&stored));

        let item = serde_json::from_value::<Value>(item);
        letters.edit(id, item.map_err(|error| Error::invalid("dead_letter.item", error.to_string()))?)
    }

    /// Removes the message, which may quote the item, unless `caller` may read those.
    fn redact(&mut self, caller: &Caller) {
        if !caller.can_see_outputs() {
            REDACTED_MESSAGE.clone_into(&mut self.error);
        }
    }
}

fn to_json(item: &Value) -> Json {
    json!(Lenient(item, &Cell::new(0)))
}

/// Gives each part of `edited` that is still as it was `shown` its `stored` value.
fn unmask(edited: &mut Json, shown: &Json, stored: &Json) {
    if *edited == *shown {
        edited.clone_from(stored);
    } else if let Some(map) = edited.as_object_mut() {
        for (key, value) in map {
            unmask(value, &shown[key.as_str()], &stored[key.as_str()]);
        }
    } else if let Some(list) = edited.as_array_mut() {
        for (index, value) in list.iter_mut().enumerate() {
            unmask(value, &shown[index], &stored[index]);
        }
    }
}

/// Runs `operation` on the dead letters of the flow `name`, on a thread that may block.
async fn with_letters<T: Send + 'static>(
    app: &App,
    name: &str,
    operation: impl FnOnce(&DeadLetters) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let letters = DeployedFlow::named(&app.0.host, name).dead_letters()?;
    task::blocking(move || operation(&letters)).await
}

async fn list(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    query: Result<Query<ListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let ListQuery { after, limit } = parse_query(query)?;
    let after = after.unwrap_or_default();
    let limit = page_limit(limit, DEFAULT_PAGE_LETTERS, MAX_PAGE_LETTERS)?;
    let mut page =
        with_letters(&app, &name, move |letters| FlowLetterList::read(letters, &after, limit)).await?;
    for letter in &mut page.dead_letters {
        letter.redact(&caller);
    }
    json_response(StatusCode::OK, &page)
}

async fn get(
    caller: Caller,
    State(app): State<App>,
    PathParams((name, id)): PathParams<(String, String)>,
) -> Result<Response, Problem> {
    let mut letter = with_letters(&app, &name, move |letters| FlowLetter::read(letters, &id)).await?;
    letter.redact(&caller);
    if check_may_tap(&app.0.host, &caller, &name).is_err() {
        letter.item = None;
    }
    json_response(StatusCode::OK, &letter)
}

async fn edit(
    State(app): State<App>,
    PathParams((name, id)): PathParams<(String, String)>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let EditRequest { item } = content.json()?;
    with_letters(&app, &name, move |letters| FlowLetter::edit(letters, &id, item)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn remove(
    State(app): State<App>,
    PathParams((name, id)): PathParams<(String, String)>,
) -> Result<Response, Problem> {
    with_letters(&app, &name, move |letters| letters.remove(&id)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn retry(
    State(app): State<App>,
    PathParams((name, id)): PathParams<(String, String)>,
) -> Result<Response, Problem> {
    with_letters(&app, &name, move |letters| letters.resend(&id)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
