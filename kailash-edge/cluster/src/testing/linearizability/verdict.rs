//! The result of a linearizability check, and its report.

use std::fmt;

use kailash_core::Text;

use super::history::Operation;

/// The result of a check.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// An order exists that explains every response.
    Linearizable,
    /// No such order exists.
    Violation(Box<Violation>),
    /// The search reached its step limit. Tests treat this as a failure.
    Inconclusive {
        /// The key whose search did not finish.
        key: Text,
    },
}

/// A set of responses that no order explains.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// The key of the entry.
    pub key: Text,
    /// The first operation without a linearization point. The operations that completed earlier are linearizable
    /// without it, but not with it.
    pub unplaced: Operation,
    /// The longest order found that explains all earlier responses.
    pub order: Vec<Operation>,
    /// The operations that were called before that response and are not in the order.
    pub open: Vec<Operation>,
}

impl Verdict {
    /// Returns whether the history is linearizable.
    #[must_use]
    pub fn is_linearizable(&self) -> bool {
        matches!(self, Self::Linearizable)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable => f.write_str("linearizable"),
            Self::Inconclusive { key } => write!(f, "inconclusive: too many orders of operations on `{key}`"),
            Self::Violation(violation) => violation.fmt(f),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MAX_SHOWN: usize = 12;
        writeln!(f, "not linearizable: `{}` has no linearization point for\n  {}", self.key, self.unplaced)?;
        writeln!(f, "after {} operations, the last of which are", self.order.len())?;
        for operation in self.order.iter().skip(self.order.len().saturating_sub(MAX_SHOWN)) {
            writeln!(f, "  {operation}")?;
        }
        writeln!(f, "with these operations in flight")?;
        self.open.iter().take(MAX_SHOWN).try_for_each(|operation| writeln!(f, "  {operation}"))
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, request, called, .. } = self;
        write!(f, "client {client} at {called}: {request:?}")?;
        match self.response().zip(self.completed_at()) {
            Some((response, at)) => write!(f, " -> {response:?} at {at}"),
            None => f.write_str(" -> unknown"),
        }
    }
}
