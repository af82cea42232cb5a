//! Analysis of how resources are used: patterns, shortages, anomalies and trends, each with figures and a reason.

mod across;
mod advice;
mod analyzer;
mod findings;
mod single;
mod window;

#[cfg(test)]
mod tests;

pub use analyzer::{Amounts, AnalysisError, Analyzer, AnalyzerSettings, SavedAnalyzer};
pub use findings::{
    Analysis, Anomaly, Bottleneck, Contention, Fragmentation, Imbalance, Pattern, PatternKind,
    Recommendation, Summary, Trend,
};
