//! Time series analysis of metrics: trends, change points, seasonality and exhaustion forecasts.
//!
//! The cost of an analysis depends on the number of points, not on the time that they span. Each result includes its
//! confidence, and "no forecast" is a valid result.

mod advice;
mod change;
mod exhaustion;
mod points;
mod report;
mod season;
mod significance;
mod text;
mod trend;

pub use change::{Change, changes};
pub use exhaustion::{Forecast, NoForecast, exhaustion};
pub use points::{MAX_POINTS, Point, points};
pub use report::{Analytics, Evidence, Series, SeriesAnalysis, Statistics};
pub use season::{Season, season};
pub use trend::{Direction, Trend, trend};
