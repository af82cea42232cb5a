//! `OPCUAWrite`: writes values to the variables of a server.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Text,
    locks::MutexExt,
    nearest,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{policy::FileAccess, seconds::Seconds};
use kailash_nodes_site::machine_write::{WritePolicy, default_max_age, named_values};
use opcua_client::{UARequest, services::Write};
use opcua_types::{AttributeId, DataValue, Error as UaError, ReadValueId, StatusCode, WriteValue};
use tokio::{task::JoinSet, time::sleep};

use crate::{
    config::{ServerParameters, opcua_config},
    faults::FaultScope,
    lease::SessionLease,
    session::{ServerSession, missing_result},
    sharing::{OpcUaSessions, ServerLink},
    variable::{PortableId, parse_variables},
    write_target::WriteTarget,
};

/// How long an unused session stays open: until a flow's next check has ended, but not for long after the flow has stopped.
const HOLD_TIME: Duration = Duration::from_secs(10);

/// The answers after which nothing is written, and another attempt would not help.
const REFUSALS: &[StatusCode] = &[
    StatusCode::BadAttributeIdInvalid,
    StatusCode::BadDataEncodingInvalid,
    StatusCode::BadDataEncodingUnsupported,
    StatusCode::BadDataTypeIdUnknown,
    StatusCode::BadIndexRangeDataMismatch,
    StatusCode::BadIndexRangeInvalid,
    StatusCode::BadIndexRangeNoData,
    StatusCode::BadInvalidArgument,
    StatusCode::BadLocaleNotSupported,
    StatusCode::BadNodeIdInvalid,
    StatusCode::BadNodeIdUnknown,
    StatusCode::BadNotImplemented,
    StatusCode::BadNotSupported,
    StatusCode::BadNotWritable,
    StatusCode::BadOutOfRange,
    StatusCode::BadRequestNotAllowed,
    StatusCode::BadRequestTooLarge,
    StatusCode::BadSecurityModeInsufficient,
    StatusCode::BadSyntaxError,
    StatusCode::BadTypeMismatch,
    StatusCode::BadUserAccessDenied,
    StatusCode::BadWriteNotSupported,
];

/// The answers after which nothing is written, because of a state of the machine that may pass.
const POSTPONEMENTS: &[StatusCode] = &[
    StatusCode::BadInvalidState,
    StatusCode::BadLicenseExpired,
    StatusCode::BadLicenseLimitsExceeded,
    StatusCode::BadLicenseNotAvailable,
    StatusCode::BadLocked,
    StatusCode::BadOutOfService,
    StatusCode::BadRequiresLock,
    StatusCode::BadServerHalted,
    StatusCode::BadServerNotConnected,
    StatusCode::BadServerTooBusy,
    StatusCode::BadServiceUnsupported,
    StatusCode::BadStateNotActive,
    StatusCode::BadTcpServerTooBusy,
    StatusCode::BadTooManyOperations,
];

opcua_config! {
    /// Writes values to the variables of an OPC UA server, one request for each, in their order.
    pub(crate) struct OpcUaWrite {
        /// The node ids by the names of their values: `nsu=URI;s=NAME`, `ns=2;i=7`, or `s=NAME` of `namespace`.
        #[schemars(transform = Role::Data)]
        variables: Map,
        /// Whether a write that may have arrived is repeated. Otherwise it fails, and becomes a dead letter in a flow.
        #[serde(default)]
        idempotent: bool,
        /// The age beyond which an item of a flow fails instead of being written [default: 60s].
        #[serde(default = "default_max_age")]
        max_age: Seconds,
    }
}

impl OpcUaWrite {
    fn ids(&self) -> Result<HashMap<Text, PortableId>> {
        let variables = parse_variables(&self.variables, self.namespace.as_deref())?;
        Ok(variables.iter().map(|variable| (variable.name.clone(), variable.id.clone())).collect())
    }

    fn write_policy(&self) -> WritePolicy {
        WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age }
    }
}

ports! {
    inputs In {
        VALUES as Data: required(
            Kind::Map,
            "The new values by the names of their variables, or a reading with `name` and `value`. Each is \
             converted to the type that its variable has on the server.",
        ),
    }
    outputs Out {
        WRITTEN: new(Kind::Int, "The number of values that the server has confirmed."),
    }
}

impl NodeType for OpcUaWrite {
    fn spec() -> Spec {
        Spec::new("OPCUAWrite", "machines", "Writes values to an OPC UA server.")
            .ports(In)
            .role("address", Role::ControlledMachine { default_port: Some(4840) })
            .ports(Out)
            .requires::<OpcUaSessions>(OpcUaSessions::NAME)
            .effect(Effect::Effectful)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.ids()?;
        self.parameters().server(&FileAccess::default())?;
        self.write_policy().configure(setup)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let server = self.parameters().server(&FileAccess::of(cx))?;
        server.policy.check_machine_write(&server.address.machine())?;
        let writer = Arc::new(VariableWriter {
            link: ServerLink::new(server, cx)?,
            ids: self.ids()?,
            policy: self.write_policy(),
            holder: Mutex::default(),
        });

        let checked = Arc::clone(&writer);
        let body = writer.policy.body(move |mut inputs: Inputs, cx: Context| {
            let writer = Arc::clone(&writer);
            async move { Ok(Outputs::one(writer.write(inputs.map(In::VALUES)?, &cx).await?).into()) }
        });
        Ok(body.with_peer_check(move |cx| Arc::clone(&checked).check(cx)))
    }
}

struct VariableWriter {
    link: ServerLink,
    ids: HashMap<Text, PortableId>,
    policy: WritePolicy,
    /// The task that keeps the session of a flow between two items.
    holder: Mutex<JoinSet<()>>,
}

impl VariableWriter {
    /// Holds `session` for a while from now. The node itself must not hold it, because it outlives a stopped flow.
    fn keep(&self, session: Arc<ServerSession>) {
        let mut holder = JoinSet::new();
        holder.spawn(async move {
            sleep(HOLD_TIME).await;
            drop(session);
        });
        *self.holder.locked() = holder;
    }

    /// Checks that the server answers in the session for the next write.
    async fn check(self: Arc<Self>, cx: Context) -> Result<()> {
        // A flow may give the check up before `timeout`. Its task continues, and so still abandons a silent session.
        let check = tokio::spawn(async move {
            let lease = SessionLease::take(&self.link, &cx).await?;
            self.keep(lease.session);
            Ok(())
        });
        check.await.map_err(|_| Error::internal("the task that checks the server has ended"))?
    }

    async fn write(&self, values: Map, cx: &Context) -> Result<usize> {
        let deadline = self.policy.deadline(cx);
        let is_in_flow = cx.flow_start().is_some();
        let values = named_values(values, self.ids.contains_key("value"));
        let ids = values.keys().map(|name| self.id(name)).collect::<Result<Vec<_>>>()?;

        let mut lease = SessionLease::take(&self.link, cx).await?;
        let written = async {
            // No value is written unless all are valid.
            let writes = prepare(&mut lease, &values, &ids).await?;
            deadline.check()?;
            self.send(&lease.session, &values, writes, cx).await
        };
        let written = written.await;

        if is_in_flow {
            self.keep(lease.session);
        } else {
            lease.release().await;
        }
        written.map(|()| values.len())
    }

    fn id(&self, name: &str) -> Result<&PortableId> {
        self.ids.get(name).ok_or_else(|| {
            let hint = nearest(name, self.ids.keys().map(Text::as_str))
                .map_or("list it in `variables`".to_owned(), |similar| format!("did you mean `{similar}`?"));
            unwritable(name, "no variable has that name").with_hint(hint)
        })
    }

    async fn send(
        &self,
        session: &ServerSession,
        values: &Map,
        writes: Vec<WriteValue>,
        cx: &Context,
    ) -> Result<()> {
        for (done, (name, write)) in values.keys().zip(writes).enumerate() {
            // Another node may have lost the session, and then it is certain that this write has not left.
            if !session.is_open() {
                let cause = self.link.server.unavailable("opcua.failed", "has lost its session");
                return Err(self.policy.interrupted(values, done, cause, false));
            }

            let request = Write::new(&session.client).node(write).timeout(self.link.server.timeout);
            let error = match request.send(session.client.channel()).await {
                Ok(response) => match response.results.as_deref() {
                    Some([StatusCode::Good]) => continue,
                    Some([status]) if status.is_good() => {
                        let message = format!("the server has taken `{name}`, but with {status}");
                        cx.warn("opcua.reservation", 1, || Error::invalid("opcua.reservation", message));
                        continue;
                    }
                    Some([status]) => {
                        let (cause, is_in_doubt) = self.operation_failure(name, *status);
                        return Err(self.policy.interrupted(values, done, cause, is_in_doubt));
                    }
                    _ => missing_result(),
                },
                Err(error) => error,
            };
            let (cause, is_in_doubt) = request_failure(session, name, &error);
            return Err(self.policy.interrupted(values, done, cause, is_in_doubt));
        }
        Ok(())
    }

    /// Returns the error for the `status` of the write of `name` itself, and whether the write may have taken effect.
    ///
    /// A gateway passes on the status of its own session with a device. That says nothing about this session, nor about
    /// how far the write has come.
    fn operation_failure(&self, name: &str, status: StatusCode) -> (Error, bool) {
        if let Some(refusal) = refusal(name, status) {
            return (refusal, false);
        }
        let problem = format!("has failed the write of `{name}` with {status}");
        (self.link.server.unavailable("opcua.failed", problem), true)
    }
}

/// Returns the error of the whole request that writes `name`, and whether the write may have taken effect.
fn request_failure(session: &ServerSession, name: &str, error: &UaError) -> (Error, bool) {
    if let Some(refusal) = refusal(name, error.status()) {
        return (refusal, false);
    }
    (session.fail(error), FaultScope::of(error.status()) != FaultScope::Session)
}

/// Returns an error if `status` says that `name` was not written.
fn refusal(name: &str, status: StatusCode) -> Option<Error> {
    let message = format!("the server refuses `{name}` with {status}");
    if REFUSALS.contains(&status) {
        let hint = "check the rights of the user, and which values the variable takes";
        return Some(Error::invalid("opcua.refused", message).with_hint(hint));
    }
    if POSTPONEMENTS.contains(&status) {
        let hint = "check the state of the machine, and whether another client has locked it";
        return Some(Error::new(ErrorKind::Unavailable, "opcua.refused", message).with_hint(hint));
    }
    None
}

/// Returns a write for each of `values`, in the type of its variable.
async fn prepare(lease: &mut SessionLease, values: &Map, ids: &[&PortableId]) -> Result<Vec<WriteValue>> {
    let node_ids = ids.iter().map(|id| lease.namespaces.resolve(id)).collect::<Result<Vec<_>>>()?;
    let mut attributes = Vec::new();
    for id in &node_ids {
        attributes.extend(WriteTarget::ATTRIBUTES.map(|attribute| ReadValueId::new(id.clone(), attribute)));
    }
    let known = lease.read(&attributes).await?;

    let mut writes = Vec::with_capacity(values.len());
    for (index, ((name, value), node_id)) in values.iter().zip(node_ids).enumerate() {
        let samples = &known.as_chunks().0[index];
        let Some(target) = WriteTarget::new(samples) else {
            let status = samples[1].data.status();
            // A gateway that has lost its machine may not know the types.
            if status.is_bad() && !REFUSALS.contains(&status) {
                let problem = format!("does not say which type `{name}` has: {status}");
                return Err(lease.link.server.unavailable("opcua.failed", problem));
            }
            return Err(unwritable(name, &format!("the server has no such variable ({status})")));
        };

        let variant = lease.with_types(ids[index], |layouts| target.encode(value, layouts)).await?;
        // Many servers refuse a value that has a time or a status.
        let value = DataValue::value_only(variant.map_err(|problem| unwritable(name, &problem))?);
        writes.push(WriteValue {
            node_id,
            attribute_id: AttributeId::Value as u32,
            value,
            ..WriteValue::default()
        });
    }
    Ok(writes)
}

fn unwritable(name: &str, problem: &str) -> Error {
    Error::invalid("opcua.value", format!("cannot write `{name}`: {problem}"))
}
