//! The recipe that stores the variables of a Siemens PLC in MariaDB, while both are killed in turn.

use std::process::Stdio;

use kailash_test_support::{
    free_address,
    mariadb::{DATABASE, MariaDbServer},
    process::ChildProcess,
    site::python_server,
};
use serde_json::Value;

use super::{Folder, recipe, wait_for};

const PRESSURES: &str = r#"
format: "2.0"
nodes:
  rows:
    type: SQLDatabase
    config:
      connection_string: env:PLANT_DB
      query: select value from readings where name = 'pressure' order by time
"#;

/// Returns the stored pressures without their repetitions. A bad reading is `None`.
fn pressure_changes(folder: &Folder, database: &str) -> Vec<Option<f64>> {
    let mut command = folder.command(&["run", "pressures.yaml", "--output", "rows.data"]);
    let output = command.env("PLANT_DB", database).output().expect("the program starts");
    let rows: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap_or_default();

    let mut pressures: Vec<_> = rows.iter().map(|row| row["value"].as_f64()).collect();
    pressures.dedup();
    pressures
}

#[test]
fn press_recipe_stores_what_happens_while_the_plc_or_the_database_is_down() {
    let server = MariaDbServer::start();
    let database = server.address(DATABASE);
    let address = free_address();
    let start_plc = || python_server("s7", &[&address]);
    let plc = start_plc();

    let folder = recipe("press");
    folder.write("pressures.yaml", PRESSURES);
    let mut command = folder.command(&["flow", "run", "flow.yaml", "-v", "--var", "every=100ms"]);
    command.args(["--var", &format!("plc={address}")]).env("PLANT_DB", &database);
    let flow = ChildProcess::start(command.stdout(Stdio::null()));
    let wait_for_changes = |count: usize| {
        wait_for(&flow, "the readings are stored", || pressure_changes(&folder, &database).len() == count);
    };
    wait_for_changes(1);

    drop(plc);
    wait_for_changes(2);
    let plc = start_plc();
    wait_for_changes(3);

    // The second failure of the PLC shows in the table only if its reading has waited for the database.
    server.kill();
    let earlier_log = flow.log().len();
    wait_for(&flow, "the database is missed", || flow.log()[earlier_log..].contains("store"));
    let earlier_log = flow.log().len();
    drop(plc);
    wait_for(&flow, "the PLC is missed", || flow.log()[earlier_log..].contains(&address));
    let _plc = start_plc();
    server.restart();

    wait_for_changes(5);
    assert_eq!(pressure_changes(&folder, &database), [Some(230.1), None, Some(230.1), None, Some(230.1)]);
}
