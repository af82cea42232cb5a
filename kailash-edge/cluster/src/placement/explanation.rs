//! The result of a placement: the chosen host, and the verdict on each candidate.

use kailash_core::{Error, ErrorKind, Result, Text};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most hosts that an error message lists.
const MAX_LISTED_HOSTS: usize = 8;

/// The decision for a request, with the verdict on each candidate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Explanation {
    /// The name of the workload.
    pub workload: Text,
    /// The chosen host, unless all were rejected.
    pub chosen: Option<Text>,
    /// The eligible hosts, the best first, and then the rejected ones.
    pub hosts: Vec<HostVerdict>,
}

/// Why one host was chosen or rejected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostVerdict {
    /// The id of the host.
    pub host: Text,
    /// The hard rules that it breaks. Empty if it is eligible.
    pub rejections: Vec<Rejection>,
    /// Its total score from 0 to 1, if it is eligible. Higher is better.
    pub score: Option<f64>,
    /// The parts of the score.
    pub parts: Vec<ScorePart>,
}

/// A hard rule that a host breaks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Rejection {
    /// The rule, such as `zones` or `capacity`.
    pub rule: Text,
    /// What the host lacks.
    pub reason: Text,
}

/// One part of a host's score.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ScorePart {
    /// The name, such as `latency` or `cost`.
    pub name: Text,
    /// The score from 0 to 1.
    pub score: f64,
    /// Its share of the total, from 0 to 1.
    pub weight: f64,
    /// The facts behind it, such as `0.4 ms to edge-2`.
    pub reason: Text,
}

impl Explanation {
    /// Returns the chosen host.
    ///
    /// # Errors
    /// Kind `Conflict`, code `place.unsatisfiable`, with the reason for each host.
    pub fn require(&self) -> Result<&Text> {
        self.chosen.as_ref().ok_or_else(|| {
            let reasons = self.list("; ", |verdict| format!("`{}`: {}", verdict.host, verdict.reasons()));
            let message = format!("no host can take `{}`: {reasons}", self.workload);
            Error::new(ErrorKind::Conflict, "place.unsatisfiable", message)
                .with_hint("relax the rules under `place`, or add a host that satisfies them")
        })
    }

    /// Checks that `host` is eligible.
    ///
    /// # Errors
    /// Kind `Conflict`, code `place.rejected`, with the reasons; kind `Missing`, code `place.host`, if it is no candidate.
    pub fn check(&self, host: &str) -> Result<()> {
        let Some(verdict) = self.hosts.iter().find(|verdict| verdict.host == host) else {
            let known = self.list(", ", |verdict| format!("`{}`", verdict.host));
            return Err(Error::missing("place.host", format!("host `{host}` is unknown"))
                .with_hint(format!("known hosts: {known}")));
        };
        if verdict.rejections.is_empty() {
            return Ok(());
        }
        let message = format!("host `{host}` cannot take `{}`: {}", self.workload, verdict.reasons());
        let hint = match &self.chosen {
            Some(chosen) => format!("choose an eligible host, such as `{chosen}`"),
            None => "relax the rules under `place`, or add a host that satisfies them".to_owned(),
        };
        Err(Error::new(ErrorKind::Conflict, "place.rejected", message).with_hint(hint))
    }

    fn list(&self, separator: &str, describe: impl Fn(&HostVerdict) -> String) -> String {
        let mut items: Vec<_> = self.hosts.iter().take(MAX_LISTED_HOSTS).map(describe).collect();
        match self.hosts.len() {
            0 => items.push("there are no hosts".to_owned()),
            count if count > items.len() => items.push(format!("and {} more", count - items.len())),
            _ => {}
        }
        items.join(separator)
    }
}

impl HostVerdict {
    fn reasons(&self) -> String {
        let reasons = self.rejections.iter().map(|Rejection { rule, reason }| format!("{reason} ({rule})"));
        reasons.collect::<Vec<_>>().join(", ")
    }
}
