//! Followed logs and watched folders.

use std::fs;

use super::{Folder, append, lines, recipe, start, wait_for};

const DAILY_FILES: &str = r#"
format: "2.0"
nodes:
  read: { type: JSONLinesReader, config: { file_path: app.log, follow: true } }
  write: { type: CSVWriter, from: read, config: { file_path: "day-{{ day }}.csv", append: true, data: "{{ [item] }}" } }
"#;

#[test]
fn rotated_log_reaches_the_file_of_each_day_once_despite_kills() {
    const ROUNDS: usize = 6;
    const ROWS: usize = 3000;
    let folder = Folder::with("flow.yaml", DAILY_FILES);
    let day_of = |n: usize| n / (2 * ROWS - 500);
    let written = || -> Vec<String> {
        let days = (0..=day_of(ROUNDS * ROWS)).map(|day| lines(&folder, &format!("day-{day}.csv")));
        days.flat_map(|rows| rows.into_iter().skip(1)).collect()
    };
    for round in 0..ROUNDS {
        let rows =
            (round * ROWS..(round + 1) * ROWS).map(|n| format!("{{\"day\":{},\"n\":{n}}}\n", day_of(n)));
        append(&folder, "app.log", &rows.collect::<String>());
        let flow = start(&folder, &[]);
        wait_for(&flow, "the flow is within the new rows", || written().len() > round * ROWS);
        let rotated = folder.path(&format!("app.log-{round}"));
        if round % 2 == 0 {
            fs::rename(folder.path("app.log"), rotated).unwrap();
        } else {
            fs::copy(folder.path("app.log"), rotated).unwrap();
            folder.write("app.log", "");
        }
    }
    let flow = start(&folder, &[]);
    wait_for(&flow, "all rows are written", || written().len() >= ROUNDS * ROWS);
    assert!(written().into_iter().eq((0..ROUNDS * ROWS).map(|n| format!("{},{n}", day_of(n)))));
}

#[test]
fn errors_recipe_counts_entries_by_their_level() {
    let folder = recipe("errors");
    append(
        &folder,
        "app.log",
        "2026-03-02T08:00:02 ERROR no answer\n  at pump.py\n2026-03-02T08:00:09 INFO no ERROR\n",
    );
    append(&folder, "app.log", "2026-03-02T08:01:30 ERROR no answer\n2026-03-02T08:01:31 ERR");
    let flow = start(&folder, &[]);
    wait_for(&flow, "the first minute closes", || lines(&folder, "errors.csv").len() == 2);
    fs::rename(folder.path("app.log"), folder.path("app.log.1")).unwrap();
    append(&folder, "app.log.1", "OR no answer\n");
    append(&folder, "app.log", "2026-03-02T08:02:30 INFO ok\n");
    wait_for(&flow, "the second minute closes", || lines(&folder, "errors.csv").len() == 3);
    assert_eq!(lines(&folder, "errors.csv"), ["minute,errors", "2026-03-02T08:00,1", "2026-03-02T08:01,2"]);
}

#[test]
fn orders_recipe_imports_each_file_once_despite_kills() {
    const FILES: usize = 40;
    let folder = recipe("orders");
    folder.write("in/torn.csv", "order,pieces\n98,1\n99");
    (0..FILES).for_each(|n| folder.write(&format!("in/{n}.csv"), format!("order,pieces\n{n},1\n{n},2\n")));
    let count = |name: &str| fs::read_dir(folder.path(name)).map_or(0, Iterator::count);
    for done in [1, FILES / 2] {
        wait_for(&start(&folder, &[]), "more files are done", || count("done") >= done);
    }
    let flow = start(&folder, &[]);
    wait_for(&flow, "the folder is empty", || count("in") == 0);
    wait_for(&flow, "all rows are written", || lines(&folder, "orders.csv").len() > 2 * FILES);

    assert_eq!((count("done"), count("failed")), (FILES, 1));
    let mut rows = lines(&folder, "orders.csv");
    assert_eq!(rows.remove(0), "order,pieces");
    let mut expected: Vec<String> = (0..FILES).flat_map(|n| [format!("{n},1"), format!("{n},2")]).collect();
    rows.sort();
    expected.sort();
    assert_eq!(rows, expected);
}
