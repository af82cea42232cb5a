//! Phi accrual failure detection from the heartbeats of peers.
//!
//! The algorithm is from Hayashibara, Défago, Yared and Katayama (SRDS 2004), as used in Akka and Cassandra. Instead of
//! a fixed timeout, it compares the silence of a peer with that peer's past heartbeat intervals.

mod arrival_window;
mod detector;
mod observed_clock;

pub use detector::{FailureDetectorSettings, PhiAccrualDetector};
