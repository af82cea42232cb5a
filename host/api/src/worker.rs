//! The health and metrics endpoints of a worker.

use std::{net::SocketAddr, sync::Arc};

use axum::{Router, extract::State, response::Response, routing::get};
use kailash_core::Result;
use kailash_host_base::metrics::WorkerMetrics;
use kailash_runtime::WorkerStats;

use crate::{
    Listener,
    problem::Problem,
    system::{health, openmetrics},
};

impl Listener {
    /// Serves `/health` and `/metrics` of a worker on `address`, without authentication. They expose queue names, but
    /// no task data.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn of_worker(address: SocketAddr, stats: WorkerStats) -> Result<Self> {
        let metrics = Arc::new(WorkerMetrics::new(stats));
        let router = Router::new().route("/health", get(health)).route("/metrics", get(serve_metrics));
        Self::without_host(address, router.with_state(metrics)).await
    }
}

async fn serve_metrics(State(metrics): State<Arc<WorkerMetrics>>) -> Result<Response, Problem> {
    Ok(openmetrics(metrics.text()?))
}
