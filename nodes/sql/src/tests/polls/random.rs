//! Two writers insert random rows while a poll reads them. Each committed row must arrive once.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp, tz::Offset};
use kailash_core::{
    Value,
    node::{Context, Source, StageState},
    value,
};
use kailash_nodes_kit::testing::{FlowOutput, flow_context};
use proptest::{collection::vec, prelude::*, sample::select, strategy::ValueTree, test_runner::TestRunner};

use crate::{SqlLease, tests::TestDatabase, tokens::Dialect};

/// Collations disagree about the order of these, and about which of them are equal.
const NAMES: [&str; 9] = ["hook", "Hook", "Valve", "valve", "Tür", "Tur", "_a", "Äxt", "zinc"];
/// The cursors, with the columns that the query selects beside `n`, which numbers the rows.
const CURSORS: [(&[&str], &str); 6] = [
    (&["id"], "n AS id, name"),
    (&["changed"], "at AS changed, name"),
    (&["at"], "at, machine AS id"),
    (&["at", "name"], "at, name"),
    (&["written"], "written, n AS id"),
    (&["label"], "label"),
];

#[derive(Clone, Debug)]
enum Action {
    Insert {
        is_slow: bool,
        row: NewRow,
    },
    Commit,
    RollBack,
    Poll,
    Restart,
    /// So much time passes that the poll stops looking back.
    Pause,
}

#[derive(Clone, Debug)]
struct NewRow {
    name: &'static str,
    /// The time since the previous row.
    delay_ms: i64,
    /// How the column `written` spells the time.
    offset_hours: i8,
    separator: char,
    is_in_future: bool,
}

fn action() -> impl Strategy<Value = Action> {
    let delays = select(vec![0, 0, 0, 500, 1000]);
    let row = (select(&NAMES[..]), delays, -11..=13_i8, select(vec![' ', 'T']), prop::bool::weighted(0.05));
    let row = row.prop_map(|(name, delay_ms, offset_hours, separator, is_in_future)| NewRow {
        name,
        delay_ms,
        offset_hours,
        separator,
        is_in_future,
    });
    prop_oneof![
        12 => (prop::bool::weighted(0.3), row).prop_map(|(is_slow, row)| Action::Insert { is_slow, row }),
        2 => Just(Action::Commit),
        1 => Just(Action::RollBack),
        5 => Just(Action::Poll),
        1 => Just(Action::Restart),
        1 => Just(Action::Pause),
    ]
}

/// The two writers. The slow one holds its rows in an open transaction.
struct Writers<'a> {
    db: &'a TestDatabase,
    rows: i64,
    pauses: i64,
    started: Timestamp,
    time: Timestamp,
    transaction: Option<SqlLease>,
    uncommitted: Vec<(i64, String)>,
    committed: Vec<i64>,
}

impl Writers<'_> {
    async fn insert(&mut self, is_slow: bool, row: &NewRow) {
        self.rows += 1;
        self.time += SignedDuration::from_millis(row.delay_ms);
        let offset = Offset::constant(row.offset_hours);
        // Times in texts are looked for as long as they are recent. The others lie in the past, so that they settle.
        let now = Timestamp::from_second(self.started.as_second() + self.rows / 3).unwrap();
        let written = (now + SignedDuration::from_millis(row.delay_ms))
            .display_with_offset(offset)
            .to_string()
            .replace('T', &row.separator.to_string());
        let at = if row.is_in_future {
            self.db.choose("2999-01-01 00:00:00", "infinity", "2037-12-31 00:00:00").to_owned()
        } else {
            self.time.strftime("%F %T%.f").to_string()
        };

        let Self { rows: n, pauses, .. } = *self;
        let name = row.name;
        let sql = format!(
            "INSERT INTO t VALUES ({n}, {}, '{name}', '{at}', '{written}', 'p{pauses:03}{name}')",
            n % 2
        );
        if !is_slow {
            self.db.execute_all([&sql]).await;
            self.committed.push(n);
            return;
        }

        // SQLite has one writer at a time, so the slow one inserts its rows when it commits.
        if self.db.dialect != Dialect::Sqlite {
            let mut transaction = match self.transaction.take() {
                Some(transaction) => transaction,
                None => self.db.begin().await,
            };
            transaction.query(&sql, Vec::new()).await.unwrap();
            self.transaction = Some(transaction);
        }
        self.uncommitted.push((n, sql));
    }

    async fn commit(&mut self) {
        if let Some(transaction) = self.transaction.take() {
            transaction.commit().await.unwrap();
        }
        for (n, sql) in std::mem::take(&mut self.uncommitted) {
            if self.db.dialect == Dialect::Sqlite {
                self.db.execute_all([&sql]).await;
            }
            self.committed.push(n);
        }
    }

    async fn roll_back(&mut self) {
        if let Some(transaction) = self.transaction.take() {
            transaction.rollback().await;
        }
        self.uncommitted.clear();
    }
}

/// A poll with the rows that it has emitted.
struct Reader {
    config: Value,
    source: Box<dyn Source>,
    out: FlowOutput,
}

impl Reader {
    fn restart(&mut self, db: &TestDatabase, cx: &Context) {
        let state: StageState = self.source.state().unwrap().clone();
        self.source = db.node(self.config.clone()).source(cx).unwrap();
        *self.source.state().unwrap() = state;
    }

    async fn poll(&mut self, cx: &Context) {
        self.source.pull(cx, &mut self.out).await.unwrap();
        while self.source.has_backlog() {
            self.source.pull(cx, &mut self.out).await.unwrap();
        }
    }
}

/// Runs random actions on a table whose times and texts have these types.
async fn each_row_arrives_once(db: &TestDatabase, time: &str, text: &str, runner: &mut TestRunner) {
    let table = format!(
        "CREATE TABLE t (n INTEGER, machine INTEGER, name {text}, at {time}, written {text}, label {text})"
    );
    db.execute_all(["DROP TABLE IF EXISTS t", &table]).await;
    let (page_size, actions) = (1..6, vec(action(), 80)).new_tree(runner).unwrap().current();

    let cx = flow_context();
    let mut readers = CURSORS.map(|(cursor, columns)| {
        let cursor: Value = cursor.iter().map(|name| Value::from(*name)).collect();
        let poll = value!({"every": "1ms", "cursor": cursor, "page_size": page_size});
        let config = value!({"query": (format!("SELECT n, {columns} FROM t")), "poll": poll});
        Reader { source: db.node(config.clone()).source(&cx).unwrap(), config, out: FlowOutput::default() }
    });
    let mut writers = Writers {
        db,
        rows: 0,
        pauses: 0,
        started: Timestamp::from_microsecond(cx.clock().now().unix_micros()).unwrap(),
        time: "2026-03-02T08:00:00Z".parse().unwrap(),
        transaction: None,
        uncommitted: Vec::new(),
        committed: Vec::new(),
    };

    for action in actions.iter().chain(&[Action::Commit, Action::Restart, Action::Poll]) {
        match action {
            Action::Insert { is_slow, row } => writers.insert(*is_slow, row).await,
            Action::Commit => writers.commit().await,
            Action::RollBack => writers.roll_back().await,
            Action::Restart => readers.iter_mut().for_each(|reader| reader.restart(db, &cx)),
            Action::Poll => {}
            Action::Pause => {
                writers.commit().await;
                writers.pauses += 1;
                writers.time += SignedDuration::from_mins(6);
                tokio::time::pause();
                tokio::time::advance(Duration::from_secs(360)).await;
                tokio::time::resume();
            }
        }
        // The second poll after a pause begins a new pass, if the first has not.
        let polls = match action {
            Action::Poll => 1,
            Action::Pause => 2,
            _ => 0,
        };
        for reader in &mut readers {
            for _ in 0..polls {
                reader.poll(&cx).await;
            }
        }
    }

    writers.committed.sort_unstable();
    for reader in readers {
        let mut emitted: Vec<i64> =
            reader.out.items.iter().filter_map(|row| row.get("n")?.as_i64()).collect();
        emitted.sort_unstable();
        assert_eq!(emitted, writers.committed, "{table} {:?}", reader.config);
    }
}

#[tokio::test]
async fn random_rows_of_sqlite_arrive_once() {
    let db = TestDatabase::sqlite();
    let mut runner = TestRunner::deterministic();
    for text in ["TEXT", "TEXT COLLATE NOCASE"] {
        each_row_arrives_once(&db, "DATETIME", text, &mut runner).await;
    }
}

mod needs_database_servers {
    use super::*;

    #[tokio::test]
    async fn random_rows_of_postgres_arrive_once() {
        let mut runner = TestRunner::deterministic();
        for (zone, time, collation) in [
            ("UTC", "TIMESTAMP", "C"),
            ("America/New_York", "TIMESTAMPTZ", "en-US-x-icu"),
            ("Asia/Kolkata", "TIMESTAMPTZ", "caseless"),
        ] {
            let db = TestDatabase::postgres_with(&format!("?options=-c%20timezone%3D{zone}")).await;
            let caseless = "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level1', deterministic = false)";
            db.execute_all([caseless]).await;
            each_row_arrives_once(&db, time, &format!("TEXT COLLATE \"{collation}\""), &mut runner).await;
        }
    }

    #[tokio::test]
    async fn random_rows_of_mariadb_arrive_once() {
        let mut runner = TestRunner::deterministic();
        for (zone, time, collation) in [
            ("-05:00", "TIMESTAMP(6) NULL", "utf8mb4_general_ci"),
            ("%2B09:00", "TIMESTAMP NULL", "utf8mb4_bin"),
            ("-05:00", "DATETIME(3)", "utf8mb4_german2_ci"),
        ] {
            let db = TestDatabase::mariadb_with(&format!("?timezone={zone}")).await;
            each_row_arrives_once(&db, time, &format!("VARCHAR(40) COLLATE {collation}"), &mut runner).await;
        }
    }
}
