//! Nodes that analyze resource usage, forecast demand and optimize costs.
//!
//! ```text
//! inputs ──OperationInputs──> analyzer | scaler | optimizer ──OperationOutputs──> outputs
//!                                 └── the host's Allocation ──┘
//! ```

mod analyzer;
mod operations;
mod optimizer;
mod scaler;
#[cfg(test)]
mod tests;

pub use analyzer::ResourceAnalyzer;
pub use optimizer::ResourceOptimizer;
pub use scaler::ResourceScaler;
