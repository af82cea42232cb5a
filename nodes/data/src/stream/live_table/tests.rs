//! Tests how `Lookup` reads a table that people edit.

use std::{path::PathBuf, time::Duration};

use kailash_core::{Error, Registry, Result, Services, Value, testing::NodeTest, value};

use crate::keyed::testing::DrivenStage;

const PRICES: &str = "article,price\n1,10.50\n2,125.50\n";

/// A `Lookup` in a flow, whose file the test saves.
struct PriceLookup {
    _folder: tempfile::TempDir,
    path: PathBuf,
    driven: DrivenStage,
    second: u64,
}

impl PriceLookup {
    async fn start(table: impl Fn(&str) -> Value) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("prices.csv");
        std::fs::write(&path, PRICES).unwrap();

        // The test skips its waits, and a minute cannot pass by accident.
        let table = table(path.to_str().unwrap());
        let config = value!({"table": table, "key": "article", "default": {"price": "0"}, "settle": 60});
        let mut lookup =
            Self { _folder: folder, path, driven: DrivenStage::start("Lookup", &config).await, second: 0 };
        assert_eq!(lookup.price_after(0).await, "125.50");
        lookup
    }

    fn save(&self, content: &str) {
        std::fs::write(&self.path, content).unwrap();
    }

    /// Returns the price of article 2 after `seconds`.
    async fn price_after(&mut self, seconds: u64) -> String {
        self.second += seconds;
        tokio::time::advance(Duration::from_secs(seconds)).await;
        self.driven.wait_until(self.second).await;

        self.driven.process(0, &[value!({"article": 2})]).await;
        let (_, item) = self.driven.recording.items.pop().unwrap();
        item.get("price").unwrap().as_str().unwrap().to_owned()
    }
}

#[tokio::test(start_paused = true)]
async fn file_counts_once_it_has_settled() {
    let as_reader = |path: &str| value!({"type": "CSVReader", "config": {"file_path": path}});
    for mut lookup in [PriceLookup::start(|path| path.into()).await, PriceLookup::start(as_reader).await] {
        for part in
            ["", "article,price\n", "article,price\n1,10.50\n2,13", "article,price\n1,10.50\n2,130.00\n"]
        {
            lookup.save(part);
            assert_eq!(lookup.price_after(30).await, "125.50", "{part:?}");
        }

        assert_eq!(lookup.price_after(60).await, "130.00");
    }
}

#[tokio::test(start_paused = true)]
async fn file_that_stays_empty_never_counts_but_a_header_does() {
    let mut lookup = PriceLookup::start(|path| path.into()).await;

    lookup.save("");
    lookup.price_after(10).await;
    assert_eq!(lookup.price_after(3600).await, "125.50");

    lookup.save("article,price\n");
    lookup.price_after(10).await;
    assert_eq!(lookup.price_after(60).await, "0");
}

#[tokio::test(start_paused = true)]
async fn file_that_looks_cut_off_needs_longer() {
    let mut lookup = PriceLookup::start(|path| path.into()).await;

    lookup.save("article,price\n1,10.50\n2,12");
    lookup.price_after(10).await;

    assert_eq!(lookup.price_after(120).await, "125.50");
    assert_eq!(lookup.price_after(180).await, "12");
}

fn lookup_node(config: Value) -> NodeTest {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    NodeTest::from_registry(&registry, "Lookup", config, &Services::default(), &[]).unwrap()
}

/// Runs a `Lookup` for article 2, while a program saves `parts` of its file, one every half minute.
async fn run_while_saving(parts: &[String]) -> Result<Value> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let node = lookup_node(value!({"table": (file.path().to_str()), "key": "article", "settle": 60}));
    let save = async {
        for part in parts {
            std::fs::write(&file, part).unwrap();
            tokio::time::sleep(Duration::from_secs(30)).await;
        }
    };

    let ((), outputs) = tokio::join!(biased; save, node.run(value!({"data": [{"article": 2}]})));
    Ok(outputs?.get("found").unwrap().clone())
}

#[tokio::test(start_paused = true)]
async fn first_read_waits_until_the_file_is_saved() {
    let found = run_while_saving(&["article,price\n2,12".into(), PRICES.into()]).await;

    assert_eq!(found.unwrap(), value!([{"article": 2, "price": "125.50"}]));
}

#[tokio::test(start_paused = true)]
async fn run_fails_for_a_file_that_is_empty_or_keeps_changing() {
    let growing: Vec<String> = (1..20).map(|rows| PRICES.to_owned() + &"3,1\n".repeat(rows)).collect();

    assert_eq!(run_while_saving(&[]).await.unwrap_err().message(), "the file is empty");
    assert_eq!(run_while_saving(&growing).await.unwrap_err().message(), "the file keeps changing");
}

/// Returns what a `Lookup` with the file `table` makes of `items`, and its warnings.
async fn look_up(table: &str, items: Value) -> (Value, Vec<Error>) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, table).unwrap();
    let config =
        value!({"table": (file.path().to_str()), "key": "part_no", "default": {"price": "0"}, "settle": 0});
    let node = lookup_node(config);

    let outputs = node.run(value!({"data": items})).await.unwrap();
    (outputs.get("found").unwrap().clone(), node.warnings().into_iter().map(|(_, warning)| warning).collect())
}

#[tokio::test]
async fn headers_match_in_any_case_and_cells_are_trimmed() {
    for table in [
        "Part No,PRICE\nA-1,10\n7,20\n",
        "part-no ; price\r\nA-1 ; 10 \r\n\u{a0}7;20\r\n;\r\n",
        "\" part_no\",\"price \"\n\" A-1 \",\"10 \"\n\"7 \",20\n",
    ] {
        let (found, warnings) = look_up(table, value!([{"part_no": "A-1 "}, {"part_no": 7}])).await;

        assert_eq!(
            found,
            value!([{"part_no": "A-1 ", "price": "10"}, {"part_no": 7, "price": "20"}]),
            "{table}"
        );
        assert!(warnings.is_empty(), "{table}: {warnings:?}");
    }
}

#[tokio::test]
async fn row_or_column_that_cannot_apply_is_reported() {
    for (table, message) in [
        ("part_no,price\n7,20\n ,30\n", "row 2 of the table has no key, so no item gets it"),
        (
            "Part No,part_no,price\n1,7,20\n",
            "the column `Part No` does not count as `part_no`, because another one does",
        ),
    ] {
        let (_, warnings) = look_up(table, value!([{"part_no": 7}])).await;

        assert_eq!(warnings.iter().map(Error::message).collect::<Vec<_>>(), [message]);
    }
}

#[tokio::test]
async fn values_that_come_from_no_file_keep_their_spaces() {
    let node = lookup_node(value!({"table": [{"Code": "de ", "thousands": " "}], "key": "code"}));

    let outputs = node.run(value!({"data": [{"code": "de"}]})).await.unwrap();

    assert_eq!(outputs.get("found"), Some(&value!([{"code": "de", "thousands": " "}])));
}
