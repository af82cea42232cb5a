//! Assembles a [`Host`](lifecycle::Host) from its config. Each layer is a crate, and may use those to its left:
//!
//! ```text
//! base ─── runs ─┬─ fleet ───┬─ host ─── api
//!                └─ devices ─┘
//! ```
//! `lifecycle/assemble.rs` lists the services in the order of their start. This crate also has what joins several
//! layers, such as the monitor and [`rollout_subjects`], and [`edge_runtime`], a device inside another program.

mod activity;
mod alert_delivery;
mod alert_workflow;
mod confinement;
#[cfg(feature = "serve")]
mod device_faults;
#[cfg(feature = "serve")]
mod device_health;
#[cfg(feature = "serve")]
pub mod edge_runtime;
pub mod exposure;
mod faults;
#[cfg(feature = "http")]
mod language_models;
mod leadership;
pub mod lifecycle;
#[cfg(feature = "sql")]
mod models;
mod monitor;
pub mod monitor_json;
mod peer_availability;
mod persistence;
mod plant;
#[cfg(feature = "serve")]
pub mod preflight;
pub mod prices;
pub mod rollout_subjects;
mod runtime;
pub mod sets;
mod warming;
#[cfg_attr(not(feature = "serve"), path = "no_webhook.rs")]
mod webhook;
