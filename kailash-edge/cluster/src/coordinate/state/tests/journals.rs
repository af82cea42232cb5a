//! What journals take, and from whom.

use kailash_core::{RunId, exec::TAKEN_OVER};

use super::*;
use crate::coordinate::state::{Journaling, journal_bytes};

const RUN: RunId = RunId::from_u128(0xa1);
const MOST: u64 = 10_000;

impl Bench {
    /// Lets a host drive runs.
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
    Command::Journal(Journaling::Append { run: RUN, expected, records, most: MOST, fence: driver.clone() })
}

fn drive(expected: u64, aside: bool, driver: &Fence) -> Command {
    Command::Journal(Journaling::Drive { run: RUN, expected, aside, fence: driver.clone() })
}

fn reserve(run: u128, payload: &str, driver: &Fence) -> Command {
    let (run, payload) = (RunId::from_u128(run), payload.into());
    Command::Journal(Journaling::Reserve { run, key: "key".into(), payload, fence: driver.clone() })
}

#[test]
fn a_run_is_taken_over_when_its_driver_is_gone_and_that_one_writes_nothing_more() {
    let mut bench = Bench::default();
    let (first, second) = (bench.driver("1"), bench.driver("2"));
    bench.apply(append(0, "begun", &first)).unwrap();
    assert_eq!(bench.code(append(1, "x", &second)), TAKEN_OVER);
    assert_eq!(bench.code(drive(1, false, &second)), TAKEN_OVER, "the first is there");
    bench.lapse(&first);
    assert_eq!(bench.code(append(1, "x", &first)), "lease.lost");
    assert_eq!(bench.code(drive(2, false, &second)), "run_log.position", "it looked at another journal");
    bench.apply(drive(1, false, &second)).unwrap();
    assert_eq!(bench.code(append(1, "late", &first)), TAKEN_OVER);
    let again = bench.driver("1");
    assert_eq!(bench.code(append(1, "late", &again)), TAKEN_OVER, "nor in another life");
    bench.apply(append(1, "done", &second)).unwrap();
}

#[test]
fn a_run_that_lies_aside_is_taken_by_who_has_seen_all_of_it() {
    let mut bench = Bench::default();
    let (first, second) = (bench.driver("1"), bench.driver("2"));
    bench.apply(append(0, "parked", &first)).unwrap();
    bench.apply(append(1, "resumed", &first)).unwrap();
    assert_eq!(bench.code(drive(1, true, &second)), "run_log.position", "it has gone on since");
    bench.apply(drive(2, true, &second)).unwrap();
    assert_eq!(bench.code(append(2, "x", &first)), TAKEN_OVER);
    bench.apply(Command::Journal(Journaling::Leave { run: RUN, fence: second.clone() })).unwrap();
    assert_eq!(bench.code(append(2, "x", &second)), TAKEN_OVER);
    bench.apply(drive(2, false, &first)).unwrap();
}

#[test]
fn the_same_key_names_the_same_run_until_that_is_forgotten() {
    let mut bench = Bench::default();
    let (first, second) = (bench.driver("1"), bench.driver("2"));
    let run = |bench: &mut Bench, command| match bench.apply(command).unwrap() {
        Answer::Submitted { run, payload } => (run, payload.to_string()),
        other => panic!("{other:?}"),
    };
    assert_eq!(run(&mut bench, reserve(0xa1, "p", &first)), (RUN, "p".into()));
    assert_eq!(run(&mut bench, reserve(2, "q", &second)), (RUN, "p".into()), "it is about to begin");
    bench.lapse(&first);
    let two = RunId::from_u128(2);
    assert_eq!(run(&mut bench, reserve(2, "q", &second)), (two, "q".into()), "it never began");
    let first = bench.driver("1");
    assert_eq!(run(&mut bench, reserve(3, "r", &first)), (two, "q".into()));
    bench.apply(Command::Journal(Journaling::Forget { runs: vec![(two, 0)] })).unwrap();
    assert_eq!(run(&mut bench, reserve(0xa1, "r", &first)), (RUN, "r".into()));
    bench.apply(append(0, "begun", &first)).unwrap();
    bench.lapse(&first);
    assert_eq!(
        run(&mut bench, reserve(4, "s", &second)).0,
        RUN,
        "its journal is there: somebody goes on with it"
    );
}

#[test]
fn what_is_forgotten_leaves_nothing_and_what_went_on_is_not_forgotten() {
    let mut bench = Bench::default();
    let driver = bench.driver("1");
    let before = bench.machine.keys.clone();
    for (at, record) in (0..).zip(["a", "b", "c"]) {
        bench.apply(append(at, record, &driver)).unwrap();
    }
    assert!(bench.bytes() > 0);
    let forget = |expected| Command::Journal(Journaling::Forget { runs: vec![(RUN, expected)] });
    assert_eq!(bench.apply(forget(2)), Ok(Answer::Journal { records: 0 }));
    assert_eq!(bench.apply(forget(3)), Ok(Answer::Journal { records: 1 }));
    assert_eq!(bench.bytes(), 0);
    let left: Vec<_> = bench.machine.keys.keys().filter(|key| !before.contains_key(*key)).collect();
    assert_eq!(left, ["w"], "nothing but the count");
}

#[test]
fn journals_that_are_full_take_no_new_runs_and_then_nothing_large_while_small_records_and_leases_go_on() {
    let mut bench = Bench::default();
    let driver = bench.driver("1");
    let full = |run: u128, expected, size: usize| {
        let (run, records) = (RunId::from_u128(run), vec![vec![0; size].into()]);
        Command::Journal(Journaling::Append { run, expected, records, most: MOST, fence: driver.clone() })
    };
    bench.apply(full(1, 0, 8000)).unwrap();
    assert_eq!(bench.code(full(2, 0, 800)), "journal.full", "the rest is for those under way");
    let (holder, hash) = ("value".into(), "hash".into());
    let value = Journaling::Hold { holder, hash, len: 800, most: MOST, fence: driver.clone() };
    assert_eq!(bench.code(Command::Journal(value)), "journal.full", "for their records");
    bench.apply(full(1, 1, 800)).unwrap();
    assert_eq!(bench.code(full(1, 2, 5000)), "journal.full");
    bench.apply(full(1, 2, 2000)).unwrap();
    assert!(bench.bytes() > MOST, "it can come to its end");
    bench.driver("2");
    bench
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
fn a_large_value_goes_with_its_last_holder() {
    let mut bench = Bench::default();
    let driver = bench.driver("1");
    let before = bench.machine.keys.clone();
    let hold = |holder: &str| {
        let (holder, hash) = (holder.into(), "hash".into());
        Command::Journal(Journaling::Hold { holder, hash, len: 3, most: MOST, fence: driver.clone() })
    };
    let fill = |piece, bytes: &'static str| {
        Command::Journal(Journaling::Fill {
            hash: "hash".into(),
            piece,
            bytes: Bytes::from_static(bytes.as_bytes()),
        })
    };
    let pieces = |answer: Answered| match answer.unwrap() {
        Answer::Pieces { pieces, whole } => (pieces, whole),
        other => panic!("{other:?}"),
    };
    assert_eq!(pieces(bench.apply(hold("a"))), (0, false));
    assert_eq!(pieces(bench.apply(fill(0, "ab"))), (1, false));
    assert_eq!(pieces(bench.apply(hold("b"))), (1, false), "somebody else puts it too");
    assert_eq!(pieces(bench.apply(fill(0, "ab"))), (1, false), "a piece that is there already");
    assert_eq!(pieces(bench.apply(fill(1, "c"))), (2, true));
    let release = |holder: &str| Command::Journal(Journaling::Release { holder: holder.into() });
    bench.apply(release("a")).unwrap();
    assert_eq!(bench.bytes(), 3);
    bench.apply(release("b")).unwrap();
    assert_eq!((bench.bytes(), bench.machine.keys.len()), (0, before.len() + 1));
}
