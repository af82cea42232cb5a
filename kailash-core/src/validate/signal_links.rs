//! Checks that the answer to each `SignalLink` has exactly one `SignalWait` that it can reach at a time.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{Issue, Nesting, validator::Validator};
use crate::workflow::{Edge, Node};

const SIGNAL_NAME: &str = "signal_name";

impl Validator<'_> {
    /// Reports the links whose answer no node waits for, or could reach the wait for another question.
    pub(super) fn check_signal_links(&mut self, nodes: &[Option<Node>], edges: &[Edge], nesting: &Nesting) {
        let links = self.by_signal(nodes, "SignalLink");
        if links.is_empty() {
            return;
        }

        let waits = self.by_signal(nodes, "SignalWait");
        // The wait may be in a workflow around this one, in one inside it, or in a node that is not valid.
        let knows_all_waits = nesting.depth() == 0
            && nodes.iter().all(|node| node.as_ref().is_some_and(|node| node.config.scope().is_none()));
        let mut successors = vec![Vec::new(); nodes.len()];
        for edge in edges.iter().filter(|edge| edge.cycle.is_none()) {
            successors[edge.from].push(edge.to);
        }

        for (signal, links) in links {
            let issue = match waits.get(&signal) {
                Some(waits) => {
                    let Some(pair) = unordered_pair(waits, &successors) else { continue };
                    let [one, other] = pair.map(|index| &self.document.nodes[index].id);
                    let message = format!(
                        "`{one}` and `{other}` can both wait for `{signal}`, so an answer could reach the wrong one"
                    );
                    let hint = "give each question its own signal, in a sub-flow with `signal_name: \"go-{{ vars.name }}\"`";
                    Issue::error("answer.ambiguous", message).hint(hint)
                }
                None if knows_all_waits => {
                    Issue::warning("answer.unawaited", format!("no node waits for the signal `{signal}`"))
                        .hint("add a `SignalWait` with the same `signal_name`")
                }
                None => continue,
            };

            let link = links[0];
            let issue = issue.at(format!("config.{SIGNAL_NAME}"));
            self.issues.push(issue.in_node(&self.document.nodes[link].id, &self.document.node_place(link)));
        }
    }

    /// Returns the positions of the nodes of one type, by the name of their signal.
    fn by_signal(&self, nodes: &[Option<Node>], type_name: &str) -> BTreeMap<String, Vec<usize>> {
        let mut found: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, node) in nodes.iter().enumerate() {
            let Some(node) = node.as_ref().filter(|node| node.registered.spec().name == type_name) else {
                continue;
            };

            let config = node.config.constants.as_deref().unwrap_or(&self.document.nodes[index].config);
            if let Some(signal) = config.get(SIGNAL_NAME).and_then(|name| name.as_str()) {
                found.entry(signal.to_owned()).or_default().push(index);
            }
        }
        found
    }
}

/// Returns two of `waits` of which neither comes after the other.
///
/// A wait has more waits behind it than any that follows it, so all are in one order exactly if these numbers differ.
fn unordered_pair(waits: &[usize], successors: &[Vec<usize>]) -> Option<[usize; 2]> {
    if waits.len() < 2 {
        return None;
    }

    let mut by_count = HashMap::new();
    for wait in waits {
        let mut behind = HashSet::new();
        let mut pending = vec![*wait];
        while let Some(node) = pending.pop() {
            pending.extend(successors[node].iter().filter(|next| behind.insert(**next)));
        }

        let count = waits.iter().filter(|other| behind.contains(other)).count();
        if let Some(earlier) = by_count.insert(count, *wait) {
            return Some([earlier, *wait]);
        }
    }
    None
}
