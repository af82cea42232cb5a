//! The HTTP routes of the service. Each handler is a call or two of its host.

use std::time::Duration;

use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::{get, post, put},
};
use kailash::{prelude::*, workflow::PlaceSection};

use crate::shop::{Approval, Order};

/// How long a customer waits for a quote.
const QUOTE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) fn router(host: Host, quote: Workflow) -> Router {
    Router::new()
        .route("/quotes", post(async move |host, order| give_quote(host, &quote, order).await))
        .route("/orders/{id}", put(book).get(wait_for_receipt).delete(cancel))
        .route("/orders/{id}/approval", post(approve))
        .route("/warm", post(warm))
        .route("/counter", post(start_counter))
        .route("/counter/{member}", post(move_counter))
        .route("/metrics", get(metrics))
        .with_state(host)
}

#[kailash::data]
struct Quote {
    cents: u32,
    /// The member or the worker that has looked up the price.
    priced_by: String,
}

async fn give_quote(State(host): State<Host>, workflow: &Workflow, Json(order): Json<Order>) -> Reply<Quote> {
    // The timeout drops the future, which cancels the run: the quote is then not saved.
    let run = tokio::time::timeout(QUOTE_TIMEOUT, host.execute_async(workflow, Params::from_inputs(order)));
    let late = |_| Error::new(ErrorKind::Timeout, "shop.late", "the quote took too long");
    let (results, _run_id) = run.await.map_err(late)??;

    let quote: Quote = results.read_outputs()?;
    host.monitoring.record("quote_cents", quote.cents.into())?;
    Ok(Json(quote))
}

/// A customer may repeat this request, on any member: the order is booked once.
async fn book(State(host): State<Host>, Path(id): Path<String>, Json(order): Json<Order>) -> Reply<()> {
    host.submit("booking", &id, order).await?;
    Ok(Json(()))
}

async fn approve(
    State(host): State<Host>,
    Path(id): Path<String>,
    Json(approval): Json<Approval>,
) -> Reply<()> {
    Ok(Json(host.run("booking", &id).await?.signal("approval", approval).await?))
}

async fn cancel(State(host): State<Host>, Path(id): Path<String>) -> Reply<()> {
    Ok(Json(host.run("booking", &id).await?.cancel().await?))
}

async fn wait_for_receipt(State(host): State<Host>, Path(id): Path<String>) -> Reply<String> {
    let results = host.run("booking", &id).await?.result().await?;
    Ok(Json(results.read("bill")?))
}

/// Warms all that this member has been asked for, however unlikely its next use is.
async fn warm(State(host): State<Host>) -> Reply<Value> {
    let mut builder = WorkflowBuilder::new("warm");
    let predicted = value!({"operation": "warm_nodes", "auto_execute": true, "confidence_threshold": 0});
    builder.add_node("EdgeWarmingNode", "warm", predicted);

    let (results, _run_id) = host.execute_async(&builder.build(&catalog())?, Params::new()).await?;
    Ok(Json(results.read("warm.warmed_nodes")?))
}

async fn start_counter(State(host): State<Host>) -> Reply<()> {
    let flow = WorkflowBuilder::from_json(include_str!("counter.json"))?.build(host.workflows.registry())?;
    host.placement.deploy(&flow, Map::new(), PlaceSection::new()).await?;
    Ok(Json(()))
}

/// Moves the running counter with its state, and returns its pause in milliseconds.
async fn move_counter(State(host): State<Host>, Path(member): Path<String>) -> Reply<f64> {
    let plan = value!({"operation": "plan_migration", "workloads": ["counter/count"], "target_edge": member});
    let mut builder = WorkflowBuilder::new("move");
    builder.add_node("EdgeMigrationNode", "plan", plan);
    builder.add_node("EdgeMigrationNode", "move", value!({"operation": "execute_migration"}));
    builder.connect("plan.migration_id", "move.migration_id");

    let (results, _run_id) = host.execute_async(&builder.build(&catalog())?, Params::new()).await?;
    Ok(Json(results.read("move.result.moved.0.pause_ms")?))
}

async fn metrics(State(host): State<Host>) -> Result<String, Failure> {
    Ok(host.metrics.text().await?)
}

type Reply<T> = Result<Json<T>, Failure>;

/// An error of Kailash as a response. Its kind decides the status.
struct Failure(Error);

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.kind().http_status());
        (status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), self.0.to_string()).into_response()
    }
}
