//! Tests whose hosts export to an OTLP collector.

mod certificates;
mod traces;
