//! Proptest strategies that generate documents.

use kailash_core::{
    Map, Text, Value,
    exec::{
        BreakerPolicy, Distinct, FailurePolicy, FlowOptions, Join, NodeOptions, OnError, Priority,
        RetryPolicy,
    },
    workflow::{
        ConnectionDraft, CycleDraft, Dialect, Document, InputDraft, InputType, Link, NodeDraft, OutputDraft,
        PlaceRules, PlaceSection, Qos,
    },
};
use proptest::{
    collection::{btree_map, vec},
    option,
    prelude::*,
};

/// Generates text that is difficult to parse and serialize.
pub(crate) fn text() -> impl Strategy<Value = Text> {
    let tricky = prop::sample::select(vec![
        "",
        "a",
        "b",
        "a.b",
        "true",
        "null",
        "~",
        "1",
        "1.0",
        "-",
        "no",
        "on",
        "<<",
        "#",
        "{",
        "x: y",
        " a ",
        "\n",
        "0x1f",
        ".inf",
        "1e3",
        "---",
        "...",
        "é",
        "a\nb\n",
        "  a\n b",
        "\u{85}",
        "\u{feff}",
        "\t",
        "\"",
        "'",
        "\\",
        "type",
        "config",
        "extra",
        "from",
        "to",
        "cycle",
        "node",
        "nodes",
        "id",
        "retry",
        "stream",
        "position",
        "description",
        "name",
        "format",
        "parameters",
        "inputs",
        "connections",
        "metadata",
        "timeout_ms",
        "=",
        "!x",
        "&a",
        "*a",
        "?",
        "012",
        "1_000",
        "2020-01-01",
        "12:30:45",
        "y",
        "N",
        "0o7",
        "\u{7f}",
        "\u{2028}",
        "a: #b",
        "%a",
        "@a",
        "`a",
        "[a]",
        "|",
        ">",
        "| a",
        ">-",
        "- a",
        "a:",
        "+1",
        "-0",
        "1.",
        ".5",
        "0b1",
        "NaN",
        "\r\n",
        "\u{1}",
    ]);
    prop_oneof![3 => tricky.prop_map(Text::from), 1 => "([^$\\PC]\\PC{0,12})?".prop_map(Text::from)]
}

/// Generates any value that JSON can represent.
pub(crate) fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        any::<f64>().prop_filter("finite", |x| x.is_finite()).prop_map(Value::from),
        (-1000_i32..1000).prop_map(|n| Value::from(f64::from(n) / 8.0)),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 16, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::list),
            vec((text(), inner), 0..4).prop_map(|entries| Map::from_iter(entries).into()),
        ]
    })
}

fn map() -> impl Strategy<Value = Map> {
    vec((text(), value()), 0..4).prop_map(Map::from_iter)
}

fn options() -> impl Strategy<Value = NodeOptions> {
    let retry = (1_u32..9, any::<u64>()).prop_map(|(max_attempts, delay_ms)| RetryPolicy {
        max_attempts,
        delay_ms,
        ..RetryPolicy::default()
    });
    let breaker = (1_u32..9)
        .prop_map(|failure_threshold| BreakerPolicy { failure_threshold, ..BreakerPolicy::default() });
    let name = || option::of("[a-z]{1,8}");
    let priority = option::of(prop::sample::select(Priority::ALL.to_vec()));
    let workers = (name(), name(), priority);
    (option::of(retry), option::of(breaker), option::of(any::<u64>()), workers, option::of(flow())).prop_map(
        |(retry, breaker, timeout_ms, (queue, capability, priority), flow)| NodeOptions {
            retry,
            breaker,
            timeout_ms,
            queue,
            capability,
            priority,
            flow,
        },
    )
}

fn flow() -> impl Strategy<Value = FlowOptions> {
    let name = || option::of("[a-z]{1,8}");
    let join = prop::sample::select(vec![Join::Origin, Join::Latest]);
    let on_error = prop::sample::select(vec![OnError::Continue, OnError::Output, OnError::Stop]);
    let distinct =
        prop_oneof![any::<bool>().prop_map(Distinct::Number), "[a-z]{1,8}".prop_map(Distinct::Key)];
    let bodies = (join, on_error, option::of(distinct), any::<bool>());
    (option::of(0_u32..99), name(), any::<bool>(), bodies).prop_map(
        |(replicas, partition_by, in_order, (join, on_error, distinct, trace))| FlowOptions {
            replicas,
            partition_by,
            in_order,
            join,
            on_error,
            distinct,
            trace,
            ..FlowOptions::default()
        },
    )
}

fn node() -> impl Strategy<Value = NodeDraft> {
    (text(), text(), map(), options(), map()).prop_map(|(id, type_name, config, options, extra)| NodeDraft {
        id,
        type_name,
        config,
        options,
        into: None,
        extra,
    })
}

fn cycle() -> impl Strategy<Value = CycleDraft> {
    let text = || option::of(text());
    (any::<u32>(), text(), text(), text(), text()).prop_map(
        |(max_iterations, convergence, condition, id, parent)| CycleDraft {
            max_iterations,
            convergence,
            condition,
            id,
            parent,
        },
    )
}

fn link() -> impl Strategy<Value = Link> {
    let qos = vec![Qos::Reliable, Qos::Balanced, Qos::Realtime];
    (prop::sample::select(qos), option::of(any::<u32>())).prop_map(|(qos, capacity)| Link { qos, capacity })
}

fn connection() -> impl Strategy<Value = ConnectionDraft> {
    (text(), text(), text(), text(), option::of(cycle()), option::of(link()), map()).prop_map(
        |(from, output, to, input, cycle, stream, extra)| ConnectionDraft {
            from,
            output,
            to,
            input,
            cycle,
            stream,
            extra,
            ..ConnectionDraft::default()
        },
    )
}

fn input() -> impl Strategy<Value = InputDraft> {
    let named = || text().prop_filter("a target needs a node and an input", |text| !text.is_empty());
    let to = vec((named(), named()), 1..3);
    let default = option::of(value().prop_filter("null is not a default", |value| !value.is_null()));
    let kind = prop::sample::select(InputType::ALL.to_vec());
    let parts = (text(), kind, any::<bool>(), default, option::of(text()), vec(value(), 0..3), to);
    parts.prop_map(|(name, kind, required, default, description, one_of, to)| {
        let mut draft = InputDraft::new(name, kind, "", "");
        draft.required = required;
        draft.default = default;
        draft.description = description;
        draft.one_of = one_of;
        draft.to = to;
        draft
    })
}

/// Generates declared inputs, which only the native dialect supports.
fn inputs(dialect: Dialect) -> impl Strategy<Value = Option<Vec<InputDraft>>> {
    option::of(vec(input(), 0..3)).prop_map(move |inputs| {
        let mut seen = std::collections::HashSet::new();
        let mut inputs = inputs.filter(|_| dialect == Dialect::Own)?;
        inputs.retain(|input| seen.insert(input.name.clone()));
        Some(inputs)
    })
}

/// Generates declared outputs, which only the native dialect supports.
fn outputs(dialect: Dialect) -> impl Strategy<Value = Option<Vec<OutputDraft>>> {
    let parts = (text(), text(), prop::sample::select(InputType::ALL.to_vec()), option::of(text()));
    let output = parts.prop_map(|(name, from, kind, description)| {
        let mut output = OutputDraft::new(name, from).with_type(kind);
        output.description = description;
        output
    });
    option::of(vec(output, 0..3)).prop_map(move |outputs| {
        let mut seen = std::collections::HashSet::new();
        let mut outputs = outputs.filter(|_| dialect == Dialect::Own)?;
        outputs.retain(|output| seen.insert(output.name.clone()));
        Some(outputs)
    })
}

/// Generates placement rules, which only the native dialect supports.
fn place(dialect: Dialect) -> impl Strategy<Value = Option<PlaceSection>> {
    let amounts = btree_map(text(), (0_u32..64).prop_map(|eighths| f64::from(eighths) / 8.0), 0..3);
    let parts = (vec(text(), 0..3), btree_map(text(), text(), 0..3), amounts, option::of(any::<u8>()));
    let rules = parts.prop_map(|(hosts, labels, resources, standbys)| {
        let mut rules = PlaceRules::default();
        rules.hosts = hosts;
        rules.labels = labels;
        rules.resources = resources;
        rules.standbys = standbys;
        rules
    });
    option::of(btree_map(text(), rules, 0..3))
        .prop_map(move |place| place.filter(|_| dialect == Dialect::Own))
}

/// Generates any document of `dialect`.
pub(crate) fn document(dialect: Dialect) -> impl Strategy<Value = Document> {
    let policies = [FailurePolicy::FailFast, FailurePolicy::SkipDependents, FailurePolicy::Continue];
    let policy = option::of(prop::sample::select(policies.to_vec()));
    let parts = (text(), map(), policy, option::of(any::<u64>()), vec(node(), 0..5), any::<bool>());
    (parts, inputs(dialect), outputs(dialect), place(dialect), vec(connection(), 0..5), map()).prop_map(
        move |(parts, inputs, outputs, place, connections, extra)| {
            let (name, parameters, on_failure, timeout_ms, mut nodes, nodes_as_list) = parts;
            let mut seen = std::collections::HashSet::new();
            nodes.retain(|node| seen.insert(node.id.clone()));
            Document {
                dialect,
                nodes_as_list,
                name,
                parameters,
                inputs,
                outputs,
                place,
                on_failure,
                timeout_ms,
                nodes,
                connections,
                extra,
                ..Document::default()
            }
        },
    )
}
