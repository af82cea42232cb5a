//! A node's use of the shared session. It reads so that an attribute that fails a whole request spoils only itself.

use std::{ops::Range, sync::Arc, time::Duration};

use kailash_core::{Result, Value, node::Context};
use opcua_types::{DataValue, ReadValueId, StatusCode, Variant};
use tokio::time::Instant;

use crate::{
    batches::Batches,
    data_types::TypeCatalog,
    faults::FaultScope,
    read_history::ReadHistory,
    session::ServerSession,
    sharing::ServerLink,
    structures::{Obstacle, TypeLayouts},
    variable::{Namespaces, PortableId},
    wire::Sample,
};

/// The most timeouts and lost connections in one read. About eleven find one cause among a thousand attributes.
const MAX_OUTAGES: usize = 24;

pub(crate) struct SessionLease {
    pub(crate) link: ServerLink,
    /// A read that costs the connection replaces it.
    pub(crate) session: Arc<ServerSession>,
    pub(crate) namespaces: Namespaces,
    types: TypeCatalog,
    cx: Context,
}

impl SessionLease {
    /// Returns a session in which the server has just answered. A server that has frozen leaves its sessions open.
    pub(crate) async fn take(link: &ServerLink, cx: &Context) -> Result<Self> {
        let started = Instant::now();
        let wait = link.server.timeout;
        let mut session = link.session(cx).await?;
        let namespaces = match session.namespaces(wait).await {
            // A server that has restarted refuses a session that was kept, but gives a new one.
            Err(_) if started.elapsed() < wait => {
                session = link.session(cx).await?;
                session.namespaces(wait).await?
            }
            namespaces => namespaces?,
        };
        Ok(Self { link: link.clone(), session, namespaces, types: TypeCatalog::new(wait), cx: cx.clone() })
    }

    /// Closes the session unless another node uses it. Waits until the server knows, because the process may end next.
    pub(crate) async fn release(self) {
        let Some(session) = Arc::into_inner(self.session) else { return };
        session.abandon();
        session.ended.cancelled().await;
    }

    pub(crate) async fn refresh_namespaces(&mut self) -> Result<()> {
        let namespaces = self.session.namespaces(self.link.server.timeout).await?;
        if namespaces != self.namespaces {
            self.namespaces = namespaces;
            self.forget_types();
        }
        Ok(())
    }

    pub(crate) fn forget_types(&mut self) {
        self.types = TypeCatalog::new(self.link.server.timeout);
    }

    /// Returns whether `attribute` has failed a request of its own.
    pub(crate) fn is_suspect(&self, attribute: &ReadValueId) -> bool {
        self.link.history().suspect(attribute, self.link.server.timeout).is_some()
    }

    /// Returns each of `attributes`. One that makes its request fail gets a sample with a flaw.
    pub(crate) async fn read(&mut self, attributes: &[ReadValueId]) -> Result<Vec<Sample>> {
        let timeout = self.link.server.timeout;
        let mut samples = vec![None; attributes.len()];
        let (order, mut batches) = plan(&self.link.history(), timeout, attributes, &mut samples);
        let mut may_repeat = true;
        let mut outages = 0;
        let mut is_fault_of_size = false;
        // A failed batch that is sent again after both of its halves have succeeded.
        let mut on_trial = None;
        while outages < MAX_OUTAGES
            && let Some(batch) = batches.next_batch()
        {
            let is_trial = on_trial.take().is_some_and(|trial| trial == batch);
            let indexes = &order[batch.clone()];
            let asked = indexes.iter().map(|index| &attributes[*index]);
            let error = match self.session.read(asked.clone().cloned().collect(), timeout).await {
                Ok(answers) => {
                    for (index, answer) in indexes.iter().zip(answers) {
                        samples[*index] = Some(answer);
                    }
                    self.link.history().record_success(asked, timeout);

                    match batches.record_success(&batch) {
                        Some(halved) if is_fault_of_size => self.lower_limit(&mut batches, &halved),
                        // A fault that has passed meanwhile looks like a limit too.
                        Some(halved) => {
                            on_trial = Some(halved.clone());
                            batches.repeat(halved);
                        }
                        None => {}
                    }
                    continue;
                }
                Err(error) => error,
            };

            let scope = FaultScope::of(error.status());
            let problem = self.session.describe(&error);
            is_fault_of_size = scope == FaultScope::Size;
            match scope {
                FaultScope::Size | FaultScope::Content => {}
                FaultScope::Connection => {
                    outages += 1;
                    self.recover().await?;
                }
                _ => return Err(self.session.fail(&error)),
            }

            let is_known = self.is_suspect(&attributes[indexes[0]]);
            if is_trial {
                self.lower_limit(&mut batches, &batch);
            } else if !is_fault_of_size && !is_known && std::mem::take(&mut may_repeat) {
                // The first failure may be a coincidence, which must not be remembered as a cause.
                batches.repeat(batch);
            } else if let Some(cause) = batches.record_failure(batch) {
                let index = order[cause];
                let sample =
                    unread(error.status(), &format!("when asked for it alone, the server {problem}"));
                let needs_rest = scope == FaultScope::Connection;
                self.link.history().record_cause(&attributes[index], timeout, sample.clone(), needs_rest);
                samples[index] = Some(sample);
            }
        }

        // The next read knows the causes that were found, and so gets further.
        let skipped = || unread(StatusCode::BadTimeout, "too many requests before it have had no answer");
        Ok(samples.into_iter().map(|sample| sample.unwrap_or_else(skipped)).collect())
    }

    fn lower_limit(&self, batches: &mut Batches, too_large: &Range<usize>) {
        batches.lower_limit(too_large);
        self.link.history().record_limit(batches.limit);
    }

    /// Checks that the server still answers other requests, in a new session if need be.
    async fn recover(&mut self) -> Result<()> {
        let known = self.namespaces.clone();
        if !self.session.is_open() || self.refresh_namespaces().await.is_err() {
            *self = Self::take(&self.link, &self.cx).await?;
        }

        // The node ids of the read would now name other variables.
        if self.namespaces != known {
            return Err(self
                .link
                .server
                .unavailable("opcua.failed", "has changed its namespaces during a read"));
        }
        Ok(())
    }

    /// Returns a value of `variable` for a workflow, or why there is none.
    pub(crate) async fn decode(
        &mut self,
        variable: &PortableId,
        variant: &Variant,
    ) -> Result<Result<Value, String>> {
        self.with_types(variable, |layouts| layouts.decode(variant)).await
    }

    /// Calls `convert` until it has the data types that it needs for `variable`.
    pub(crate) async fn with_types<T>(
        &mut self,
        variable: &PortableId,
        convert: impl Fn(&TypeLayouts) -> Result<T, Obstacle>,
    ) -> Result<Result<T, String>> {
        self.types.expire();
        let timeout = self.link.server.timeout;
        let mut may_repeat = true;
        loop {
            let (id, is_encoding) = match convert(&self.types.layouts) {
                Ok(converted) => return Ok(Ok(converted)),
                Err(Obstacle::Invalid(problem)) => return Ok(Err(problem)),
                Err(_) if self.types.is_full() => return Ok(Err("needs too many data types".to_owned())),
                Err(Obstacle::UnknownType(id)) => (id, false),
                Err(Obstacle::UnknownEncoding(id)) => (id, true),
            };
            if self.link.history().is_undescribed(&id, timeout) {
                self.types.add_undescribed(id);
                continue;
            }

            let loaded = if is_encoding {
                let variable = self.namespaces.resolve(variable).unwrap_or_default();
                self.types.load_encoding(&self.session, id.clone(), &variable).await
            } else {
                self.types.load_type(&self.session, id.clone()).await
            };
            let Err(error) = loaded else { continue };
            if FaultScope::of(error.status()) != FaultScope::Connection {
                return Err(self.session.fail(&error));
            }

            // The first failure may be a coincidence, which must not be remembered as a cause.
            self.recover().await?;
            if !std::mem::take(&mut may_repeat) {
                self.link.history().record_undescribed(id, timeout);
            }
        }
    }
}

/// Returns the indexes of the attributes to ask for, and their batches. Fills in the samples of the suspects.
fn plan(
    history: &ReadHistory,
    timeout: Duration,
    attributes: &[ReadValueId],
    samples: &mut [Option<Sample>],
) -> (Vec<usize>, Batches) {
    let mut order = Vec::with_capacity(attributes.len());
    let mut singles = Vec::new();
    let mut rested = Vec::new();
    for (index, attribute) in attributes.iter().enumerate() {
        let Some(suspect) = history.suspect(attribute, timeout) else {
            order.push(index);
            continue;
        };
        samples[index] = Some(suspect.sample.clone());
        match suspect.rests_until {
            None => singles.push(index),
            Some(end) if end <= Instant::now() => rested.push((end, index)),
            Some(_) => {}
        }
    }

    // Each of these may hold up all other values for a timeout, so they take turns.
    if let Some((_, longest_rested)) = rested.into_iter().min() {
        singles.push(longest_rested);
    }

    let batches = Batches::new(order.len() + singles.len(), order.len(), history.limit());
    order.extend(singles);
    (order, batches)
}

/// Returns the sample of an attribute that has no value for `reason`.
fn unread(status: StatusCode, reason: &str) -> Sample {
    Sample {
        data: DataValue { status: Some(status), ..DataValue::null() },
        flaw: Some(format!("cannot be read: {reason}")),
    }
}

#[cfg(test)]
mod tests {
    use opcua_types::NodeId;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn resting_attributes_take_turns() {
        let timeout = Duration::from_secs(10);
        let attributes =
            ["hangs", "hangs too", "healthy"].map(|name| ReadValueId::from(NodeId::new(1, name)));
        let order = |history: &ReadHistory| plan(history, timeout, &attributes, &mut [None, None, None]).0;
        let mut history = ReadHistory::default();
        for attribute in &attributes[..2] {
            history.record_cause(attribute, timeout, Sample::default(), true);
        }
        assert_eq!(order(&history), [2]);

        sleep(Duration::from_secs(61)).await;
        assert_eq!(order(&history), [2, 0]);

        history.record_cause(&attributes[0], timeout, Sample::default(), true);
        assert_eq!(order(&history), [2, 1]);
    }
}
