//! `OPCUARead`: reads the variables of a server once, or follows their changes in a flow.

use std::{convert::Infallible, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Map, Result, Value,
    exec::RetryDelays,
    node::{
        Backpressure, Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Outputs, Progress,
        Role, Setup, Source, Spec,
    },
    ports,
};
use kailash_nodes_kit::{
    policy::FileAccess,
    pull::within_pull,
    seconds::{SECOND, Seconds},
};
use tokio::{
    sync::mpsc::{Receiver, Sender, channel},
    time::{Instant, MissedTickBehavior, interval, sleep},
};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    config::{ServerParameters, opcua_config},
    lease::SessionLease,
    readings::{ReadingBatch, ReadingLog, ReadingTime},
    sharing::{OpcUaSessions, ServerLink},
    subscription::{Sampling, Subscription},
    variable::{Variable, parse_variables},
};

/// The pauses before a new session.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

opcua_config! {
    /// Reads the variables of an OPC UA server. As the source of a flow, it subscribes to their changes.
    ///
    /// A variable that cannot be read gets one reading of the quality `bad`, and the others are still read.
    pub(crate) struct OpcUaRead {
        /// The node ids by the names of their readings: `nsu=URI;s=NAME`, `ns=2;i=7`, or `s=NAME` of `namespace`.
        #[schemars(transform = Role::Data)]
        variables: Map,
        /// The time between two samples of a flow [default: 1s].
        every: Option<Seconds>,
        /// How many changes of each variable the server keeps until they are fetched [default: 100].
        queue_size: Option<u32>,
        /// Whether a flow reads all variables each time, changed or not, instead of subscribing.
        #[serde(default)]
        poll: bool,
        /// The clock that gives a reading its time.
        #[serde(default)]
        time: ReadingTime,
    }
}

impl OpcUaRead {
    fn sampling(&self) -> Result<Sampling> {
        let every = self.every.unwrap_or(Seconds(SECOND));
        every.positive("every")?;
        Ok(Sampling { every: every.duration(), queue_size: self.queue_size.unwrap_or(100) })
    }

    fn variables(&self) -> Result<Arc<[Variable]>> {
        parse_variables(&self.variables, self.namespace.as_deref())
    }
}

ports! {
    outputs Out {
        READINGS: new(
            Kind::List,
            "Maps of name, value, time (RFC 3339, by the clock of `time`) and quality: `good`, `uncertain`, or \
             `bad` with the value null.",
        ).streaming(),
    }
}

impl NodeType for OpcUaRead {
    fn spec() -> Spec {
        Spec::new("OPCUARead", "machines", "Reads or subscribes to the variables of an OPC UA server.")
            .ports(Out)
            .requires::<OpcUaSessions>(OpcUaSessions::NAME)
            .effect(Effect::Idempotent)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.sampling()?;
        self.parameters().server(&FileAccess::default())?;
        self.variables().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn is_endless(&self) -> bool {
        self.every.is_some()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let server = self.parameters().server(&FileAccess::of(cx))?;
        server.policy.check_machine(&server.address.machine())?;
        let reader = Arc::new(VariableReader {
            link: ServerLink::new(server, cx)?,
            variables: self.variables()?,
            sampling: self.sampling()?,
            is_polling: self.poll,
            time: self.time,
        });

        let source_reader = Arc::clone(&reader);
        let source = move |_: Inputs, _: &Context| {
            Ok(Box::new(ReadingSource { reader: Arc::clone(&source_reader), watch: None }) as Box<dyn Source>)
        };
        let read_once = move |_: Inputs, cx: Context| {
            let reader = Arc::clone(&reader);
            async move { Ok(Outputs::one(reader.read_once(&cx).await?).into()) }
        };
        Ok(Body::future(read_once).with_source(source))
    }
}

struct VariableReader {
    link: ServerLink,
    variables: Arc<[Variable]>,
    sampling: Sampling,
    is_polling: bool,
    time: ReadingTime,
}

impl VariableReader {
    /// Fails if no variable can be read, and warns if some cannot.
    async fn read_once(&self, cx: &Context) -> Result<Vec<Value>> {
        let mut log = ReadingLog::new(Arc::clone(&self.variables), self.time, cx.clone());
        let mut lease = SessionLease::take(&self.link, cx).await?;
        let read = log.read_all(&mut lease).await;
        lease.release().await;
        read?;

        let mut batch = log.take_batch();
        match batch.failures.pop() {
            Some(error) if log.fault_count() == self.variables.len() => return Err(error),
            Some(error) => cx.warn(error.code(), log.fault_count() as u64, || error.clone()),
            None => {}
        }
        Ok(batch.readings)
    }

    /// Sends readings, through one session after another, until the source is dropped.
    async fn watch(self: Arc<Self>, batches: Sender<ReadingBatch>, cx: Context) {
        let mut log = ReadingLog::new(Arc::clone(&self.variables), self.time, cx.clone());
        let mut pauses = RetryDelays::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let started = Instant::now();
            let Err(cause) = self.watch_session(&mut log, &batches, &cx).await;
            cx.report_connection(Err(&cause));
            log.record_outage(&cause);
            if batches.send(log.take_batch()).await.is_err() {
                return;
            }
            if started.elapsed() > LONGEST_PAUSE {
                pauses = RetryDelays::new(FIRST_PAUSE, LONGEST_PAUSE);
            }
            sleep(pauses.next_delay()).await;
        }
    }

    async fn watch_session(
        &self,
        log: &mut ReadingLog,
        batches: &Sender<ReadingBatch>,
        cx: &Context,
    ) -> Result<Infallible> {
        let mut lease = SessionLease::take(&self.link, cx).await?;
        cx.report_connection(Ok(()));
        let dropped = |_| Error::internal("the source was dropped");

        if !self.is_polling {
            let mut subscription = Subscription::create(lease, self.sampling).await?;
            loop {
                subscription.receive(log).await?;
                batches.send(log.take_batch()).await.map_err(dropped)?;
            }
        }

        let mut polls = interval(self.sampling.every);
        polls.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            polls.tick().await;
            lease.refresh_namespaces().await?;
            log.read_all(&mut lease).await?;
            batches.send(log.take_batch()).await.map_err(dropped)?;
        }
    }
}

struct ReadingSource {
    reader: Arc<VariableReader>,
    /// Started by the first pull.
    watch: Option<(Receiver<ReadingBatch>, AbortOnDropHandle<()>)>,
}

#[async_trait]
impl Source for ReadingSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if cx.flow_start().is_none() {
            out.emit(Out::READINGS, Item::all(self.reader.read_once(cx).await?)).await?;
            return Ok(Progress::End);
        }
        let (batches, _) = self.watch.get_or_insert_with(|| {
            let (sender, batches) = channel(1);
            (
                batches,
                AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self.reader).watch(sender, cx.clone()))),
            )
        });
        if let Some(batch) = within_pull(out, batches.recv()).await {
            let batch = batch.ok_or_else(|| Error::internal("the task that receives readings has ended"))?;
            out.emit(Out::READINGS, Item::all(batch.readings)).await?;
            // Reported last, so that the node shows as failing until all variables are back.
            for error in batch.failures {
                out.leave_out(Item::default(), error).await?;
            }
        }
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}
