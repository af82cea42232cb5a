//! The layout of a flow's folder: which ledgers its nodes own, and where each durable link starts in them.
//!
//! It is the file `layout` beside the ledgers, in MessagePack. Replacing that file is what makes a change atomic.

use std::{
    collections::HashSet,
    fs, io,
    path::{Path as FilePath, PathBuf},
};

use kailash_core::{
    Error, FormatVersion, Map, Path, Registry, Result, Text, Value, Workflow, WorkflowBuilder,
    folders::{replace_private_file, sync_folder},
    format::{document_of, write},
    log::disk_error,
    workflow::{Dialect, Params},
};
use serde::{Deserialize, Serialize};

use super::{
    codec,
    durable::{DurableLinkId, LedgerOffset, changed_error, hash_of},
    shape::StateShape,
};
use crate::plan::{FlowLink, FlowMember, FlowPlan};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);
const FILE: &str = "layout";

/// The nodes and durable links of one version of a flow.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::flow) struct FlowLayout {
    format: FormatVersion,
    /// The number of changes of nodes or links so far. It makes the names of new ledgers unique.
    pub(in crate::flow) generation: u32,
    /// In the order of the plan.
    pub(in crate::flow) nodes: Vec<NodeLayout>,
    /// In the order of the plan's durable links.
    pub(in crate::flow) links: Vec<LinkLayout>,
    /// The items that stayed with a node when their link went away. Each backlog is a link without a producer.
    pub(in crate::flow) backlogs: Vec<LinkLayout>,
    /// The nodes that were removed with a saved state, oldest first.
    pub(in crate::flow) removed: Vec<NodeLayout>,
    /// The nodes that the last change has renamed, each with its new id. Their dead letters move after the change.
    pub(in crate::flow) renamed: Vec<(Text, Text)>,
    /// The hash of the links before the last change, by which an undo is recognised.
    pub(in crate::flow) earlier_links: Option<Text>,
    /// Whether other hosts run some of the nodes, so that the links cannot change.
    pub(in crate::flow) is_part: bool,
    /// What is needed to run this version once more. A workflow of Rust functions has no document.
    pub(in crate::flow) version: Option<StoredVersion>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::flow) struct NodeLayout {
    pub(in crate::flow) id: Text,
    pub(in crate::flow) former_id: Option<Text>,
    /// The name of each replica's ledger. A node that saves nothing has none.
    pub(in crate::flow) ledgers: Vec<Text>,
    pub(in crate::flow) replicas: usize,
    /// The partition key of a node with several replicas.
    pub(in crate::flow) partition_by: Option<Vec<Text>>,
    /// The linked inputs, each with its index.
    pub(in crate::flow) inputs: Vec<(usize, Text)>,
    pub(in crate::flow) has_consumers: bool,
    /// Whether the node has ever been behind a durable link. It then continues to save its state.
    pub(in crate::flow) is_behind_durable_link: bool,
    pub(in crate::flow) shape: StateShape,
    /// The hash of its type, its config and its inputs.
    pub(in crate::flow) digest: Text,
    /// The file that it writes, if its config names one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::flow) file: Option<Text>,
    /// Whether the node is new if its ledger is empty. An earlier release may have left its position only with its peer.
    #[serde(default)]
    pub(in crate::flow) has_whole_history: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::flow) struct LinkLayout {
    /// The producer with the name and the index of its output. A backlog has none.
    pub(in crate::flow) from: Option<(Text, Text)>,
    pub(in crate::flow) output: usize,
    pub(in crate::flow) path: Option<Vec<Text>>,
    pub(in crate::flow) to: Text,
    pub(in crate::flow) input: Text,
    /// One for each replica of the producer.
    pub(in crate::flow) feeds: Vec<LinkFeed>,
    /// Among the backlogs of one input, those with a lower rank are older and are read first.
    pub(in crate::flow) rank: u32,
}

/// The part of a link that one ledger holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::flow) struct LinkFeed {
    pub(in crate::flow) ledger: Text,
    /// The name under which the consumer stores its offset.
    pub(in crate::flow) id: DurableLinkId,
    /// The offset of a consumer that has stored none yet.
    pub(in crate::flow) start: LedgerOffset,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::flow) struct StoredVersion {
    document: Value,
    params: EncodedParams,
}

/// The serializable form of [`Params`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::flow) struct EncodedParams {
    everywhere: Map,
    nodes: Vec<(Text, Map)>,
}

impl FlowLayout {
    /// Returns the layout of a flow that has never changed. Its names are those that all releases give to ledgers.
    pub(in crate::flow) fn first(plan: &FlowPlan) -> Self {
        Self::with_ledgers(plan, |index| plan.needs_ledger(index))
    }

    /// Returns the layout of a flow whose nodes can move. Each has a ledger, so that its state and its end move with it.
    pub(in crate::flow) fn of_movable(plan: &FlowPlan) -> Self {
        Self::with_ledgers(plan, |index| plan.members[index].setup_step.is_none())
    }

    /// Returns the layout of such a flow that has inherited from another deployment. Each input with a durable link then
    /// has a backlog, so that every host knows the ledgers from the document alone.
    pub(in crate::flow) fn of_heir(plan: &FlowPlan) -> Self {
        let mut layout = Self::of_movable(plan);
        let mut inputs = HashSet::new();
        for LinkLayout { to, input, .. } in &layout.links {
            if inputs.insert((to, input)) {
                let ledger = format!("\0backlog/{to}/{input}").into();
                layout.backlogs.push(LinkLayout::of_backlog(ledger, to, input, 0));
            }
        }

        // A node may have been behind a durable link in an earlier deployment, and must then continue to save its state.
        for node in &mut layout.nodes {
            node.is_behind_durable_link |= node.shape.is_declared() && !node.inputs.is_empty();
        }
        layout
    }

    fn with_ledgers(plan: &FlowPlan, has_ledger: impl Fn(usize) -> bool) -> Self {
        let mut nodes = Vec::new();
        for (index, member) in plan.members.iter().enumerate() {
            let replicas = if has_ledger(index) { member.replicas } else { 0 };
            nodes.push(NodeLayout::of(
                plan,
                index,
                (0..replicas).map(|replica| member.name(replica)).collect(),
            ));
        }

        let links =
            plan.durable_links().map(|link| LinkLayout::of(plan, link, &nodes[link.from], 0)).collect();
        Self {
            format: FORMAT,
            generation: 0,
            nodes,
            links,
            backlogs: Vec::new(),
            removed: Vec::new(),
            renamed: Vec::new(),
            earlier_links: None,
            is_part: false,
            version: None,
        }
    }

    /// Returns the layout of the same nodes in a flow that stores nothing.
    pub(in crate::flow) fn without_ledgers(mut self) -> Self {
        for node in &mut self.nodes {
            node.ledgers.clear();
        }
        Self { links: Vec::new(), backlogs: Vec::new(), removed: Vec::new(), ..self }
    }

    /// Reads the layout in the ledger `folder`. Releases before its introduction have left none.
    ///
    /// # Errors
    /// A damaged file, a newer format, storage errors.
    pub(in crate::flow) fn read(folder: &FilePath) -> Result<Option<Self>> {
        #[derive(Deserialize)]
        struct Header {
            format: FormatVersion,
        }

        let path = file_in(folder);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(disk_error(&error, &format!("the file {}", path.display()))),
        };

        let damaged = |error: Error| {
            let error = Error::invalid("flow.damaged", error.message()).at(path.display().to_string());
            error.with_hint("restore the flow's folder from a backup, or remove the flow")
        };
        FORMAT.check(codec::decode::<Header>(&mut &bytes[..]).map_err(damaged)?.format)?;
        codec::decode(&mut &bytes[..]).map(Some).map_err(damaged)
    }

    /// Replaces the layout in the ledger `folder` atomically and durably.
    pub(in crate::flow) fn write(&self, folder: &FilePath) -> Result<()> {
        let mut bytes = Vec::new();
        codec::encode(&mut bytes, self)?;

        let path = file_in(folder);
        let replaced = replace_private_file(&path, &path.with_extension("new"), &bytes);
        replaced
            .and_then(|()| sync_folder(folder))
            .map_err(|error| disk_error(&error, &format!("writing {}", path.display())))
    }

    /// Records the document and the parameters of the version, if a document can express it.
    pub(in crate::flow) fn set_version(&mut self, workflow: &Workflow, params: &Params) {
        self.version = StoredVersion::of(workflow, params);
    }

    /// Returns whether the ledgers were written by this document with these parameters.
    pub(in crate::flow) fn is_version(&self, workflow: &Workflow, params: &Params) -> bool {
        self.version == StoredVersion::of(workflow, params)
    }

    /// Builds the version that has written the ledgers.
    pub(in crate::flow) fn build_version(&self, registry: &Registry) -> Result<(Workflow, Params)> {
        let Some(StoredVersion { document, params }) = &self.version else {
            return Err(Error::missing("flow.changed", "the folder has no document of the previous version"));
        };
        let workflow = WorkflowBuilder::from(document_of(document)?).build(registry)?;
        Ok((workflow, params.clone().into()))
    }

    /// Checks that this layout, which another process has stored, is that of `plan`.
    ///
    /// # Errors
    /// Code `flow.changed`.
    pub(in crate::flow) fn check_matches(&self, plan: &FlowPlan) -> Result<()> {
        let has_same_nodes = self
            .nodes
            .iter()
            .map(|node| (&node.id, node.replicas))
            .eq(plan.members.iter().map(|member| (&member.id, member.replicas)));
        if has_same_nodes && self.links_hash() == Self::first(plan).links_hash() {
            return Ok(());
        }
        Err(changed_error("the folder was opened for other nodes or links"))
    }

    /// Returns the names of all ledgers that are still needed.
    pub(in crate::flow) fn ledgers(&self) -> impl Iterator<Item = &Text> {
        let of_nodes = self.nodes.iter().chain(&self.removed).flat_map(|node| &node.ledgers);
        of_nodes.chain(self.backlogs.iter().flat_map(|backlog| &backlog.feeds).map(|feed| &feed.ledger))
    }

    /// Returns a hash of what the durable links connect.
    pub(in crate::flow) fn links_hash(&self) -> Text {
        let mut ends: Vec<_> = self.links.iter().map(|link| (&link.from, &link.to, &link.input)).collect();
        ends.sort_unstable();

        let mut text = String::new();
        for (from, to, input) in ends {
            for name in from.iter().flat_map(|(node, output)| [node, output]).chain([to, input]) {
                text.push_str(name);
                text.push('\n');
            }
        }
        hash_of(&text).into()
    }
}

impl StoredVersion {
    fn of(workflow: &Workflow, params: &Params) -> Option<Self> {
        let document = write(&workflow.document_with_vars(), Dialect::Own).ok()?;
        Some(Self { document, params: params.into() })
    }
}

impl NodeLayout {
    /// Describes the node at `index`, whose replicas own `ledgers`.
    pub(in crate::flow) fn of(plan: &FlowPlan, index: usize, ledgers: Vec<Text>) -> Self {
        let member = &plan.members[index];
        Self {
            id: member.id.clone(),
            former_id: member.flow.former_id.as_deref().map(Text::from),
            ledgers,
            replicas: member.replicas,
            partition_by: partition_key(member),
            inputs: member.ports.iter().map(|port| (*port, member.input_names[*port].clone())).collect(),
            has_consumers: plan.links.outgoing(index).next().is_some(),
            is_behind_durable_link: plan.links.incoming(index).any(FlowLink::is_durable),
            shape: StateShape::of(member),
            digest: hash_of(&member.logic_debug()).into(),
            file: member.file.clone(),
            has_whole_history: true,
        }
    }
}

impl LinkLayout {
    /// Describes a link that begins in `generation`, at the start of the ledgers of its `producer`.
    pub(in crate::flow) fn of(
        plan: &FlowPlan,
        link: &FlowLink,
        producer: &NodeLayout,
        generation: u32,
    ) -> Self {
        let output = &plan.members[link.from].outputs[link.output];
        let input = &plan.members[link.to].input_names[link.input];

        // A consumer may still have the offset of an earlier link between the same ports.
        let stored_input =
            if generation == 0 { input.clone() } else { format!("{input}@{generation}").into() };
        let feed = |ledger: &Text| LinkFeed {
            ledger: ledger.clone(),
            id: DurableLinkId { from: ledger.clone(), output: output.clone(), input: stored_input.clone() },
            start: LedgerOffset::default(),
        };
        Self {
            from: Some((producer.id.clone(), output.clone())),
            output: link.output,
            path: link.path.as_ref().map(segments_of),
            to: plan.members[link.to].id.clone(),
            input: input.clone(),
            feeds: producer.ledgers.iter().map(feed).collect(),
            rank: 0,
        }
    }

    /// Describes the backlog in `ledger`, which waits at `input` of the node `to`.
    pub(in crate::flow) fn of_backlog(ledger: Text, to: &Text, input: &Text, rank: u32) -> Self {
        let id = DurableLinkId { from: ledger.clone(), output: Text::default(), input: input.clone() };
        let feeds = vec![LinkFeed { ledger, id, start: LedgerOffset::default() }];
        Self { from: None, output: 0, path: None, to: to.clone(), input: input.clone(), feeds, rank }
    }
}

fn file_in(folder: &FilePath) -> PathBuf {
    folder.join(FILE)
}

/// Returns the partition key of `member`, if that decides anything.
fn partition_key(member: &FlowMember) -> Option<Vec<Text>> {
    member.partition_by.as_ref().filter(|_| member.replicas > 1).map(segments_of)
}

fn segments_of(path: &Path) -> Vec<Text> {
    path.segments().cloned().collect()
}

pub(in crate::flow) fn path_of(segments: &[Text]) -> Path {
    Path::new(segments.iter().map(Text::as_str))
}

impl From<&Params> for EncodedParams {
    fn from(params: &Params) -> Self {
        let nodes = params.nodes().map(|(node, inputs)| (node.clone(), inputs.clone()));
        Self { everywhere: params.everywhere().clone(), nodes: nodes.collect() }
    }
}

impl From<EncodedParams> for Params {
    fn from(encoded: EncodedParams) -> Self {
        let mut params = Self::new();
        for (name, value) in encoded.everywhere {
            params.set_everywhere(name, value);
        }
        for (node, inputs) in encoded.nodes {
            for (name, value) in inputs {
                params.set(node.clone(), name, value);
            }
        }
        params
    }
}
