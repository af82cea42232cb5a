//! Usage analysis: finds patterns, bottlenecks, anomalies and trends, each with measurements and an explanation.

mod analyzer;
mod cross_resource;
mod findings;
mod per_resource;
mod recommendations;
mod window;

#[cfg(test)]
mod tests;

pub use analyzer::{Amounts, AnalysisError, Analyzer, AnalyzerSettings, SavedAnalyzer};
pub use findings::{
    Analysis, Anomaly, Bottleneck, Contention, Fragmentation, Imbalance, Pattern, PatternKind,
    Recommendation, Summary, Trend,
};
