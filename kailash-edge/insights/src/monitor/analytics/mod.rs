//! What the past of a metric says: where it goes, when it changed, what repeats, when it runs out.
//!
//! Every answer costs what the points cost, never what the time between them could hold, and each comes with how sure it
//! is: "no forecast" is an answer too.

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
pub use points::{MOST_POINTS, Point, points};
pub use report::{Analytics, Evidence, Series, SeriesAnalysis, Statistics};
pub use season::{Season, season};
pub use trend::{Direction, Trend, trend};
