//! `OPCUAWrite`: writes values to the variables of a server.

use std::{collections::HashMap, sync::Arc, time::Instant};

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Text, Value, nearest,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{policy::FileAccess, seconds::Seconds};
use kailash_nodes_site::machine_write::{WritePolicy, default_max_age, named_values};
use opcua_types::{AttributeId, DataValue, ReadValueId, StatusCode, Variant, WriteValue};
use tokio::sync::Mutex;

use crate::{
    config::{Server, opcua_config},
    session::ServerSession,
    values::encode,
    variable::{PortableId, parse_variables},
};

/// The answers after which nothing is written, and another attempt would not help.
const REFUSALS: [StatusCode; 9] = [
    StatusCode::BadAttributeIdInvalid,
    StatusCode::BadNodeIdInvalid,
    StatusCode::BadNodeIdUnknown,
    StatusCode::BadNotWritable,
    StatusCode::BadOutOfRange,
    StatusCode::BadSecurityModeInsufficient,
    StatusCode::BadTypeMismatch,
    StatusCode::BadUserAccessDenied,
    StatusCode::BadWriteNotSupported,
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
    fn writer(&self, access: &FileAccess) -> Result<VariableWriter> {
        let variables = parse_variables(&self.variables, self.namespace.as_deref())?;
        Ok(VariableWriter {
            server: self.server(access)?,
            ids: variables.iter().map(|variable| (variable.name.clone(), variable.id.clone())).collect(),
            policy: WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age },
            idle_session: Mutex::default(),
        })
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
            .effect(Effect::Effectful)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.writer(&FileAccess::default())?.policy.configure(setup)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let writer = Arc::new(self.writer(&FileAccess::of(cx))?);
        writer.server.policy.check_machine_write(&writer.server.address.machine())?;
        let checked = Arc::clone(&writer);
        let body = writer.policy.body(move |mut inputs: Inputs, cx: Context| {
            let writer = Arc::clone(&writer);
            async move { Ok(Outputs::one(writer.write(inputs.map(In::VALUES)?, &cx).await?).into()) }
        });
        Ok(body.with_peer_check(move |cx| {
            let writer = Arc::clone(&checked);
            async move { writer.check(&cx).await }
        }))
    }
}

struct VariableWriter {
    server: Server,
    ids: HashMap<Text, PortableId>,
    policy: WritePolicy,
    /// A flow keeps its session between two items.
    idle_session: Mutex<Option<ServerSession>>,
}

impl VariableWriter {
    /// Checks that the server answers in the session for the next write, or opens another.
    async fn check(&self, cx: &Context) -> Result<()> {
        // A write waits for the check, because a PLC has room for only a few sessions.
        let mut idle_session = self.idle_session.lock().await;

        // The session is taken out, so that a check that is given up closes it.
        if let Some(session) = idle_session.take()
            && session.ping().await.is_ok()
        {
            *idle_session = Some(session);
            return Ok(());
        }

        *idle_session = Some(ServerSession::open(&self.server, cx).await?);
        Ok(())
    }

    async fn write(&self, values: Map, cx: &Context) -> Result<usize> {
        let started = Instant::now();
        let is_in_flow = cx.flow_start().is_some();
        let values = named_values(values, self.ids.contains_key("value"));
        let ids = values.keys().map(|name| self.id(name)).collect::<Result<Vec<_>>>()?;
        let idle_session = self.idle_session.lock().await.take();
        let session = match idle_session.filter(ServerSession::is_open) {
            Some(session) => session,
            None => ServerSession::open(&self.server, cx).await?,
        };
        let written = async {
            // No value is written unless all are valid.
            let writes = prepare(&session, &values, &ids).await?;
            if is_in_flow && started.elapsed() > self.policy.max_age.duration() {
                return Err(self.server.unavailable("opcua.failed", "has answered too late for `max_age`"));
            }
            self.send(&session, &values, writes, cx).await
        };
        let written = written.await;
        let is_sound = written.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Invalid);
        match is_sound && is_in_flow {
            true => *self.idle_session.lock().await = Some(session),
            false => session.close().await,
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
            let answer = session.client.write(&[write]).await;
            let cause = match answer.as_deref() {
                Ok([status]) if status.is_good() => {
                    if *status != StatusCode::Good {
                        let message = format!("the server has taken `{name}`, but with {status}");
                        cx.warn("opcua.reservation", 1, || Error::invalid("opcua.reservation", message));
                    }
                    continue;
                }
                Ok([status]) if REFUSALS.contains(status) => {
                    let refusal =
                        Error::invalid("opcua.refused", format!("the server refuses `{name}` with {status}"));
                    return Err(self.policy.interrupted(values, done, refusal, false));
                }
                Ok(statuses) => statuses.first().copied().unwrap_or(StatusCode::BadUnknownResponse),
                Err(error) => error.status(),
            };
            return Err(self.policy.interrupted(values, done, session.failure(cause), true));
        }
        Ok(())
    }
}

/// Returns a write for each of `values`, in the type of its variable: a server converts nothing.
async fn prepare(session: &ServerSession, values: &Map, ids: &[&PortableId]) -> Result<Vec<WriteValue>> {
    let namespaces = session.namespaces().await?;
    let ids = ids.iter().map(|id| namespaces.resolve(id)).collect::<Result<Vec<_>>>()?;
    let attributes = ids.iter().flat_map(|id| {
        [AttributeId::Value, AttributeId::DataType].map(|attribute| ReadValueId::new(id.clone(), attribute))
    });
    let attributes: Vec<_> = attributes.collect();
    let known = session.read(&attributes).await?;
    // A gateway that has lost its machine may not know the types.
    let mut statuses = known.iter().skip(1).step_by(2).map(DataValue::status);
    if let Some(status) = statuses.find(|status| status.is_bad() && !REFUSALS.contains(status)) {
        return Err(session.failure(status));
    }
    let writes =
        values.iter().zip(ids).zip(known.as_chunks().0).map(|(((name, value), id), [current, data_type])| {
            // Many servers refuse a value that has a time or a status.
            let value = DataValue::value_only(
                typed(value, current, data_type).map_err(|problem| unwritable(name, &problem))?,
            );
            Ok(WriteValue {
                node_id: id,
                attribute_id: AttributeId::Value as u32,
                value,
                ..WriteValue::default()
            })
        });
    writes.collect()
}

fn typed(value: &Value, current: &DataValue, data_type: &DataValue) -> Result<Variant, String> {
    let Some(Variant::NodeId(declared)) = &data_type.value else {
        return Err(format!("the server has no such variable ({})", data_type.status()));
    };
    // The current value also tells the type behind an enumeration, or behind a type of the vendor.
    let current = current.value.as_ref().filter(|current| !current.is_empty());
    let scalar_type = current.and_then(Variant::scalar_type_id).or_else(|| (&**declared).try_into().ok());
    let scalar_type = scalar_type.ok_or_else(|| format!("its type {declared} is not supported"))?;
    let is_array = current.map_or(value.as_list().is_some(), Variant::is_array);
    encode(value, scalar_type).filter(|variant| variant.is_array() == is_array).ok_or_else(|| {
        let shown: String = value.to_json().unwrap_or_default().chars().take(40).collect();
        format!("{shown} does not fit the type {scalar_type}{}", if is_array { "[]" } else { "" })
    })
}

fn unwritable(name: &str, problem: &str) -> Error {
    Error::invalid("opcua.value", format!("cannot write `{name}`: {problem}"))
}
