//! Describes functions and reads their logs, with the calls and lines of all their hosts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kailash_core::{Result, Text, exec::Timestamp};
use kailash_edge::desired::RolloutState;
use kailash_functions::{CallStats, Grants, LogLine};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    FunctionLanguage, Functions, deploy::FunctionPayload, local::ServedFunction, peers::FunctionRequest,
};
use crate::rollouts::SubjectOverview;

/// How long a listing waits for another host.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// A deployed function. It has the names of the environment values, but never the values.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "Function")]
pub struct FunctionInfo {
    /// The name.
    pub name: Text,
    /// The stable version, or the first one while there is none. The fields up to `grants` describe it.
    pub version: Text,
    /// The hash of the code.
    pub hash: Text,
    /// The language of the code.
    pub language: FunctionLanguage,
    /// The most memory of one call, in MiB.
    pub memory_mb: u32,
    /// The longest duration of one call.
    pub timeout_seconds: f64,
    /// The names of the environment values.
    pub environment: Vec<Text>,
    /// What it may reach.
    pub grants: Grants,
    /// The state of the latest rollout.
    pub state: RolloutState,
    /// The hosts that serve a version and have replied.
    pub hosts: Vec<Text>,
    /// The calls on these hosts since each began to serve its version.
    pub calls: u64,
    /// The calls that have failed.
    pub errors: u64,
    /// The calls before a host was warm.
    pub cold_starts: u64,
    /// The mean duration of the successful calls.
    pub avg_latency_ms: f64,
    /// The previous version, if any, and the latest one.
    pub versions: Vec<FunctionVersionInfo>,
}

/// One version of a function.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct FunctionVersionInfo {
    /// The version.
    pub version: Text,
    /// The hash of the code.
    pub hash: Text,
    /// The hosts that serve it.
    pub hosts: Vec<Text>,
}

/// A line that a function has logged on a host.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FunctionLogLine {
    /// When it was written.
    pub time: Timestamp,
    /// The host.
    pub host: Text,
    /// The number of the line on that host.
    pub sequence: u64,
    /// The text.
    pub text: String,
}

impl Functions {
    /// Describes all functions, ordered by name.
    ///
    /// # Errors
    /// The desired state cannot be read.
    pub async fn list(&self) -> Result<Vec<FunctionInfo>> {
        let records = self.0.rollouts.function_overviews().await?;
        let hosts: BTreeSet<&Text> = records.iter().flat_map(|record| &record.hosts).collect();
        let hosts: Vec<Text> = hosts.into_iter().cloned().collect();
        let reports = self.reports(&hosts, None).await;
        let readable = records.iter().filter_map(|record| {
            describe(record, &reports)
                .inspect_err(|error| {
                    tracing::warn!(
                        target: "kailash::host::functions::listing",
                        %error,
                        "a function is not listed"
                    );
                })
                .ok()
        });
        Ok(readable.collect())
    }

    /// Describes a function.
    ///
    /// # Errors
    /// `function.not_found`.
    pub async fn get(&self, name: &str) -> Result<FunctionInfo> {
        let record = self.record(name).await?;
        describe(&record, &self.reports(&record.hosts, Some(name)).await)
    }

    /// Returns the calls of each function on this host, since it began to serve its version.
    #[doc(hidden)]
    #[must_use]
    pub fn local_calls(&self) -> BTreeMap<Text, u64> {
        self.0
            .local
            .describe(None)
            .into_iter()
            .map(|function| (function.name, function.stats.calls))
            .collect()
    }

    /// Returns the latest log lines of a function on each host that replies, oldest first.
    ///
    /// # Errors
    /// `function.not_found`.
    pub async fn logs(&self, name: &str) -> Result<Vec<FunctionLogLine>> {
        let record = self.record(name).await?;
        let request = FunctionRequest::Logs { name: name.into() };
        let mut logs = self.ask_peers::<Vec<LogLine>>(&record.hosts, &request, REPORT_TIMEOUT).await;
        logs.push((self.host().clone(), self.0.local.runtime.logs(name, 0)));
        let mut lines = Vec::new();
        for (host, log) in logs {
            lines.extend(log.into_iter().map(|LogLine { time, sequence, text, .. }| FunctionLogLine {
                time,
                host: host.clone(),
                sequence,
                text,
            }));
        }
        lines.sort_by_key(|line| line.time);
        Ok(lines)
    }

    /// Returns what this host and `hosts` serve, ordered by host.
    async fn reports(&self, hosts: &[Text], name: Option<&str>) -> Vec<(Text, Vec<ServedFunction>)> {
        let request = FunctionRequest::Describe { name: name.map(Text::from) };
        let mut reports = self.ask_peers(hosts, &request, REPORT_TIMEOUT).await;
        reports.push((self.host().clone(), self.0.local.describe(name)));
        reports.sort_by(|left, right| left.0.cmp(&right.0));
        reports
    }
}

fn describe(record: &SubjectOverview, reports: &[(Text, Vec<ServedFunction>)]) -> Result<FunctionInfo> {
    let served: Vec<(&Text, &ServedFunction)> = reports
        .iter()
        .filter_map(|(host, served)| {
            let index = served.binary_search_by(|function| function.name.cmp(&record.name)).ok()?;
            Some((host, &served[index]))
        })
        .collect();
    let mut stats = CallStats::default();
    served.iter().for_each(|(_, function)| stats.merge(&function.stats));
    let versions = record.versions().map(|version| {
        let hosts = served.iter().filter(|(_, function)| function.version == version.version);
        let hosts = hosts.map(|(host, _)| (*host).clone()).collect();
        FunctionVersionInfo { version: version.version.clone(), hash: version.hash.clone(), hosts }
    });
    let current = record.stable().unwrap_or(&record.candidate);
    let FunctionPayload { language, spec } = FunctionPayload::of(&record.name, current)?;
    Ok(FunctionInfo {
        name: record.name.clone(),
        version: current.version.clone(),
        hash: current.hash.clone(),
        language,
        memory_mb: spec.memory_mb,
        timeout_seconds: spec.timeout_seconds,
        environment: spec.environment.into_keys().collect(),
        grants: spec.grants,
        state: record.state,
        hosts: served.iter().map(|(host, _)| (*host).clone()).collect(),
        calls: stats.calls,
        errors: stats.errors,
        cold_starts: stats.cold_starts,
        avg_latency_ms: stats.avg_latency_ms(),
        versions: versions.collect(),
    })
}
