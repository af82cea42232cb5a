//! What a worker tells of itself: that it lives, and what it counts.

use std::{net::SocketAddr, sync::Arc};

use axum::{Router, extract::State, response::Response, routing::get};
use kailash_core::Result;
use kailash_runtime::WorkerStats;

use super::{
    Listener,
    problem::Problem,
    system::{health, openmetrics},
};
use crate::host::WorkerMetrics;

impl Listener {
    /// `/health` and `/metrics` of a worker, for anybody who reaches `address`: they name its queues, and nothing that
    /// passes through them.
    ///
    /// # Errors
    /// An address that cannot be bound.
    pub async fn of_worker(address: SocketAddr, figures: WorkerStats) -> Result<Self> {
        let metrics = Arc::new(WorkerMetrics::new(figures));
        let router = Router::new().route("/health", get(health)).route("/metrics", get(told));
        Self::open(address, router.with_state(metrics)).await
    }
}

async fn told(State(metrics): State<Arc<WorkerMetrics>>) -> Result<Response, Problem> {
    Ok(openmetrics(metrics.text()?))
}
