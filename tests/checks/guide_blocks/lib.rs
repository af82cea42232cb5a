//! The Rust blocks of the manual, as doc tests. They run in this folder, which has the files that they read.

#![cfg(doctest)]

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../README.md")]
mod readme {}

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../guides/cluster-state.md")]
mod cluster_state {}

#[cfg(feature = "edge")]
#[doc = include_str!("../../../guides/coming-from-codomyrmex.md")]
mod coming_from_codomyrmex {}

#[cfg(feature = "edge")]
#[doc = include_str!("../../../guides/coming-from-kailash-sdk.md")]
mod coming_from_kailash_sdk {}

#[doc = include_str!("../../../guides/confinement.md")]
mod confinement {}

#[cfg(feature = "cli")]
#[doc = include_str!("../../../guides/custom-tool.md")]
mod custom_tool {}

#[cfg(all(feature = "edge", feature = "sql"))]
#[doc = include_str!("../../../guides/edge-models.md")]
mod edge_models {}

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../guides/edge-nodes.md")]
mod edge_nodes {}

#[cfg(feature = "edge")]
#[doc = include_str!("../../../guides/functions-library.md")]
mod functions_library {}

#[doc = include_str!("../../../guides/getting-started.md")]
mod getting_started {}

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../guides/host-in-a-service.md")]
mod host_in_a_service {}

#[cfg(feature = "http")]
#[doc = include_str!("../../../guides/language-models.md")]
mod language_models {}

#[doc = include_str!("../../../guides/library.md")]
mod library {}

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../guides/metrics-and-traces.md")]
mod metrics_and_traces {}

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../guides/migration.md")]
mod migration {}

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../guides/monitoring.md")]
mod monitoring {}

#[doc = include_str!("../../../guides/sagas.md")]
mod sagas {}

#[cfg(feature = "cluster")]
#[doc = include_str!("../../../guides/submitted-runs.md")]
mod submitted_runs {}

#[cfg(feature = "testing")]
#[doc = include_str!("../../../guides/testing.md")]
mod testing {}

#[cfg(feature = "redis")]
#[doc = include_str!("../../../guides/workers.md")]
mod workers {}

#[doc = include_str!("../../../guides/writing-a-node.md")]
mod writing_a_node {}
