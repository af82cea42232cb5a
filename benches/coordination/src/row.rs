//! The workload of one table row: clients, their target, keys and values.

/// Number of distinct keys.
pub(crate) const KEYS: u64 = 10_000;
/// Length of a value in bytes.
pub(crate) const VALUE: usize = 256;

/// A group of clients, each with its own connection.
pub(crate) struct Row {
    pub(crate) clients: usize,
    /// Whether the clients connect to all members or only to the leader.
    pub(crate) spread: bool,
}

impl Row {
    const ALL: [Self; 3] = [
        Self { clients: 1, spread: false },
        Self { clients: 64, spread: false },
        Self { clients: 64, spread: true },
    ];

    /// Returns the selected rows.
    pub(crate) fn selected(clients: Option<usize>) -> Vec<Self> {
        let selected = |row: &Self| clients.is_none_or(|clients| clients == row.clients);
        Self::ALL.into_iter().filter(selected).collect()
    }

    pub(crate) fn to(&self) -> &'static str {
        if self.spread { "all members" } else { "the leader" }
    }
}

/// The keys of one client, the same in every round and for every system.
pub(crate) struct Keys(u64);

impl Keys {
    pub(crate) fn of(client: usize) -> Self {
        Self(client as u64 + 1)
    }
}

impl Iterator for Keys {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        // Knuth's linear congruential generator; only the high bits are used.
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        Some(key((self.0 >> 33) % KEYS))
    }
}

pub(crate) fn key(number: u64) -> String {
    format!("key-{number:06}")
}

/// Returns a value that encodes `number`.
pub(crate) fn value(number: u64) -> String {
    format!("{number:0VALUE$}")
}
