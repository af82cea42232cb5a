//! Which peers seem to have failed, from the heartbeats that don't come.
//!
//! This is the phi-accrual failure detector (Hayashibara, Défago, Yared and Katayama, SRDS 2004), as Akka and Cassandra
//! run it: instead of a fixed time limit, the silence of a peer is held against how it used to beat.

mod arrivals;
mod awake;
mod peers;

pub use peers::{Peers, SuspicionSettings};
