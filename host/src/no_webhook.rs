//! The webhook of a build without an HTTP client, whose config cannot name one.

use kailash_core::Result;
use kailash_edge::monitor::alerts::Notification;
use kailash_host_base::{config::MonitorSection, unusable_files::UnusableFiles};

#[derive(Clone)]
pub(crate) enum Webhook {}

impl Webhook {
    pub(crate) fn from_config(_: &MonitorSection, _host: &str, _: &UnusableFiles) -> Result<Option<Self>> {
        Ok(None)
    }

    pub(crate) async fn deliver(&self, _: &Notification) {
        match *self {}
    }
}
