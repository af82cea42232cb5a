//! A table gives the same alarms however it is typed, and what can have no effect is reported.

use kailash_core::{Error, Result, Value, value};

use super::{column, rules_node};
use crate::keyed::with_fields;

/// Returns the names of the rules in the file `table` that `items` raise, and the warnings.
async fn check(table: &str, config: Value, items: Value) -> Result<(Value, Vec<Error>)> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, table).unwrap();
    let node =
        rules_node(with_fields(config, [("table", file.path().to_str().into()), ("settle", 0.into())]));

    let outputs = node.run(value!({"data": items})).await?;
    Ok((
        column(outputs.get("raised"), "rule"),
        node.warnings().into_iter().map(|(_, warning)| warning).collect(),
    ))
}

#[tokio::test]
async fn headers_match_in_any_case_and_cells_are_trimmed() {
    let items = value!([{"oven": "north", "bar": 3}, {"oven": "south ", "bar": 3}]);
    for table in [
        "rule,oven,field,when,limit\nlow,north,bar,below,2\nleak,south,bar,below,4.5\n",
        "Rule,OVEN,Field,When,LIMIT\nlow,north,bar,Below,2\nleak,south,bar,BELOW,4.5\n",
        "rule ; oven ; field ; when ; limit\r\nlow ; north ; bar ; < ; 2\r\n;;;;\r\nleak\u{a0};south\u{a0};bar ;≤ ;4,5\r\n",
        "\"rule \",\" oven\",field,\"when \",limit\n\" low\",\"north \",bar,below,2\n\"leak \",\" south\",bar,below,\"4.5 \"\n",
    ] {
        let (raised, warnings) = check(table, value!({"key": "oven"}), items.clone()).await.unwrap();

        assert_eq!(raised, value!(["leak"]), "{table}");
        assert!(warnings.is_empty(), "{table}: {warnings:?}");
    }
}

#[tokio::test]
async fn keys_may_share_the_name_of_a_rule() {
    let table = value!([
        {"rule": "hot", "oven": "a", "limit": 80}, {"rule": "hot", "oven": "b", "limit": 200}, {"rule": "hot", "limit": 300}
    ]);
    let items = value!([{"oven": "a", "c": 90}, {"oven": "b", "c": 90}, {"oven": "b", "c": 310}, {"oven": "b", "c": 250}]);
    let node = rules_node(value!({"table": table, "key": "oven", "value": "c"}));

    let outputs = node.run(value!({"data": items})).await.unwrap();

    assert_eq!(column(outputs.get("raised"), "limit"), value!([80, 200, 300]));
    assert_eq!(column(outputs.get("cleared"), "limit"), value!([300]));
}

#[tokio::test]
async fn empty_part_of_a_key_stands_for_any_value_of_that_part() {
    let table = "rule,hall,line,field,limit\nnorth,north,,c,80\nsecond,,2,c,80\n";
    let items = value!([
        {"hall": "south", "line": 1, "c": 90}, {"hall": "south", "line": 2, "c": 90}, {"hall": "north", "line": 1, "c": 90}
    ]);

    let (raised, _) = check(table, value!({"key": ["hall", "line"]}), items).await.unwrap();

    assert_eq!(raised, value!(["second", "north"]));
}

#[tokio::test]
async fn table_that_would_give_wrong_alarms_is_refused() {
    for (table, config, problem) in [
        ("field,operator,limit\nc,below,2\n", value!({}), "`operator` holds comparisons"),
        ("field,limit\nc,2\n", value!({"columns": {"when": "op"}}), "no column `op`"),
        ("ofen,field,limit\na,c,2\n", value!({"key": "oven", "match": "oven"}), "no column `oven`"),
        ("rule,field,limit\nhot,c,2\nhot,d,3\n", value!({}), "row 1 is the same rule"),
        ("field,limit,since\nc,2,2019\n", value!({}), "a rule has a field `since`"),
        ("field,limit,severity\nc,2,critical\n", value!({"text": "hot"}), "a rule has a field `severity`"),
    ] {
        let error = check(table, config, value!([])).await.unwrap_err();

        assert!(error.message().contains(problem), "{table}: {error}");
    }
}

#[tokio::test]
async fn column_or_rule_without_effect_is_reported() {
    let few = value!([{"oven": "north", "celsius": 20}]);
    let many: Value = (0..1100).map(|_| value!({"oven": "north", "celsius": 20})).collect();
    for (table, items, problem) in [
        ("field,limit,Cleer\ncelsius,80,70\n", &few, "the column `Cleer` has no effect"),
        ("field,limit,limit\ncelsius,80,70\n", &few, "the column `limit_2` has no effect"),
        ("field,limit,clear\ncelsius,80,90\n", &few, "`clear` lies beyond the limit"),
        ("field,limit\nCelsius,80\n", &few, "the field `Celsius`, so the rule in row 1"),
        ("field,limit\ncelcius,80\n", &few, "the field `celcius`"),
        ("oven,field,limit\nNorth,celsius,80\n", &few, "the key `North`"),
        ("oven,field,limit\nNORTH,celsius,80\nnorth,celsius,90\n", &few, "the key `NORTH`"),
        ("oven,field,limit\nnorth.,celsius,80\nnorth,celsius,90\n", &few, "the key `north.`"),
        ("oven,field,limit\nｎｏｒｔｈ,celsius,80\n", &few, "the key `ｎｏｒｔｈ`"),
        ("furnace,field,limit\nnorth,celsius,80\n", &few, "no column `oven`, so all rules apply"),
        ("field,limit\ncelsius,80\ntemperature,80\n", &many, "the field `temperature`, so the rule in row 2"),
        ("oven,field,limit\nfirst,celsius,80\n", &many, "the key `first`"),
        ("oven,field,limit\nfirst,celsius,80\n", &few, "the key `first`"),
    ] {
        let (_, warnings) = check(table, value!({"key": "oven"}), items.clone()).await.unwrap();

        let [warning] = &warnings[..] else { panic!("{table}: {warnings:?}") };
        assert!(warning.message().contains(problem), "{table}: {warning}");
    }
}

#[tokio::test]
async fn absent_keys_and_fields_that_come_in_turn_are_no_mistake() {
    let table = "oven,field,limit,text\nnorth,temp1,80,call\nnorth,bar,9,call\nsouth,temp1,80,call\n";
    let fields = ["temp2", "temp1", "bar"].into_iter().cycle().take(1100);
    let items = fields.map(|field| with_fields(value!({"oven": "north"}), [(field, 1.into())])).collect();

    let (_, warnings) = check(table, value!({"key": "oven"}), items).await.unwrap();

    assert!(warnings.is_empty(), "{warnings:?}");
}
