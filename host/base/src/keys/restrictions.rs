//! Restrictions of an API key beyond its scopes: an expiry, allowed workflows, hidden data and per-key limits.

use std::num::{NonZeroU32, NonZeroUsize};

use kailash_core::{Error, Result, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Scope, Scopes};

/// Precedes a function's name in the name of the workflow that calls it. No registered workflow can have such a name.
pub const FUNCTION_PREFIX: &str = "function:";

/// The restrictions of a key; none by default.
// A restriction of a later release must not be ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(title = "KeyRestrictions")]
#[non_exhaustive]
pub struct Restrictions {
    /// The time from which the key is rejected.
    pub expires: Option<Timestamp>,
    /// The only workflows that the key sees and runs. A name that ends in `*` is a prefix.
    pub workflows: Option<Vec<String>>,
    /// The only panels that the key reaches. It reaches nothing else.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub panels: Option<Vec<String>>,
    /// Whether responses to the key omit the outputs and error messages of runs and flows.
    pub hide_outputs: bool,
    /// Whether the key is denied reading entries and leases of the cluster, and entries of collections.
    pub hide_entries: bool,
    /// The maximum requests per second. Overrides `http.rate_per_s`.
    pub rate_per_s: Option<NonZeroU32>,
    /// The maximum number of the key's runs that have not ended, including suspended runs.
    pub max_runs: Option<NonZeroUsize>,
    /// The maximum number of open event streams. Overrides `http.max_streams_per_client`.
    pub max_streams: Option<NonZeroUsize>,
}

impl Restrictions {
    /// Returns whether the key may see and run the workflow `name`.
    #[must_use]
    pub fn allow_workflow(&self, name: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            // The call of a function belongs to no workflow, although `f*` is a prefix of the name of its run.
            Some(prefix) => name.starts_with(prefix) && !name.starts_with(FUNCTION_PREFIX),
            None => name == pattern,
        };
        self.workflows.as_ref().is_none_or(|patterns| patterns.iter().any(matches))
    }

    /// Returns the restrictions that are stored beside a key. Its panels are a part of its hash instead, because a field
    /// that an earlier release does not know would make that release reject all restricted keys.
    #[doc(hidden)]
    #[must_use]
    pub fn stored_apart(&self) -> Self {
        Self { panels: None, ..self.clone() }
    }

    /// Returns whether the key has expired at `now`.
    #[must_use]
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }

    /// Rejects restrictions that cannot be enforced or that would allow nothing.
    pub(super) fn check(&self, scopes: &Scopes, now: Timestamp) -> Result<()> {
        let invalid = |message: String| Error::invalid("key.restriction", message);
        if let Some(expires) = self.expires.filter(|_| self.is_expired(now)) {
            return Err(invalid(format!("the expiry {expires} is in the past")));
        }
        self.check_panels(scopes)?;

        let is_invalid = |pattern: &&String| {
            pattern.is_empty() || !has_name_characters(pattern.strip_suffix('*').unwrap_or(pattern))
        };
        if let Some(pattern) = self.workflows.iter().flatten().find(is_invalid) {
            let error = invalid(format!("`{pattern}` is not the name of a workflow"));
            return Err(error.with_hint("use a name, or a prefix such as `billing-*`"));
        }
        if scopes.allow(Scope::Manage) && (self.workflows.is_some() || self.hide_outputs || self.hide_entries)
        {
            let error = invalid(
                "a key with the scope `manage` cannot have restricted workflows or hidden data".to_owned(),
            );
            return Err(error.with_hint(
                "remove the scope `manage`: such a key could register a workflow that reads them",
            ));
        }
        Ok(())
    }

    fn check_panels(&self, scopes: &Scopes) -> Result<()> {
        let Some(panels) = &self.panels else { return Ok(()) };
        let invalid = |message: &str| Err(Error::invalid("key.restriction", message));

        if panels.is_empty() || panels.iter().any(|name| name.is_empty() || !has_name_characters(name)) {
            return invalid("the name of a panel consists of letters, digits, `.`, `_` and `-`");
        }
        if scopes.allow(Scope::Manage) || !scopes.allow(Scope::Read) {
            return invalid(
                "a key for panels has the scope `read` to view them, or `read,execute` to operate them",
            );
        }
        if self.workflows.is_some() || self.hide_outputs {
            return invalid("a key for panels cannot also list workflows, or hide outputs");
        }
        Ok(())
    }
}

fn has_name_characters(name: &str) -> bool {
    name.chars().all(|character| character.is_ascii_alphanumeric() || "._-".contains(character))
}
