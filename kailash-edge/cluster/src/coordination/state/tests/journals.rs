//! Tests of the journal commands: ownership, idempotency keys, capacity and blobs.

use kailash_core::{RunId, exec::TAKEN_OVER};

use super::*;
use crate::coordination::state::{JournalCommand, journal_bytes};

const RUN: RunId = RunId::from_u128(0xa1);
const MAX_BYTES: u64 = 10_000;

impl TestMachine {
    /// Acquires a driver lease for a host.
    fn driver(&mut self, name: &str) -> Fence {
        let lease: Text = format!("driver/{name}").into();
        let held = self.held(Command::Acquire { lease: lease.clone(), holder: name.into(), ttl: 5000 });
        Fence { lease, token: held.token }
    }

    fn lapse(&mut self, driver: &Fence) {
        let Fence { lease, token } = driver.clone();
        self.apply(Command::Lapse { lease, token, renewals: 0 }).unwrap();
    }

    fn bytes(&self) -> u64 {
        journal_bytes(&self.machine.keys).unwrap()
    }
}

fn append(expected: u64, record: &'static str, driver: &Fence) -> Command {
    let records = vec![Bytes::from_static(record.as_bytes())];
    Command::Journal(JournalCommand::Append {
        run: RUN,
        expected,
        records,
        most: MAX_BYTES,
        fence: driver.clone(),
    })
}

fn drive(expected: u64, is_suspended: bool, driver: &Fence) -> Command {
    Command::Journal(JournalCommand::Drive { run: RUN, expected, aside: is_suspended, fence: driver.clone() })
}

fn reserve(run: u128, payload: &str, driver: &Fence) -> Command {
    let run = RunId::from_u128(run);
    let payload = payload.into();
    Command::Journal(JournalCommand::Reserve { run, key: "key".into(), payload, fence: driver.clone() })
}

#[test]
fn takeover_needs_an_expired_lease_and_fences_the_old_driver() {
    let mut harness = TestMachine::default();
    let first = harness.driver("1");
    let second = harness.driver("2");
    harness.apply(append(0, "begun", &first)).unwrap();
    assert_eq!(harness.code(append(1, "x", &second)), TAKEN_OVER);
    assert_eq!(harness.code(drive(1, false, &second)), TAKEN_OVER, "the first driver still holds its lease");
    harness.lapse(&first);
    assert_eq!(harness.code(append(1, "x", &first)), "lease.lost");
    assert_eq!(harness.code(drive(2, false, &second)), "run_log.position", "the expected length is wrong");
    harness.apply(drive(1, false, &second)).unwrap();
    assert_eq!(harness.code(append(1, "late", &first)), TAKEN_OVER);
    let restarted = harness.driver("1");
    assert_eq!(
        harness.code(append(1, "late", &restarted)),
        TAKEN_OVER,
        "a new lease does not restore ownership"
    );
    harness.apply(append(1, "done", &second)).unwrap();
}

#[test]
fn suspended_run_is_taken_over_at_its_current_length() {
    let mut harness = TestMachine::default();
    let first = harness.driver("1");
    let second = harness.driver("2");
    harness.apply(append(0, "parked", &first)).unwrap();
    harness.apply(append(1, "resumed", &first)).unwrap();
    assert_eq!(harness.code(drive(1, true, &second)), "run_log.position", "the run has advanced since");
    harness.apply(drive(2, true, &second)).unwrap();
    assert_eq!(harness.code(append(2, "x", &first)), TAKEN_OVER);
    harness.apply(Command::Journal(JournalCommand::Leave { run: RUN, fence: second.clone() })).unwrap();
    assert_eq!(harness.code(append(2, "x", &second)), TAKEN_OVER);
    harness.apply(drive(2, false, &first)).unwrap();
}

#[test]
fn idempotency_key_maps_to_one_run_until_the_run_is_deleted() {
    let mut harness = TestMachine::default();
    let first = harness.driver("1");
    let second = harness.driver("2");
    let run = |harness: &mut TestMachine, command| match harness.apply(command).unwrap() {
        CommandResponse::Submitted { run, payload } => (run, payload.to_string()),
        other => panic!("{other:?}"),
    };
    assert_eq!(run(&mut harness, reserve(0xa1, "p", &first)), (RUN, "p".into()));
    assert_eq!(
        run(&mut harness, reserve(2, "q", &second)),
        (RUN, "p".into()),
        "the first run is about to start"
    );
    harness.lapse(&first);
    let two = RunId::from_u128(2);
    assert_eq!(run(&mut harness, reserve(2, "q", &second)), (two, "q".into()), "the first run never started");
    let first = harness.driver("1");
    assert_eq!(run(&mut harness, reserve(3, "r", &first)), (two, "q".into()));
    harness.apply(Command::Journal(JournalCommand::Forget { runs: vec![(two, 0)] })).unwrap();
    assert_eq!(run(&mut harness, reserve(0xa1, "r", &first)), (RUN, "r".into()));
    harness.apply(append(0, "begun", &first)).unwrap();
    harness.lapse(&first);
    assert_eq!(
        run(&mut harness, reserve(4, "s", &second)).0,
        RUN,
        "the run has a record, so another host resumes it"
    );
}

#[test]
fn delete_removes_all_keys_and_skips_a_run_that_advanced() {
    let mut harness = TestMachine::default();
    let driver = harness.driver("1");
    let before = harness.machine.keys.clone();
    for (at, record) in (0..).zip(["a", "b", "c"]) {
        harness.apply(append(at, record, &driver)).unwrap();
    }
    assert!(harness.bytes() > 0);
    let forget = |expected| Command::Journal(JournalCommand::Forget { runs: vec![(RUN, expected)] });
    assert_eq!(harness.apply(forget(2)), Ok(CommandResponse::Journal { records: 0 }));
    assert_eq!(harness.apply(forget(3)), Ok(CommandResponse::Journal { records: 1 }));
    assert_eq!(harness.bytes(), 0);
    let remaining: Vec<_> = harness.machine.keys.keys().filter(|key| !before.contains_key(*key)).collect();
    assert_eq!(remaining, ["w"], "only the size counter remains");
}

#[test]
fn full_journals_reject_new_runs_and_large_records_but_not_small_records_or_leases() {
    let mut harness = TestMachine::default();
    let driver = harness.driver("1");
    let append_sized = |run: u128, expected, size: usize| {
        let run = RunId::from_u128(run);
        let records = vec![vec![0; size].into()];
        Command::Journal(JournalCommand::Append {
            run,
            expected,
            records,
            most: MAX_BYTES,
            fence: driver.clone(),
        })
    };
    harness.apply(append_sized(1, 0, 8000)).unwrap();
    assert_eq!(
        harness.code(append_sized(2, 0, 800)),
        "journal.full",
        "the rest is reserved for running runs"
    );
    let holder = "value".into();
    let hash = "hash".into();
    let value = JournalCommand::Hold { holder, hash, len: 800, most: MAX_BYTES, fence: driver.clone() };
    assert_eq!(harness.code(Command::Journal(value)), "journal.full", "the reserve is only for records");
    harness.apply(append_sized(1, 1, 800)).unwrap();
    assert_eq!(harness.code(append_sized(1, 2, 5000)), "journal.full");
    harness.apply(append_sized(1, 2, 2000)).unwrap();
    assert!(harness.bytes() > MAX_BYTES, "the run can still finish");
    harness.driver("2");
    harness
        .apply(Command::Put {
            key: "k".into(),
            value: Encoded::of(&value!(1)).unwrap(),
            expect: Expect::Any,
            ttl: None,
            fence: None,
        })
        .unwrap();
}

#[test]
fn blob_is_deleted_with_its_last_holder() {
    let mut harness = TestMachine::default();
    let driver = harness.driver("1");
    let before = harness.machine.keys.clone();
    let hold = |holder: &str| {
        let holder = holder.into();
        let hash = "hash".into();
        Command::Journal(JournalCommand::Hold {
            holder,
            hash,
            len: 3,
            most: MAX_BYTES,
            fence: driver.clone(),
        })
    };
    let fill = |piece, bytes: &'static str| {
        Command::Journal(JournalCommand::Fill {
            hash: "hash".into(),
            piece,
            bytes: Bytes::from_static(bytes.as_bytes()),
        })
    };
    let pieces = |result: CommandResult| match result.unwrap() {
        CommandResponse::Pieces { pieces, whole: is_complete } => (pieces, is_complete),
        other => panic!("{other:?}"),
    };
    assert_eq!(pieces(harness.apply(hold("a"))), (0, false));
    assert_eq!(pieces(harness.apply(fill(0, "ab"))), (1, false));
    assert_eq!(pieces(harness.apply(hold("b"))), (1, false), "a second holder writes the same blob");
    assert_eq!(pieces(harness.apply(fill(0, "ab"))), (1, false), "the piece is already stored");
    assert_eq!(pieces(harness.apply(fill(1, "c"))), (2, true));
    let release = |holder: &str| Command::Journal(JournalCommand::Release { holder: holder.into() });
    harness.apply(release("a")).unwrap();
    assert_eq!(harness.bytes(), 3);
    harness.apply(release("b")).unwrap();
    assert_eq!((harness.bytes(), harness.machine.keys.len()), (0, before.len() + 1));
}
