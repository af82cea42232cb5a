//! Predicts which edges will be used soon, with calibrated confidences.
//!
//! ```text
//! uses ─► history per edge, user, location, workload ─► probability per strategy ─► mixed by past accuracy
//!                                                                  ^                         │ calibrated
//!                                                                  └── observed outcome ◄── confidence
//! ```

mod calibration;
mod group;
mod location;
mod prediction;
mod predictor;
mod score;
mod strategy_weights;
mod use_history;

pub use location::GeoPoint;
pub use prediction::{Prediction, PredictionQuery, Strategy, Usage};
pub use predictor::{MAX_EDGES, Predictor};
pub use score::Score;
