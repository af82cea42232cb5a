//! Tests of spans, as a subscriber receives them.

mod recorder;
mod remote_spans;
mod spans;
