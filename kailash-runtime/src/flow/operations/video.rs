//! Finds the outputs of a running flow that carry video, and the reason why one has no frames.

use kailash_core::{Error, Text};

use crate::flow::part::handle::FlowControl;

/// The names of ports that promise frames. A camera that has failed from the start is recognised only by them.
const FRAME_PORTS: [&str; 4] = ["frame", "frames", "image", "picture"];

impl FlowControl {
    /// Returns each local node and output whose first item had a frame, in workflow order. Until it has emitted one,
    /// an output counts if a port of one of its links is called `frame`, `frames`, `image` or `picture`.
    #[must_use]
    pub fn video_outputs(&self) -> Vec<(Text, Text)> {
        let mut videos = Vec::new();
        for (index, counters) in self.counters.iter() {
            let member = &self.scope.plan.members[*index];
            for (port, output) in member.outputs.iter().enumerate() {
                if counters.first_items.had_frame(port).unwrap_or_else(|| self.promises_frames(*index, port))
                {
                    videos.push((member.id.clone(), output.clone()));
                }
            }
        }
        videos
    }

    fn promises_frames(&self, node: usize, port: usize) -> bool {
        let members = &self.scope.plan.members;
        let is_frame_port =
            |name: Option<&Text>| name.is_some_and(|name| FRAME_PORTS.contains(&name.as_str()));
        self.scope.plan.links.outgoing(node).filter(|link| link.output == port).any(|link| {
            is_frame_port(members[node].outputs.get(port))
                || is_frame_port(members[link.to].input_names.get(link.input))
        })
    }

    /// Returns the nearest local node that is failing, among `node` and the nodes that feed it, with its error.
    #[must_use]
    pub fn failure_upstream_of(&self, node: &str) -> Option<(Text, Error)> {
        let members = &self.scope.plan.members;
        let mut reached = vec![members.iter().position(|member| member.id == node)?];
        let mut visited = 0;
        while let Some(&index) = reached.get(visited) {
            let counters = self.counters.iter().find(|(local, _)| *local == index);
            if let Some(error) = counters.and_then(|(_, counters)| counters.current_failure()) {
                return Some((members[index].id.clone(), error));
            }
            for link in self.scope.plan.links.incoming(index) {
                if !reached.contains(&link.from) {
                    reached.push(link.from);
                }
            }
            visited += 1;
        }
        None
    }
}
