//! `OPCUABrowse`: lists the variables of a server.

use std::{collections::HashSet, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports, value,
};
use kailash_nodes_kit::policy::FileAccess;
use opcua_types::{
    AttributeId, BrowseDescription, BrowseDirection, BrowseResultMask, DataValue, NodeClass, NodeId,
    ObjectId, ReadValueId, ReferenceTypeId, Variant, VariantScalarTypeId,
};

use crate::{
    config::{ServerParameters, opcua_config},
    faults::FaultScope,
    lease::SessionLease,
    sharing::{OpcUaSessions, ServerLink},
    variable::PortableId,
};

/// The memory for the nodes of one walk, and what each takes besides its names. A server could invent them without end.
const MAX_BYTES: usize = 64 << 20;
const NODE_BYTES: usize = 256;
const DEFAULT_MAX_VARIABLES: usize = 1000;
/// The bit of an access level that allows writing.
const CURRENT_WRITE: u8 = 2;

opcua_config! {
    /// Lists the variables below a node of an OPC UA server, without their properties.
    pub(crate) struct OpcUaBrowse {
        /// The node id at which to start [default: the folder Objects, without the object Server].
        #[schemars(transform = Role::Data)]
        start: Option<String>,
        /// The most variables to list. If omitted, more than 1,000 fail the node.
        max_variables: Option<usize>,
    }
}

impl OpcUaBrowse {
    fn start(&self) -> Result<PortableId> {
        let start = self.start.as_deref().unwrap_or("ns=0;i=85");
        PortableId::parse(start, self.namespace.as_deref()).map_err(|error| error.at("start"))
    }
}

ports! {
    outputs Out {
        VARIABLES: new(
            Kind::List,
            "Maps of name (the path from `start`), node (its id), type, value and writable.",
        ),
    }
}

impl NodeType for OpcUaBrowse {
    fn spec() -> Spec {
        Spec::new("OPCUABrowse", "machines", "Lists the variables of an OPC UA server.")
            .ports(Out)
            .requires::<OpcUaSessions>(OpcUaSessions::NAME)
            .effect(Effect::Idempotent)
            .host_local()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.parameters().server(&FileAccess::default())?;
        self.start().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let server = self.parameters().server(&FileAccess::of(cx))?;
        server.policy.check_machine(&server.address.machine())?;
        let link = ServerLink::new(server, cx)?;
        let browser = Arc::new(Browser { link, start: self.start()?, max_variables: self.max_variables });

        Ok(Body::future(move |_: Inputs, cx: Context| {
            let browser = Arc::clone(&browser);
            async move {
                let mut lease = SessionLease::take(&browser.link, &cx).await?;
                let variables = browser.list(&mut lease, &cx).await;
                lease.release().await;
                Ok(Outputs::one(variables?).into())
            }
        }))
    }
}

struct Browser {
    link: ServerLink,
    start: PortableId,
    max_variables: Option<usize>,
}

struct FoundNode {
    id: NodeId,
    path: String,
    is_variable: bool,
}

impl Browser {
    async fn list(&self, lease: &mut SessionLease, cx: &Context) -> Result<Vec<Value>> {
        let variables = self.walk(lease, lease.namespaces.resolve(&self.start)?, cx).await?;
        let attributes = variables.iter().flat_map(|variable| {
            [AttributeId::Value, AttributeId::UserAccessLevel]
                .map(|attribute| ReadValueId::new(variable.id.clone(), attribute))
        });
        let attributes: Vec<_> = attributes.collect();
        let known = lease.read(&attributes).await?;

        let mut entries = Vec::with_capacity(variables.len());
        for (variable, [current, access]) in variables.into_iter().zip(known.as_chunks::<2>().0) {
            let node = lease.namespaces.portable_text(&variable.id);
            let value = match &current.data.value {
                Some(variant) if current.flaw.is_none() && !current.data.status().is_bad() => {
                    lease.decode(&variable.id.into(), variant).await?.ok()
                }
                _ => None,
            };
            let is_writable =
                matches!(access.data.value, Some(Variant::Byte(level)) if level & CURRENT_WRITE != 0);
            entries.push(value!({
                "name": (variable.path),
                "node": node,
                "type": (type_name(&current.data)),
                "value": value,
                "writable": is_writable,
            }));
        }
        Ok(entries)
    }

    /// Returns the variables depth first, each under its first path.
    async fn walk(&self, lease: &SessionLease, start: NodeId, cx: &Context) -> Result<Vec<FoundNode>> {
        let mut seen = HashSet::from([ObjectId::Server.into(), start.clone()]);
        let mut pending = vec![FoundNode { id: start, path: String::new(), is_variable: false }];
        let mut variables = Vec::new();
        let mut bytes = 0;
        while let Some(node) = pending.pop() {
            if node.is_variable && variables.len() == self.max_variables.unwrap_or(DEFAULT_MAX_VARIABLES) {
                if self.max_variables.is_none() {
                    let error = too_many(format!("there are more than {DEFAULT_MAX_VARIABLES} variables"));
                    return Err(error.with_hint("set `max_variables`, or `start` to a part of the server"));
                }
                break;
            }
            match children(lease, &node, &mut bytes).await {
                Ok(children) => {
                    pending.extend(children.into_iter().rev().filter(|child| seen.insert(child.id.clone())));
                }
                Err(error) if error.kind() == ErrorKind::Invalid && !node.path.is_empty() => {
                    cx.warn(error.code(), 1, || error.clone());
                }
                Err(error) => return Err(error),
            }
            variables.extend(node.is_variable.then_some(node));
        }
        Ok(variables)
    }
}

/// Returns the objects and variables directly below `parent`, from all pages of the answer. Adds their size to `bytes`.
async fn children(lease: &SessionLease, parent: &FoundNode, bytes: &mut usize) -> Result<Vec<FoundNode>> {
    let request = BrowseDescription {
        node_id: parent.id.clone(),
        browse_direction: BrowseDirection::Forward,
        reference_type_id: ReferenceTypeId::HierarchicalReferences.into(),
        include_subtypes: true,
        node_class_mask: NodeClass::Object as u32 | NodeClass::Variable as u32,
        result_mask: BrowseResultMask::All as u32,
    };
    let mut spend = |more: usize| {
        *bytes += NODE_BYTES + more;
        if *bytes > MAX_BYTES { Err(too_many("the server has too many nodes".to_owned())) } else { Ok(()) }
    };
    let separator = if parent.path.is_empty() { "" } else { "." };
    let mut children = Vec::new();
    let unbrowsable = |cause: String| {
        Error::invalid(
            "opcua.variable",
            format!("cannot browse `{}`: {cause}", parent.id.to_string().escape_debug()),
        )
    };
    let session = &lease.session;
    let wait = lease.link.server.timeout;
    let mut answer = session.browse(request, wait).await;
    loop {
        let page = match answer {
            Ok(page) if page.status_code.is_bad() => return Err(unbrowsable(page.status_code.to_string())),
            Ok(page) => page,
            Err(error)
                if FaultScope::of(error.status()).is_limited_to_request() && !parent.path.is_empty() =>
            {
                return Err(unbrowsable(format!("the server {}", session.describe(&error))));
            }
            Err(error) => return Err(session.fail(&error)),
        };
        for reference in page.references.into_iter().flatten() {
            if reference.node_id.server_index == 0
                && reference.reference_type_id != ReferenceTypeId::HasProperty
            {
                let id = reference.node_id.node_id;
                let path = format!("{}{separator}{}", parent.path, reference.browse_name.name.as_ref());
                spend(path.len() + id.to_string().len())?;
                children.push(FoundNode {
                    id,
                    path,
                    is_variable: reference.node_class == NodeClass::Variable,
                });
            }
        }
        if page.continuation_point.is_null_or_empty() {
            break;
        }
        spend(0)?;
        answer = session.browse_next(page.continuation_point, wait).await;
    }
    Ok(children)
}

fn too_many(message: String) -> Error {
    Error::new(ErrorKind::Limit, "opcua.truncated", message).with_hint("set `start` to a part of the server")
}

fn type_name(data: &DataValue) -> Option<String> {
    let variant = data.value.as_ref()?;
    let brackets = if variant.is_array() { "[]" } else { "" };
    Some(match variant.scalar_type_id()? {
        VariantScalarTypeId::ExtensionObject => format!("Structure{brackets}"),
        scalar_type => format!("{scalar_type}{brackets}"),
    })
}
