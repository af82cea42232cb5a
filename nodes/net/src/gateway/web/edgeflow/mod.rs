//! The routes of EdgeFlow's gateway, so that its clients keep working. A topic is a stream.

mod stats;
mod video;

use axum::{Json, Router, routing::get};
use serde_json::json;

use super::{page::page, routes::WebState};

pub(super) fn routes() -> Router<WebState> {
    Router::new()
        .route("/dashboard", get(page))
        .route("/health", get(async || Json(json!({"status": "ok"}))))
        .route("/video", get(video::of_default_topic))
        .route("/video/{topic}", get(video::of_topic))
        .route("/api/status", get(stats::get_status))
        .route("/api/fps", get(stats::get_fps))
        .route("/api/resources", get(stats::get_resources))
        .route("/ws/stats", get(stats::websocket))
}
