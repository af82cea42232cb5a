//! Calls a function on this host, or on another that serves it.

use std::{sync::atomic::Ordering, time::Duration};

use futures_util::{FutureExt, future::join_all};
use kailash_core::{Error, ErrorKind, Result, Retry, Text, Value};
use kailash_functions::errors;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use super::{
    FunctionLanguage, Functions,
    deploy::FunctionPayload,
    peers::{FunctionRequest, MESSAGE_TIMEOUT, exchange},
    python,
};
use crate::rollouts::SubjectOverview;

/// How long a call waits for a host to serve its function, as after a restart.
const SERVE_TIMEOUT: Duration = Duration::from_secs(10);
const SERVE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of a successful call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FunctionCall {
    /// What the function returned.
    pub output: Value,
    /// The host that ran it.
    pub host: Text,
    /// The version that ran.
    pub version: Text,
    /// How long it ran.
    pub duration_ms: f64,
    /// Whether it was a cold start.
    pub cold: bool,
}

impl Functions {
    /// Calls a function: here if this host serves it, or else on its hosts in turn. A call runs at most once.
    ///
    /// # Errors
    /// Those of [`kailash_functions::errors`]; `function.unavailable` if no host serves it within 10 s;
    /// `function.no_reply` if its host was lost during the call.
    pub async fn invoke(&self, name: &str, input: Value) -> Result<FunctionCall> {
        match self.0.local.runtime.get(name) {
            Some(deployed) => self.0.local.call(&deployed, input).await,
            // Boxed, so that a local call has a small future.
            None => self.forward(name, input).boxed().await,
        }
    }

    async fn forward(&self, name: &str, input: Value) -> Result<FunctionCall> {
        let deadline = Instant::now() + SERVE_TIMEOUT;
        let request = FunctionRequest::Invoke { name: name.into(), input: input.clone() };
        loop {
            let record = self.record(name).await?;
            if record.hosts.is_empty() && record.state.has_ended() && record.stable().is_none() {
                // The reason may quote an environment value, and not every caller may read it.
                let hint = format!("it was taken back: see `kailash rollout status {}`", record.rollout);
                return Err(errors::not_found(name).with_hint(hint));
            }
            let mut hosts = self.other_hosts(&record.hosts);
            let mut refusal = None;
            let first = self.0.next_host.fetch_add(1, Ordering::Relaxed).checked_rem(hosts.len());
            hosts.rotate_left(first.unwrap_or(0));
            for host in hosts {
                let Ok(mut stream) = self.placement().open_function_stream(host).await else { continue };
                match exchange(&mut stream, host, &request, reply_timeout(&record)).await {
                    // These two show that the call has not run.
                    Err(error) if error.code() == "function.not_found" => {}
                    Err(error) if error.code() == "function.busy" => refusal = Some(error),
                    ended => return ended,
                }
            }
            if let Some(refusal) = refusal {
                return Err(refusal);
            }
            if Instant::now() >= deadline {
                return Err(unavailable(&record));
            }
            tokio::time::sleep(SERVE_POLL_INTERVAL).await;
            if let Some(deployed) = self.0.local.runtime.get(name) {
                return self.0.local.call(&deployed, input).await;
            }
        }
    }

    /// Prepares a function for its first call on each of its hosts, without calling it. Returns the hosts that are warm.
    ///
    /// # Errors
    /// `function.not_found`; `function.unavailable` if no host is warm; the error of this host.
    pub async fn warm(&self, name: &str) -> Result<Vec<Text>> {
        let record = self.record(name).await?;
        let request = FunctionRequest::Warm { name: name.into() };
        let limit = reply_timeout(&record);
        let (own, mut replies) =
            tokio::join!(self.0.local.runtime.warm_up(name), self.ask_peers(&record.hosts, &request, limit));
        replies.push((self.host().clone(), own?));
        let mut hosts: Vec<_> = replies.into_iter().filter_map(|(host, warm)| warm.then_some(host)).collect();
        hosts.sort();
        if hosts.is_empty() { Err(unavailable(&record)) } else { Ok(hosts) }
    }

    /// Sends `request` to the other hosts among `hosts` at once, and returns the replies of those that succeed.
    pub(super) async fn ask_peers<T: DeserializeOwned>(
        &self,
        hosts: &[Text],
        request: &FunctionRequest,
        limit: Duration,
    ) -> Vec<(Text, T)> {
        let ask = |host: Text| async move {
            let mut stream = self.placement().open_function_stream(&host).await.ok()?;
            let reply = exchange(&mut stream, &host, request, limit).await.ok()?;
            Some((host, reply))
        };
        let asked: Vec<_> = self.other_hosts(hosts).into_iter().cloned().map(ask).collect();
        join_all(asked).await.into_iter().flatten().collect()
    }

    fn other_hosts<'h>(&self, hosts: &'h [Text]) -> Vec<&'h Text> {
        hosts.iter().filter(|host| *host != self.host()).collect()
    }
}

/// Returns how long a peer may take to call any version of a function.
fn reply_timeout(record: &SubjectOverview) -> Duration {
    let payloads = record.versions().filter_map(|version| FunctionPayload::of(&record.name, version).ok());
    let longest_call = |FunctionPayload { language, spec }| match language {
        FunctionLanguage::Python => spec.limits().timeout + python::start_limit(&spec),
        _ => spec.limits().timeout,
    };
    payloads.map(longest_call).max().unwrap_or_default() + MESSAGE_TIMEOUT
}

fn unavailable(SubjectOverview { name, rollout, .. }: &SubjectOverview) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "function.unavailable",
        format!("no host serves the function `{name}` now"),
    )
    .with_retry(Retry::After(Duration::from_secs(1)))
    .with_hint(format!("see `kailash rollout status {rollout}`"))
}
