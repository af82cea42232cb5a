//! What will be used soon, and how sure that is.
//!
//! ```text
//! uses ─► habits: of the edge, its users, places, workloads ─► a chance by each strategy ─► mixed by how good each was
//!                                                                    ^                              │ calibrated
//!                                                                    └── what really happened ◄── confidence
//! ```

mod calibration;
mod group;
mod habit;
mod place;
mod prediction;
mod predictor;
mod score;
mod trust;

pub use place::Place;
pub use prediction::{Prediction, Question, Strategy, Usage};
pub use predictor::{EDGES, Predictor};
pub use score::Score;
