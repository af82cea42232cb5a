//! Builds the comparisons, the players and the intakes of a replay.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, OnceLock, atomic::AtomicBool},
};

use kailash_core::{Text, exec::Join};
use kailash_runtime::{
    FlowRuntime,
    recording::{LinkGate, StreamKind},
};

use super::{
    comparison::Comparison,
    intake::{IncomingLink, Intake, RecordedInput},
    lookahead::Lookahead,
    player::Playlist,
    recording::Cursor,
    tally::{ComparisonRules, NodeDoubts, Tally},
    versions::{InputId, Versions},
};
use crate::{behavior::NodeBehavior, clock::TestClock, node_index::NodeIndex, probe::NodeProbe};

pub(super) type SharedComparison = Arc<Mutex<Comparison>>;

pub(super) struct ReplayParts {
    pub(super) versions: Versions,
    pub(super) clock: Arc<TestClock>,
    rules: Arc<ComparisonRules>,
    pub(super) nodes: Vec<Arc<NodeDoubts>>,
    /// In the order of the report.
    pub(super) comparisons: Vec<SharedComparison>,
    by_input: HashMap<InputId, SharedComparison>,
    /// For the nodes that ended a chain, by node and output.
    pub(super) by_output: HashMap<(Text, usize), SharedComparison>,
    /// For the nodes that are switched off.
    pub(super) playlists: HashMap<Text, Playlist>,
    pub(super) doubts: BTreeSet<String>,
}

impl ReplayParts {
    pub(super) fn new(versions: Versions, rules: ComparisonRules, clock: Arc<TestClock>) -> Self {
        let index = NodeIndex::new(&versions.workflow);
        let outermost = index.nodes().iter().filter(|node| node.path.len() == 1);
        let nodes = outermost.zip(versions.workflow.nodes()).map(|(indexed, node)| {
            let behavior = NodeBehavior { forgets_calls: true, ..NodeBehavior::default() };
            let mut probe = NodeProbe::new(Arc::clone(indexed), behavior, &clock);
            let flow = node.options.flow.as_ref();
            probe.keeps_state =
                flow.is_some_and(|flow| flow.distinct.is_some() || flow.join == Join::Latest).into();
            Arc::new(NodeDoubts {
                probe: Arc::new(probe),
                is_reordered: AtomicBool::new(false),
                other: OnceLock::new(),
            })
        });
        let nodes = nodes.collect();
        let mut doubts: BTreeSet<_> = versions.untried_changes().collect();
        if rules.warm_up >= Some(versions.recording.summary.duration()) {
            doubts.insert("the warm-up covers the whole recording".to_owned());
        }
        let mut parts = Self {
            versions,
            clock,
            rules: Arc::new(rules),
            nodes,
            comparisons: Vec::new(),
            by_input: HashMap::new(),
            by_output: HashMap::new(),
            playlists: HashMap::new(),
            doubts,
        };
        parts.compare_inputs();
        parts.compare_results();
        parts.add_playlists();
        parts
    }

    /// Returns a comparison of `recorded` with what the nodes `producers` emit.
    fn comparison(&self, name: String, recorded: Cursor, producers: Vec<usize>) -> SharedComparison {
        let upstream =
            self.versions.with_ancestors(producers).into_iter().map(|node| Arc::clone(&self.nodes[node]));
        Arc::new(Mutex::new(Comparison::new(recorded, Tally::new(name, &self.rules, upstream.collect()))))
    }

    fn compare_inputs(&mut self) {
        let versions = &self.versions;
        let header = versions.header();
        let cycles = FlowRuntime::cycle_groups(&versions.workflow);
        let new_ends = versions.links.iter().map(|link| versions.end_of(link.to, link.input));
        let old_ends = header.links.iter().map(|link| versions.input_id(&link.to, &link.input));
        let mut seen = BTreeSet::new();
        for input in new_ends.chain(old_ends).filter(|input| seen.insert(input.clone())) {
            let node = &input.0;
            let position = versions.workflow.position(node);
            let links = versions.new_links_to(&input);
            // What a node that was inserted or removed does shows at the nodes after it.
            let is_inner = match position {
                Some(position) => {
                    !versions.was_recorded(node) && versions.links.iter().any(|link| link.from == position)
                }
                None => header.links.iter().any(|link| link.from == *node),
            };
            // A link on a cycle has no gate, unless a node that is switched off opens the cycle.
            let is_on_cycle = links.iter().any(|link| {
                let mut members = (0..cycles.len()).filter(|other| cycles[*other] == cycles[link.to]);
                cycles[link.from] == cycles[link.to] && members.all(|member| versions.runs[member])
            });
            let Some(recorded) = versions.sent_to(&input).filter(|_| !is_inner && !is_on_cycle) else {
                continue;
            };
            if let Some(link) = links.iter().find(|link| !versions.is_fed(link)) {
                let from = versions.id(link.from);
                self.doubts
                    .insert(format!("what reaches `{node}` is not compared, because `{from}` did not run"));
                continue;
            }
            let mut starts: Vec<_> = links.iter().map(|link| versions.id(link.from).as_str()).collect();
            if starts.is_empty() {
                starts.extend(versions.recorded_links_to(&input).into_iter().map(|link| link.from.as_str()));
            }
            let port = input.1.as_ref().map(|port| format!(".{port}")).unwrap_or_default();
            let name = format!("{} -> {node}{port}", starts.join(", "));
            let comparison = self.comparison(name, recorded, links.iter().map(|link| link.from).collect());
            self.comparisons.push(Arc::clone(&comparison));
            self.by_input.insert(input, comparison);
        }
    }

    fn compare_results(&mut self) {
        let versions = &self.versions;
        let header = versions.header();
        for (position, stream) in header.streams.iter().enumerate() {
            let is_result = stream.kind == StreamKind::Emitted
                && header.links.iter().all(|link| link.from != stream.node);
            let Some(node) =
                versions.workflow.position(&stream.node).filter(|node| is_result && versions.runs[*node])
            else {
                continue;
            };
            let name = format!("{}.{}", stream.node, stream.port);
            let comparison = self.comparison(name, Cursor::new(&versions.recording, [position]), vec![node]);
            let output = versions.workflow.nodes()[node].config.ports.output(&stream.port);
            self.by_output
                .extend(output.map(|output| ((stream.node.clone(), output), Arc::clone(&comparison))));
            self.comparisons.push(comparison);
        }
    }

    fn add_playlists(&mut self) {
        let versions = &self.versions;
        for (index, node) in
            versions.workflow.nodes().iter().enumerate().filter(|(index, _)| !versions.runs[*index])
        {
            let linked = versions.links.iter().filter(|link| link.from == index);
            let outputs =
                linked.filter_map(|link| Some((versions.emitted_stream(index, link.output)?, link.output)));
            let compared = self.by_input.keys().filter(|(id, _)| *id == node.id);
            let playlist = Playlist {
                recording: Arc::clone(&versions.recording),
                clock: Arc::clone(&self.clock),
                node: node.id.clone(),
                outputs: outputs.collect(),
                taken: compared.filter_map(|input| versions.taken_stream(input)).collect(),
                calls: Arc::default(),
            };
            self.playlists.insert(node.id.clone(), playlist);
        }
    }

    /// Returns the intake of each node that one of `gates` leads to.
    pub(super) fn intakes(&self, gates: impl Iterator<Item = LinkGate>) -> Vec<Intake> {
        let mut by_node = BTreeMap::<usize, Vec<LinkGate>>::new();
        gates.for_each(|gate| by_node.entry(gate.to).or_default().push(gate));
        by_node.into_iter().map(|(node, gates)| self.intake(node, gates)).collect()
    }

    fn intake(&self, node: usize, gates: Vec<LinkGate>) -> Intake {
        let versions = &self.versions;
        let id = versions.id(node);
        let has_replicas = |node: usize| {
            let flow = versions.workflow.nodes()[node].options.flow.as_ref();
            flow.is_some_and(|flow| flow.replicas > Some(1))
        };
        let merges = |node: usize| versions.links.iter().filter(|link| link.to == node).count() > 1;
        let mut upstream = versions.with_ancestors(gates.iter().map(|gate| gate.from)).into_iter();
        let is_order_open = merges(node) || upstream.any(|other| has_replicas(other) || merges(other));
        let ends: Vec<_> = gates.iter().map(|gate| versions.end_of(node, gate.input)).collect();
        let inputs = ends.iter().map(|input| RecordedInput {
            comparison: self.by_input.get(input).cloned(),
            taken: versions
                .taken_stream(input)
                .map(|stream| Lookahead::new(Cursor::new(&versions.recording, [stream]))),
        });
        let inputs: Vec<_> = inputs.collect();
        let lacks_drops =
            gates.iter().zip(&inputs).any(|(gate, input)| !gate.link.qos.waits() && input.taken.is_none());
        if lacks_drops && versions.runs[node] {
            self.nodes[node]
                .other
                .get_or_init(|| format!("the recording does not say what the link to `{id}` drops"));
        }
        // Links to one input share the first record of it.
        let links = gates.into_iter().zip(&ends).map(|(gate, end)| {
            IncomingLink::new(gate, ends.iter().position(|other| other == end).unwrap_or_default())
        });
        let playlist = self.playlists.get(id).filter(|playlist| !playlist.outputs.is_empty());
        Intake {
            recording: Arc::clone(&versions.recording),
            clock: Arc::clone(&self.clock),
            node: Arc::clone(&self.nodes[node]),
            inputs,
            links: links.collect(),
            is_order_open,
            was_behind: false,
            calls: playlist.map(|playlist| Arc::clone(&playlist.calls)),
        }
    }
}
