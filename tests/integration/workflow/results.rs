//! Typed results: places, and the errors for misspelt names, skipped branches and missing values.

use std::collections::BTreeMap;

use kailash::{
    AsItem, Error, Graph, LocalRuntime, OutputRetention, Params, Result, Results, RunError, Services,
    Settings, Value, Workflow, exec::FailurePolicy, value,
};

fn workflow() -> Result<Workflow> {
    let graph = Graph::new("results");
    let rows = value!([{"city": "Graz", "total": 2}, {"city": "Linz", "total": 1}]);
    let sort =
        graph.add("Sort", value!({"data": rows, "field": "total"})).id("sort").declare_output("sorted");
    let count = sort.then_fn("Count", |rows: Vec<Value>| rows.len()).id("rows.count");
    let many = count.then("Switch", value!({"operator": ">", "value": 5})).id("many");
    many.port("true_output")
        .then("Template", value!({"template": "many"}))
        .id("warn")
        .declare_output("warning");
    Ok(graph.build()?)
}

fn results() -> Result<Results> {
    Ok(kailash::runtime()?.execute(&workflow()?, Params::new())?.0)
}

fn error_at(results: &Results, place: &str) -> Error {
    results.read::<Value>(place).expect_err("there is no value")
}

#[kailash::data]
#[derive(Debug, PartialEq)]
struct Total {
    city: String,
    total: u32,
}

#[test]
fn place_is_an_output_a_path_a_node_or_a_declared_name() -> Result<()> {
    let results = results()?;
    let expected = [Total { city: "Linz".into(), total: 1 }, Total { city: "Graz".into(), total: 2 }];
    for place in ["sort.sorted_data", "sort", "sorted"] {
        assert_eq!(results.read::<Vec<Total>>(place)?, expected);
    }
    assert_eq!(results.read::<String>("sort.sorted_data.1.city")?, "Graz");
    assert_eq!((results.read::<u8>("rows.count")?, results.read::<u8>("rows.count.result")?), (2, 2));
    assert_eq!(results.outputs().expect("declared outputs").get("warning"), Some(&Value::Null));
    Ok(())
}

#[test]
fn misspelt_name_lists_the_outputs_that_exist() -> Result<()> {
    let results = results()?;
    let error = error_at(&results, "sort.sorted");
    assert_eq!((error.code(), error.message()), ("result.unknown", "node `sort` has no output `sorted`"));
    assert_eq!(error.hint(), Some("did you mean `sort.sorted_data`? the outputs are: sort.sorted_data"));
    let error = error_at(&results, "srot.sorted_data");
    assert_eq!((error.code(), error.message()), ("result.unknown", "there is no node `srot`"));
    assert!(
        error.hint().is_some_and(|hint| hint.contains("many.false_output, many.condition_result, warn.text"))
    );
    assert_eq!(error_at(&results, "many").code(), "result.unknown");
    assert_eq!(results.read_optional::<Value>("warn.txt").expect_err("misspelt").code(), "result.unknown");
    for odd in ["", ".", "sort..", "é.é"] {
        assert_eq!(error_at(&results, odd).code(), "result.unknown", "{odd}");
    }
    Ok(())
}

#[test]
fn skipped_branch_is_an_error_of_its_own_or_none() -> Result<()> {
    let results = results()?;
    for place in ["warn.text", "many.true_output", "warning"] {
        assert_eq!(error_at(&results, place).code(), "result.skipped");
        assert_eq!(results.read_optional::<Value>(place)?, None);
    }
    assert_eq!(results.read_optional::<u8>("many.false_output")?, Some(2));
    Ok(())
}

#[test]
fn missing_value_names_what_is_there() -> Result<()> {
    let results = results()?;
    let error = error_at(&results, "sort.sorted_data.0.citty");
    assert_eq!(error.code(), "result.missing");
    assert_eq!(error.hint(), Some("did you mean `city`? the fields are: city, total"));
    assert_eq!(error_at(&results, "sort.sorted_data.2").hint(), Some("the list there has 2 items"));
    let error = results.read::<Vec<(u8, u8)>>("sort.sorted_data").expect_err("another type");
    assert_eq!((error.code(), error.place()), ("value.type", Some("sort.sorted_data[0]")));
    Ok(())
}

#[test]
fn output_that_is_not_retained_is_missing_unless_it_is_declared() -> Result<()> {
    let settings = Settings { keep: OutputRetention::Leaves, ..Settings::default() };
    let runtime = LocalRuntime::with_settings(Services::default(), settings)?;
    let (results, _) = runtime.execute(&workflow()?, Params::new())?;
    assert_eq!(error_at(&results, "rows.count").code(), "result.missing");
    assert_eq!(results.read::<Vec<Total>>("sorted")?.len(), 2);

    let switch = Graph::new("branch").add("Switch", value!({"input_data": 9, "operator": ">", "value": 5}));
    switch.port("true_output").then("Template", value!({"template": "many"}));
    let (results, _) =
        runtime.execute(&switch.port("false_output").declare_output("few").build()?, Params::new())?;
    assert_eq!(results.read_optional::<u8>("few")?, None);
    Ok(())
}

#[test]
fn output_of_a_failed_node_gives_the_failure() -> Result<()> {
    let graph = Graph::new("failure");
    graph.on_failure(FailurePolicy::Continue).function("Parse", || "x".parse::<u8>());
    let error = kailash::runtime()?.execute(&graph.build()?, Params::new()).expect_err("the run fails");
    let error = error_at(error.partial().expect("partial results"), "Parse");
    assert_eq!(error.code(), "result.failed");
    assert_eq!(error.message(), "node `Parse` failed: invalid digit found in string");
    Ok(())
}

#[kailash::data]
struct Batch<T> {
    rows: Vec<T>,
}

#[test]
fn parameter_is_a_struct_or_a_list() -> Result<()> {
    let sum = |AsItem(batch): AsItem<Batch<u32>>| batch.rows.iter().sum::<u32>();
    let graph = Graph::new("typed");
    graph.function("Sum", sum).declare_input("batch", "item");
    graph.function("Count", |numbers: Vec<u32>| numbers.len()).declare_input("numbers", "item");

    let params = Params::new().at("batch", Batch { rows: vec![3, 4] }).at("numbers", vec![1, 2]);
    let (results, _) = kailash::runtime()?.execute(&graph.build()?, params)?;
    assert_eq!(results.read::<u32>("Sum")?, 7);
    assert_eq!(results.read::<u32>("Count")?, 2);
    Ok(())
}

#[test]
fn parameter_that_cannot_be_serialized_refuses_the_run() -> Result<()> {
    let by_pair = BTreeMap::from([((1, 2), "a")]);

    for params in [Params::new().at("sort.data", &by_pair), Params::from_inputs(7)] {
        let outcome = kailash::runtime()?.execute(&workflow()?, params);
        let Err(RunError::Refused(issues)) = outcome else { panic!("the run must be refused") };
        assert_eq!(issues.0[0].code, "value.serialize");
    }
    Ok(())
}
