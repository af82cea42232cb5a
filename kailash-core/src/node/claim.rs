//! What a node of a flow needs for itself at its peer.

/// Something that only one node of a flow can have, such as a client id at a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Claim {
    /// What is claimed, as an error names it. Two nodes with the same text claim the same thing.
    pub subject: String,
    /// Nodes with the same number use one connection, and so share the claim.
    pub connection: Option<u64>,
}

impl Claim {
    /// Creates a claim that no other node shares.
    #[must_use]
    pub fn new(subject: impl Into<String>) -> Self {
        Self { subject: subject.into(), connection: None }
    }
}
