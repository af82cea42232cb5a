//! Code that was written for EdgeFlow or REFlow, as `Python` nodes. Their pages in the manual have the usual case.

use serde_json::json;

use super::python_nodes::{chain, entry, failures, items, run};

#[test]
fn edgeflow_class_keeps_what_cannot_be_stored_and_passes_metadata() {
    let code = r#"
import threading
from edgeflow.comms import Frame
from edgeflow.nodes import ConsumerNode, ProducerNode
class Camera(ProducerNode):
    def __init__(self, broker=None, fps=30, **settings):
        super().__init__(broker, fps=200, **settings)
        self.device = threading.Lock()
        self.left = 2
    def loop(self):
        self.left -= 1
        self.running = self.left > 0
        return Frame(meta={"left": self.left}, data=self.name)
class Worker(ConsumerNode):
    def loop(self, data):
        self.send_result(Frame(data="extra"))
        return data + self.suffix, {"seen": True}
def show(item, meta):
    return [item, meta]
"#;
    let folder = chain(code, &[entry("Camera"), json!({"entry": "Worker", "suffix": "!"}), entry("show")]);

    let expected = json!([
        ["extra", {"left": 1}], ["n0!", {"left": 1, "seen": true}],
        ["extra", {"left": 0}], ["n0!", {"left": 0, "seen": true}],
    ]);
    assert_eq!(items(&folder), expected);
}

#[test]
fn edgeflow_class_that_has_no_counterpart_names_the_way_out() {
    let folder =
        chain("from edgeflow.nodes import GatewayNode\nclass Web(GatewayNode): pass\n", &[entry("Web")]);

    let output = run(&folder);

    assert_ne!(output.code, 0);
    assert!(output.err.contains("use the node type `Gateway`"), "{output:?}");
}

#[test]
fn reflow_file_with_its_wiring_and_an_init_fn_runs() {
    let code = r#"
from reflow import EventSink, EventSource, flow_connector_factory
from reflow.cluster import FlowCluster
from reflow.internal.worker import KeyBasedRoutingPolicy
from reflow.typedefs import EndOfStreamException
@flow_connector_factory
def lines(texts):
    return list(texts)
def produce(left, limit):
    if not left:
        raise EndOfStreamException()
    text = left.pop(0)
    return [] if text is None else [f"{text} {limit}"]
def split(line):
    if "bad" in line:
        raise ValueError(line)
    return [] if "skip" in line else line.split()
EventSource(lines([])).with_producer_fn(produce).send_to(EventSink(), KeyBasedRoutingPolicy(len))
"#;
    let texts = json!(["a", null, "skip", "bad", "b"]);
    let source = json!({"entry": "produce", "init_fn": "lines", "split_lists": true, "texts": texts});
    let folder = chain(code, &[source, json!({"entry": "split", "split_lists": true})]);

    assert_eq!(items(&folder), json!(["a", "100", "b", "100"]));
    assert_eq!(failures(&folder), json!([["bad 100", "python.raised"]]));
}

#[test]
fn own_module_named_reflow_is_not_hidden() {
    let folder = chain("", &[json!({"path": "oven"})]);
    folder.write("oven/reflow.py", "PEAK = 245\n");
    folder.write("oven/main.py", "import reflow\ndef source():\n    yield reflow.PEAK\n");

    assert_eq!(items(&folder), json!([245]));
}

mod needs_numpy {
    use super::*;
    use crate::cli::python_nodes::needs_numpy::with_numpy;

    #[test]
    fn red_stays_red_through_code_that_has_pictures_in_bgr() {
        let code = r#"
import numpy as np
from edgeflow.nodes import ConsumerNode
def source():
    # The large one passes through shared memory.
    for side in (2, 100):
        yield np.full((side, side, 3), (255, 0, 0), np.uint8)
class Draw(ConsumerNode):
    def loop(self, frame):
        assert frame.flags.c_contiguous and frame[0, 0].tolist() == [0, 0, 255]
        frame[0, 1] = (255, 0, 0)
        return frame
def wrap(frame):
    assert frame[0, 0].tolist() == [0, 0, 255]
    return {"frame": frame, "points": np.float32([[[1, 2, 3]]])}
def pixels(item):
    return [*item["frame"][0, :2].tolist(), item["points"].ravel().tolist()]
"#;
        let nodes =
            [entry("source"), entry("Draw"), json!({"entry": "wrap", "images": "bgr"}), entry("pixels")];
        let folder = chain(code, &nodes.map(with_numpy));

        let red_blue_and_points = json!([[255, 0, 0], [0, 0, 255], [1.0, 2.0, 3.0]]);
        assert_eq!(items(&folder), json!([red_blue_and_points, red_blue_and_points]));
    }
}
