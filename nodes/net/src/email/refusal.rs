//! Decides whom a server's refusal concerns, and how long a recipient may stay unknown.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use kailash_core::locks::MutexExt;
use lettre::Address;
use tokio::time::Instant;

use super::session::SmtpReply;

/// The codes with which a server demands a login or TLS, or takes no mail at all, after whatever command.
const ACCESS_CODES: [u16; 5] = [521, 530, 534, 535, 538];
/// The enhanced codes with which Exchange demands a login, or forbids this login to use the sender.
const ACCESS_STATUSES: [&str; 2] = ["5.7.57", "5.7.60"];
/// Servers delay their refusal of a client or a sender until the first recipient.
const CLIENT_PHRASES: [&str; 6] = [
    "client host rejected",
    "client host [",
    "helo command rejected",
    "sender address rejected",
    "authentication required",
    "authentication is required",
];
const RELAY_PHRASES: [&str; 4] =
    ["relay access denied", "unable to relay", "relaying denied", "relay not permitted"];
/// The enhanced codes that defer an unknown mailbox and an unknown domain.
const UNKNOWN_STATUSES: [&str; 2] = ["4.1.1", "4.1.2"];

/// How long an unknown recipient may hold up all mail. A server answers alike for a typo and for an outage of DNS.
pub(super) const MAX_UNKNOWN_TIME: Duration = Duration::from_mins(30);
const MAX_UNKNOWN_RECIPIENTS: usize = 10_000;

/// What a reply other than a success means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RefusalCause {
    /// The server may accept the same later.
    Deferred,
    /// The same, because the server cannot find the recipient.
    Unknown,
    /// The client, the login or the sender, which all messages share.
    Client,
    /// The server does not forward the mail of this client to other domains.
    Relay,
    /// The recipient or the message.
    Item,
}

impl RefusalCause {
    pub(super) fn of(reply: &SmtpReply) -> Self {
        let text = reply.lines.join(" ").to_lowercase();
        let status = text.split_whitespace().next().unwrap_or_default();
        // Each phrase has a space, so an address that the reply repeats matches none.
        let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));

        if !reply.is_permanent_refusal() {
            if UNKNOWN_STATUSES.contains(&status) { Self::Unknown } else { Self::Deferred }
        } else if ACCESS_CODES.contains(&reply.code)
            || ACCESS_STATUSES.contains(&status)
            || mentions(&CLIENT_PHRASES)
        {
            Self::Client
        } else if mentions(&RELAY_PHRASES) {
            Self::Relay
        } else {
            Self::Item
        }
    }
}

/// The recipients that a server defers as unknown, each with the time of the first such reply.
#[derive(Default)]
pub(super) struct UnknownRecipients(Mutex<HashMap<Address, Instant>>);

impl UnknownRecipients {
    /// Records that `recipient` is unknown now, and returns for how long it has been.
    pub(super) fn record(&self, recipient: &Address) -> Duration {
        let mut recipients = self.0.locked();
        if recipients.len() >= MAX_UNKNOWN_RECIPIENTS && !recipients.contains_key(recipient) {
            recipients.clear();
        }
        recipients.entry(recipient.clone()).or_insert_with(Instant::now).elapsed()
    }

    pub(super) fn forget(&self, recipient: &Address) {
        self.0.locked().remove(recipient);
    }
}
