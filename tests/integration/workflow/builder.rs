//! Graphs built through handles, and the ports that connections leave out.

use kailash::{CycleDraft, Graph, Params, Result, Workflow, WorkflowBuilder, validate::Issues, value};

fn connections(workflow: &Workflow) -> Vec<String> {
    let connections = workflow.document().connections.iter();
    connections.map(|c| format!("{}.{} > {}.{}", c.from, c.output, c.to, c.input)).collect()
}

fn hints(issues: &Issues) -> Vec<(&str, &str)> {
    issues.errors().map(|issue| (issue.code.as_str(), issue.hint.as_deref().unwrap_or_default())).collect()
}

#[test]
fn omitted_ports_are_inferred_and_written_into_the_document() -> Result<()> {
    let graph = Graph::new("ports");
    let read = graph.add("CSVReader", value!({"file_path": "a.csv"}));
    let sorted = read.then("Sort", ()).then("Sort", ());
    sorted
        .then("Join", value!({"on": "id"}))
        .input("left", &read)
        .then("JSONWriter", ())
        .set("file_path", "b.json");
    let expected = [
        "CSVReader.data > Sort.data",
        "Sort.sorted_data > Sort-2.data",
        "Sort-2.sorted_data > Join.right",
        "CSVReader.data > Join.left",
        "Join.joined_data > JSONWriter.data",
    ];
    assert_eq!(connections(&graph.build()?), expected);

    let mut builder = WorkflowBuilder::new("names");
    builder.add_node("CSVReader", "read", ()).add_node("Filter", "keep", ()).connect("read", "keep");
    assert_eq!(connections(&builder.build(&kailash::catalog())?), ["read.data > keep.data"]);
    Ok(())
}

#[test]
fn ambiguous_ports_are_errors_that_list_the_candidates() {
    let graph = Graph::new("ambiguous");
    graph.add("TextReader", ()).then("JSONWriter", ());
    let expected = [
        ("connection.form", "name one of: TextReader.text, TextReader.lines"),
        ("connection.form", "name one of: JSONWriter.file_path, JSONWriter.data"),
    ];
    assert_eq!(hints(&graph.build().expect_err("ambiguous")), expected);
}

#[test]
fn new_id_reaches_connections_declarations_and_other_handles() -> Result<()> {
    let graph = Graph::new("ids");
    let first = graph.function("Double", |n: i64| n * 2).declare_input("n", "item").declare_output("twice");
    let second = first.then("Double", ());
    first.clone().id("first");
    let workflow = second.clone().id("second").build()?;
    assert_eq!(connections(&workflow), ["first.result > second.item"]);
    assert_eq!(first.port("result").to_string(), "first.result");
    let (results, _) = kailash::runtime()?.execute(&workflow, Params::new().at("n", 3))?;
    assert_eq!((results.read::<i64>("twice")?, results.read::<i64>(&second)?), (6, 12));
    let (results, _) = kailash::runtime()?.execute(&workflow, Params::new().at(first.port("item"), 1))?;
    assert_eq!(results.read::<i64>(&second)?, 4);
    Ok(())
}

#[test]
fn handles_close_a_cycle() -> Result<()> {
    let halve = Graph::new("cycle").function("Halve", |x: f64| x / 2.0).set("item", 100);
    let halve = halve.clone().repeat_with("item", &halve, CycleDraft::new(50).until("result < 1"));
    assert_eq!(halve.execute::<f64>()?, 0.78125);
    Ok(())
}

#[test]
fn build_reports_all_mistakes_at_once() {
    let graph = Graph::new("one");
    let other = Graph::new("other");
    graph.function("Sort", |n: u8| n);
    graph.add("Fliter", ()).input("data", &other.add("Sort", ()));
    let issues = graph.build().expect_err("three mistakes");
    let codes: Vec<_> = hints(&issues).into_iter().map(|(code, _)| code).collect();
    assert_eq!(codes, ["registry.duplicate", "connection.node.unknown", "node.type.unknown"]);
}

#[test]
fn chain_of_ten_thousand_handles_runs() -> Result<()> {
    let first = Graph::new("long").function("Next", |n: u32| n + 1).set("item", 0);
    let last = (1..10_000).fold(first, |last, n| last.then("Next", ()).id(format!("n{n}")));
    assert_eq!(last.execute::<u32>()?, 10_000);
    Ok(())
}

#[test]
fn new_id_leaves_another_node_with_the_old_id_alone() -> Result<()> {
    let read = Graph::new("ids").function("Read", || 1).id("Parse");
    assert_eq!(
        connections(&read.then_fn("Parse", |n: u8| n).id("parse").build()?),
        ["Parse.result > parse.item"]
    );
    Ok(())
}

#[test]
fn output_cannot_hide_another_node_from_its_handle() {
    let net = Graph::new("names").function("Net", || 1).id("total");
    let issues = net.then_fn("Gross", |n: u8| n + 1).declare_output("total").build().expect_err("ambiguous");
    assert_eq!(hints(&issues), [("output.name", "rename the output or the node")]);
}

#[test]
fn graph_that_changes_after_a_build_infers_its_ports_again() -> Result<()> {
    let read = Graph::new("twice").add("CSVReader", ());
    let join = read.then("Join", value!({"on": "id"}));
    let first = join.build()?;
    let second = join.input("left", &read).build()?;
    assert_eq!(connections(&first), ["CSVReader.data > Join.left"]);
    assert_eq!(connections(&second), ["CSVReader.data > Join.right", "CSVReader.data > Join.left"]);
    Ok(())
}
