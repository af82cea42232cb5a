//! A node's use of the shared session. It reads so that an attribute that fails a whole request spoils only itself.

use std::sync::Arc;

use kailash_core::{Result, Value, node::Context};
use opcua_types::{DataValue, ReadValueId, Variant};
use tokio::time::Instant;

use crate::{
    batches::Batches,
    data_types::TypeCatalog,
    faults::FaultScope,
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

    /// Returns each of `attributes`. One that makes its request fail gets a sample with a flaw.
    pub(crate) async fn read(&mut self, attributes: &[ReadValueId]) -> Result<Vec<Sample>> {
        let mut samples = vec![Sample::default(); attributes.len()];
        let (order, mut batches) = self.plan(attributes, &mut samples);
        let mut may_repeat = true;
        let mut outages = 0;
        while let Some(batch) = batches.next_batch() {
            let indexes = &order[batch.clone()];
            let asked = indexes.iter().map(|index| &attributes[*index]);
            let request = asked.clone().cloned().collect();
            let error = match self.session.read(request, self.link.server.timeout).await {
                Ok(answers) => {
                    for (index, answer) in indexes.iter().zip(answers) {
                        samples[*index] = answer;
                    }
                    batches.record_success(&batch);
                    self.link.history().record_success(asked, batches.limit);
                    continue;
                }
                Err(error) => error,
            };

            let scope = FaultScope::of(error.status());
            let problem = self.session.describe(&error);
            match scope {
                FaultScope::Size | FaultScope::Content => {}
                FaultScope::Connection if outages < MAX_OUTAGES => {
                    outages += 1;
                    self.recover().await?;
                }
                _ => return Err(self.session.fail(&error)),
            }

            // The first failure may be a coincidence, which must not be remembered as a cause.
            let is_known = self.link.history().suspect(&attributes[indexes[0]]).is_some();
            if scope != FaultScope::Size && !is_known && std::mem::take(&mut may_repeat) {
                batches.repeat(batch);
            } else if let Some(cause) = batches.record_failure(batch) {
                let index = order[cause];
                samples[index] = Sample {
                    data: DataValue { status: Some(error.status()), ..DataValue::null() },
                    flaw: Some(format!("cannot be read: when asked for it alone, the server {problem}")),
                };
                let needs_rest = scope == FaultScope::Connection;
                self.link.history().record_cause(&attributes[index], samples[index].clone(), needs_rest);
            }
        }
        Ok(samples)
    }

    /// Returns the indexes of the attributes to ask for, and their batches. Fills in the samples of the others.
    fn plan(&self, attributes: &[ReadValueId], samples: &mut [Sample]) -> (Vec<usize>, Batches) {
        let history = self.link.history();
        let mut order = Vec::with_capacity(attributes.len());
        let mut singles = Vec::new();
        for (index, attribute) in attributes.iter().enumerate() {
            match history.suspect(attribute) {
                None => order.push(index),
                Some(suspect) if suspect.retry_at <= Instant::now() => singles.push(index),
                Some(suspect) => samples[index] = suspect.sample.clone(),
            }
        }

        let batches = Batches::new(order.len() + singles.len(), order.len(), history.limit());
        order.extend(singles);
        (order, batches)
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
        loop {
            let loaded = match convert(&self.types.layouts) {
                Ok(converted) => return Ok(Ok(converted)),
                Err(Obstacle::Invalid(problem)) => return Ok(Err(problem)),
                Err(_) if self.types.is_full() => return Ok(Err("needs too many data types".to_owned())),
                Err(Obstacle::UnknownType(id)) => self.types.load_type(&self.session, id).await,
                Err(Obstacle::UnknownEncoding(id)) => {
                    let variable = self.namespaces.resolve(variable).unwrap_or_default();
                    self.types.load_encoding(&self.session, id, &variable).await
                }
            };
            loaded.map_err(|error| self.session.fail(&error))?;
        }
    }
}
