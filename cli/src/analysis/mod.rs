//! The commands that analyse time series and traces, with their input and their plots.

pub(crate) mod detect;
pub(crate) mod forecast;
pub(crate) mod history;
pub(crate) mod plot;
pub(crate) mod series;
pub(crate) mod simulate_placement;
pub(crate) mod simulate_warming;
