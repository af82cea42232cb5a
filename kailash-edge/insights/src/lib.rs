//! Statistics of Kailash hosts: monitoring, anomaly detection, forecasts, warming and costs.
//!
//! Log targets start with `kailash_edge`, the crate that re-exports this one.
//!
//! The three engines are plain state; the caller passes in the time. Each has a handle that all nodes of a host
//! share, and a folder on disk.
//!
//! - `monitor` (`Monitoring`): series with thresholds and alerts, in a journal. `anomaly` scores each value
//!   against several models, and derives their limits by peaks over threshold.
//! - `warming` (`Warming`): discrete-time survival analysis: a logistic model of a key's return in each next minute.
//!   linfa learns the prior from public traces (the example `learn-prior`). Updates use Laplace's approximation,
//!   because linfa has no priors and would need the whole history.
//! - `resources` (`Allocation`): point forecasts and a fitted regression, mixed by their past losses; cost ledgers.
//!
//! `forecast` predicts any series up to a week ahead from similar days. Its caller stores the history.
//!
//! `tests/checks/accuracy` scores the detector, the warming policy and the forecasts on public data.

pub mod anomaly;
pub mod forecast;
pub mod monitor;
pub mod resources;
#[doc(hidden)]
pub mod state_file;
pub mod warming;
