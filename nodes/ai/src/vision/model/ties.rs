//! Makes `ArgMax` and `ArgMin` choose the first of equal numbers, as ONNX demands. rten 0.27 chooses the last.
//!
//! Ties are usual where a model counts votes or searches a mask, as AdaBoost does. So each of these operators searches
//! its axis in reverse: `length - 1 - ArgMax(reversed input)`.

use rten_onnx::onnx::{DataType, GraphProto, NodeProto, TensorProto};

const LAST_INDEX: &str = "select_last_index";

pub(super) fn choose_first(graph: &mut GraphProto) {
    for mut node in std::mem::take(&mut graph.node) {
        for inner in node.attribute.iter_mut().filter_map(|attribute| attribute.g.as_mut()) {
            choose_first(inner);
        }

        let is_search = matches!(node.op_type.as_deref(), Some("ArgMax" | "ArgMin"));
        if !is_search || node.input.len() != 1 || node.output.len() != 1 {
            graph.node.push(node);
        } else if integer(&node, LAST_INDEX) == 1 {
            node.attribute.retain(|attribute| attribute.name.as_deref() != Some(LAST_INDEX));
            graph.node.push(node);
        } else {
            add_in_reverse(graph, node);
        }
    }
}

fn integer(node: &NodeProto, name: &str) -> i64 {
    let attribute = node.attribute.iter().find(|attribute| attribute.name.as_deref() == Some(name));
    attribute.and_then(|attribute| attribute.i).unwrap_or(0)
}

fn add_in_reverse(graph: &mut GraphProto, mut search: NodeProto) {
    let input = search.input.remove(0);
    let output = search.output.remove(0);
    let axis = integer(&search, "axis");
    let own = |name: &str| format!("{output}/first of ties/{name}");

    for (name, dims, number) in [
        ("minus one", vec![1], -1),
        ("start", vec![1], i64::MIN),
        ("axes", vec![1], axis),
        ("axis", vec![], axis),
        ("one", vec![], 1),
    ] {
        graph.initializer.push(TensorProto {
            name: Some(own(name)),
            data_type: Some(DataType::INT64),
            dims,
            int64_data: vec![number],
            ..TensorProto::default()
        });
    }

    let node = |operator: &str, input: &[String], output: String| NodeProto {
        op_type: Some(operator.to_owned()),
        input: input.to_vec(),
        output: vec![output],
        ..NodeProto::default()
    };
    search.input = vec![own("reversed")];
    search.output = vec![own("from the end")];
    graph.node.extend([
        node(
            "Slice",
            &[input.clone(), own("minus one"), own("start"), own("axes"), own("minus one")],
            own("reversed"),
        ),
        search,
        node("Shape", &[input], own("shape")),
        node("Gather", &[own("shape"), own("axis")], own("length")),
        node("Sub", &[own("length"), own("one")], own("last")),
        node("Sub", &[own("last"), own("from the end")], output.clone()),
    ]);
}
