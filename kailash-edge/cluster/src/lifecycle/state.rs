//! Lifecycle states of a host and the signals that change them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The lifecycle state of a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The host exists and has not started warming.
    #[default]
    Initialized,
    /// The host loads what it needs to serve.
    Warming,
    /// The host serves requests.
    Active,
    /// The host rejects new work and finishes the work in flight.
    Draining,
    /// The host has stopped.
    Terminated,
}

impl State {
    /// All states, in lifecycle order.
    pub const ALL: [Self; 5] =
        [Self::Initialized, Self::Warming, Self::Active, Self::Draining, Self::Terminated];

    /// Returns the state with this `name`.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == name)
    }

    /// Returns whether the host accepts new work.
    #[must_use]
    pub const fn admits_work(self) -> bool {
        matches!(self, Self::Active)
    }

    /// Returns whether the host may have work in flight.
    #[must_use]
    pub const fn may_be_working(self) -> bool {
        matches!(self, Self::Active | Self::Draining)
    }

    /// The stable lower-case name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Initialized => "initialized",
            Self::Warming => "warming",
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Terminated => "terminated",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// An event that changes the lifecycle state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Signal {
    /// Start warming.
    Warm,
    /// Warming is complete.
    Ready,
    /// Stop accepting new work.
    Drain,
    /// No work is in flight any more.
    Drained,
    /// The host cannot continue.
    Fail,
}

impl Signal {
    /// Every signal.
    pub const ALL: [Self; 5] = [Self::Warm, Self::Ready, Self::Drain, Self::Drained, Self::Fail];
}

impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Warm => "warm",
            Self::Ready => "ready",
            Self::Drain => "drain",
            Self::Drained => "drained",
            Self::Fail => "fail",
        })
    }
}
