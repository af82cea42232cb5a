//! Tests of the state machine's commands.

mod journals;

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::{Text, Value, exec::FencingToken, value};
use proptest::prelude::*;

use super::{
    ChangeKind, Command, CommandResponse, CommandResult, Effects, Encoded, Entry, Expect, Fence, LeaseGrant,
    Machine, Meta, NewEvent, Proposal, Refusal, Request, TimerKey,
};

#[derive(Default)]
struct TestMachine {
    machine: Machine<BTreeMap<Bytes, Bytes>>,
    index: u64,
    changes: Vec<ChangeKind>,
}

impl Default for Machine<BTreeMap<Bytes, Bytes>> {
    fn default() -> Self {
        Self { keys: BTreeMap::new(), meta: Meta::default() }
    }
}

impl TestMachine {
    fn request(&mut self, request: Request, command: Command) -> CommandResult {
        self.index += 1;
        let mut effects = Effects::default();
        let proposal = Proposal { request, at: 1000 + self.index, command };
        let result = self.machine.apply(self.index, proposal, &mut effects).unwrap();
        self.changes = effects.changes.into_iter().map(|change| change.what).collect();
        assert!(result.is_ok() || self.changes.is_empty(), "a rejected command changes nothing");
        result
    }

    fn apply(&mut self, command: Command) -> CommandResult {
        self.request(Request::ANY, command)
    }

    fn code(&mut self, command: Command) -> Text {
        let before = self.machine.keys.clone();
        let Refusal { code, .. } = self.apply(command).unwrap_err();
        assert_eq!(self.machine.keys, before, "a rejected command changes nothing");
        code
    }

    fn version(&mut self, command: Command) -> u64 {
        match self.apply(command).unwrap() {
            CommandResponse::Written { version, .. } => version,
            other => panic!("{other:?}"),
        }
    }

    fn held(&mut self, command: Command) -> LeaseGrant {
        match self.apply(command).unwrap() {
            CommandResponse::Held(granted) => granted,
            other => panic!("{other:?}"),
        }
    }

    fn positions(&mut self, events: Vec<NewEvent>) -> Vec<(String, u64, bool)> {
        match self.apply(Command::Order { group: "g".into(), events }).unwrap() {
            CommandResponse::Ordered { events, .. } => {
                events.into_iter().map(|event| (event.id.to_string(), event.place, event.duplicate)).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    fn value(&self, key: &str) -> Option<Value> {
        let entry = Entry::find(&self.machine.keys, key).unwrap();
        entry.map(|entry| entry.value.value().unwrap())
    }

    fn timer_keys(&self) -> Vec<&TimerKey> {
        self.machine.meta.timers().keys().collect()
    }
}

fn encoded(value: impl Into<Value>) -> Encoded {
    Encoded::of(&value.into()).unwrap()
}

fn put(key: &str, value: Value, expect: Expect) -> Command {
    Command::Put { key: key.into(), value: encoded(value), expect, ttl: None, fence: None }
}

fn delete(key: &str, expect: Expect) -> Command {
    Command::Delete { key: key.into(), expect, fence: None }
}

fn increment(key: &str, by: Value) -> Command {
    Command::Increment { key: key.into(), by: encoded(by), fence: None }
}

fn append(key: &str, value: Value) -> Command {
    Command::Append { key: key.into(), value: encoded(value), fence: None }
}

fn acquire(lease: &str, holder: &str) -> Command {
    Command::Acquire { lease: lease.into(), holder: holder.into(), ttl: 100 }
}

fn campaign(candidate: &str) -> Command {
    Command::Campaign { lease: "group/g".into(), candidate: candidate.into(), ttl: 100 }
}

fn event(id: &str, after: &[&str]) -> NewEvent {
    let after = after.iter().map(|id| Text::from(*id)).collect();
    NewEvent { id: Some(id.into()), after, data: encoded(value!({"of": id})) }
}

#[test]
fn version_counts_the_writes_since_the_entry_was_created() {
    let mut harness = TestMachine::default();
    assert_eq!(harness.version(put("a", value!(1), Expect::Absent)), 1);
    assert_eq!(harness.version(put("a", value!(2), Expect::Version(1))), 2);
    assert_eq!(harness.version(put("a", value!(3), Expect::Present)), 3);
    assert_eq!(harness.value("a"), Some(value!(3)));
    for (wrong, expect) in [(2, Expect::Version(2)), (3, Expect::Absent)] {
        assert_eq!(harness.code(put("a", value!(wrong), expect)), "map.version");
    }
    assert_eq!(harness.code(delete("a", Expect::Version(1))), "map.version");
    assert_eq!(
        harness.apply(delete("a", Expect::Version(3))),
        Ok(CommandResponse::Deleted { existed: true })
    );
    assert_eq!(harness.apply(delete("a", Expect::Any)), Ok(CommandResponse::Deleted { existed: false }));
    assert_eq!(harness.code(put("a", value!(1), Expect::Present)), "map.version");
    assert_eq!(harness.version(put("a", value!(1), Expect::Any)), 1, "the entry is created again");
}

#[test]
fn increment_adds_numbers_and_append_extends_lists() {
    let mut harness = TestMachine::default();
    for (by, sum) in [(value!(2), value!(2)), (value!(-5), value!(-3)), (value!(0.5), value!(-2.5))] {
        harness.version(increment("n", by));
        assert_eq!(harness.value("n"), Some(sum));
    }
    let response = harness.apply(increment("n", value!(1))).unwrap();
    let CommandResponse::Written { version: 4, old: Some(old), new: Some(new), .. } = response else {
        panic!("{response:?}")
    };
    assert_eq!((old.value().unwrap(), new.value().unwrap()), (value!(-2.5), value!(-1.5)));
    for length in 1..4 {
        let response = harness.apply(append("l", value!(length))).unwrap();
        assert!(
            matches!(response, CommandResponse::Written { length: actual, .. } if actual == length),
            "{response:?}"
        );
    }
    assert_eq!(harness.value("l"), Some(value!([1, 2, 3])));
    assert_eq!(harness.code(increment("l", value!(1))), "map.number");
    assert_eq!(harness.code(increment("n", value!("1"))), "map.number");
    assert_eq!(harness.code(append("n", value!(1))), "map.list");
    harness.version(put("most", value!(i64::MAX), Expect::Any));
    assert_eq!(harness.code(increment("most", value!(1))), "map.number");
}

#[test]
fn expire_removes_only_the_expired_version() {
    let mut harness = TestMachine::default();
    let with_ttl = |ttl| Command::Put {
        key: "k".into(),
        value: encoded(value!(1)),
        expect: Expect::Any,
        ttl,
        fence: None,
    };
    let expire = |version| Command::Expire { key: "k".into(), version };
    harness.version(with_ttl(Some(50)));
    assert_eq!(harness.timer_keys(), [&TimerKey::Entry("k".into())]);
    harness.version(with_ttl(Some(50)));
    assert_eq!(harness.apply(expire(1)), Ok(CommandResponse::Deleted { existed: false }));
    assert_eq!(harness.apply(expire(2)), Ok(CommandResponse::Deleted { existed: true }));
    assert_eq!(harness.changes, [ChangeKind::Deleted { key: "k".into(), expired: true }]);
    assert!(harness.timer_keys().is_empty() && harness.value("k").is_none());
    harness.version(with_ttl(Some(50)));
    harness.version(with_ttl(None));
    assert!(harness.timer_keys().is_empty());
    assert_eq!(
        harness.apply(expire(2)),
        Ok(CommandResponse::Deleted { existed: false }),
        "the entry no longer has a time to live"
    );
}

#[test]
fn lease_has_one_holder_and_increasing_tokens() {
    let mut harness = TestMachine::default();
    let first = harness.held(acquire("l", "a"));
    assert_eq!(harness.code(acquire("l", "b")), "lease.held");
    assert_eq!(harness.code(acquire("l", "a")), "lease.held");
    let renew = |token| Command::Renew { grants: vec![("l".into(), token)], ttl: 200 };
    assert_eq!(harness.apply(renew(first.token)), Ok(CommandResponse::Renewed(vec![true])));
    let lapse = |renewals| Command::Lapse { lease: "l".into(), token: first.token, renewals };
    assert_eq!(
        harness.apply(lapse(0)),
        Ok(CommandResponse::Released { held: false }),
        "it was renewed since"
    );
    assert_eq!(harness.apply(lapse(1)), Ok(CommandResponse::Released { held: true }));
    assert_eq!(harness.changes, [ChangeKind::Freed { lease: "l".into(), token: first.token, lapsed: true }]);
    assert_eq!(
        harness.apply(renew(first.token)),
        Ok(CommandResponse::Renewed(vec![false])),
        "an expired lease cannot be renewed"
    );
    let second = harness.held(acquire("l", "b"));
    assert!(second.token > first.token);
    let release = |token| Command::Release { lease: "l".into(), token };
    assert_eq!(harness.apply(release(first.token)), Ok(CommandResponse::Released { held: false }));
    assert_eq!(harness.apply(release(second.token)), Ok(CommandResponse::Released { held: true }));
    assert!(
        harness.timer_keys().is_empty() && harness.machine.keys.is_empty(),
        "a free lease leaves no key or timer"
    );
}

#[test]
fn hand_over_transfers_a_lease_atomically() {
    let mut harness = TestMachine::default();
    let first = harness.held(acquire("l", "a"));
    let hand_over = |token| Command::HandOver { lease: "l".into(), token, to: "b".into() };
    let second = harness.held(hand_over(first.token));
    assert_eq!(&*second.holder, "b");
    assert!(second.token > first.token);
    assert_eq!(harness.code(hand_over(first.token)), "lease.lost");
}

#[test]
fn fenced_write_is_rejected_after_the_lease_is_lost() {
    let mut harness = TestMachine::default();
    let first = harness.held(acquire("l", "a"));
    let fenced = |token| Command::Put {
        key: "k".into(),
        value: encoded(value!(1)),
        expect: Expect::Any,
        ttl: None,
        fence: Some(Fence { lease: "l".into(), token }),
    };
    harness.version(fenced(first.token));
    harness.apply(Command::Lapse { lease: "l".into(), token: first.token, renewals: 0 }).unwrap();
    assert_eq!(harness.code(fenced(first.token)), "lease.lost");
    let second = harness.held(acquire("l", "b"));
    assert_eq!(harness.code(fenced(first.token)), "lease.lost");
    harness.version(fenced(second.token));
    assert_eq!(harness.code(fenced(FencingToken(99))), "lease.lost");
}

#[test]
fn campaign_returns_the_leader_and_counts_epochs() {
    let mut harness = TestMachine::default();
    let first = harness.held(campaign("a"));
    assert_eq!((&*first.holder, first.epoch), ("a", 1));
    assert_eq!(harness.held(campaign("b")), first, "b gets the current leader");
    assert_eq!(harness.held(campaign("a")), first, "a remains the leader");
    harness.apply(Command::Release { lease: "group/g".into(), token: first.token }).unwrap();
    let second = harness.held(campaign("b"));
    assert_eq!((&*second.holder, second.epoch), ("b", 2));
    let to = Command::HandOver { lease: "group/g".into(), token: second.token, to: "c".into() };
    assert_eq!(harness.held(to).epoch, 3);
}

#[test]
fn order_assigns_each_event_one_position_after_its_dependencies() {
    let mut harness = TestMachine::default();
    let ordered = harness.positions(vec![
        event("c", &["a", "b"]),
        event("b", &["a"]),
        event("a", &[]),
        event("d", &[]),
    ]);
    let ids: Vec<&str> = ordered.iter().map(|(id, _, _)| &**id).collect();
    assert_eq!(ids, ["a", "d", "b", "c"]);
    assert_eq!(harness.changes.len(), 4);
    let repeated = harness.positions(vec![event("b", &[]), event("e", &["d"]), event("e", &[])]);
    assert_eq!(repeated, [("b".into(), 2, true), ("e".into(), 4, false), ("e".into(), 4, true)]);
    assert_eq!(harness.changes.len(), 1, "a duplicate emits no change");
    let order = |events| Command::Order { group: "g".into(), events };
    assert_eq!(harness.code(order(vec![event("x", &["y"])])), "order.dependency");
    assert_eq!(harness.code(order(vec![event("x", &["y"]), event("y", &["x"])])), "order.cycle");
    assert_eq!(harness.code(order(vec![event("", &[])])), "coordinate.name");
    let without_id = NewEvent { id: None, after: Vec::new(), data: encoded(value!(1)) };
    let ordered = harness.positions(vec![without_id.clone(), without_id]);
    assert_eq!((ordered[0].1, ordered[1].1), (5, 6), "without ids both are new");
}

#[test]
fn retained_event_ids_are_bounded() {
    let mut harness = TestMachine::default();
    let many = |from: u64, to: u64| (from..to).map(|n| event(&n.to_string(), &[])).collect::<Vec<_>>();
    harness.positions(many(0, super::order::MAX_RETAINED_EVENTS));
    let full = harness.machine.keys.len();
    assert_eq!(harness.positions(many(0, 1)), [("0".into(), 0, true)]);
    harness.positions(many(super::order::MAX_RETAINED_EVENTS, super::order::MAX_RETAINED_EVENTS + 10));
    assert_eq!(harness.machine.keys.len(), full, "each new event evicts an old one");
    assert!(!harness.positions(many(0, 1))[0].2, "the first event was evicted");
}

#[test]
fn proposal_is_accepted_once_per_id() {
    let mut harness = TestMachine::default();
    let propose = |id: Option<&str>| Command::Propose {
        group: "g".into(),
        id: id.map(Text::from),
        proposer: "a".into(),
        proposal: encoded(1),
    };
    let accepted = |harness: &mut TestMachine, id| match harness.apply(propose(id)).unwrap() {
        CommandResponse::Accepted { index, place: position, .. } => (index, position),
        other => panic!("{other:?}"),
    };
    assert_eq!(accepted(&mut harness, Some("x")), (1, 0));
    assert_eq!(accepted(&mut harness, Some("y")), (2, 1));
    assert_eq!(accepted(&mut harness, Some("x")), (1, 0));
    assert!(harness.changes.is_empty(), "a duplicate emits no change");
    assert_eq!(accepted(&mut harness, None), (4, 2));
    assert_eq!(accepted(&mut harness, None), (5, 3));
}

#[test]
fn repeated_request_is_applied_once() {
    let mut harness = TestMachine::default();
    let request = |number, settled| Request { client: 7, number, settled };
    let first = harness.request(request(1, 1), increment("n", value!(1)));
    let rejected = harness.request(request(2, 1), put("n", value!(1), Expect::Absent));
    assert_eq!(harness.request(request(1, 1), increment("n", value!(1))), first);
    assert_eq!(harness.request(request(2, 1), put("n", value!(1), Expect::Absent)), rejected);
    assert_eq!(harness.value("n"), Some(value!(1)));
    harness.request(request(3, 3), increment("n", value!(1))).unwrap();
    let late = harness.request(request(1, 1), increment("n", value!(1))).unwrap_err();
    assert_eq!(late.code, "request.settled", "the client has received the result");
    assert_eq!(harness.value("n"), Some(value!(2)));
}

#[test]
fn clock_never_goes_back() {
    let mut harness = TestMachine::default();
    let mut before = harness.machine.meta.clock();
    for at in [5, 3, 3, 9, 0] {
        let proposal = Proposal { request: Request::ANY, at, command: increment("n", value!(1)) };
        harness.machine.apply(at, proposal, &mut Effects::default()).unwrap().unwrap();
        assert!(harness.machine.meta.clock() > before);
        before = harness.machine.meta.clock();
    }
    assert_eq!((before.millis, before.logical), (9, 1));
}

#[test]
fn invalid_names_and_zero_ttl_are_rejected() {
    let mut harness = TestMachine::default();
    for name in [String::new(), "a\0b".to_owned(), "x".repeat(513)] {
        assert_eq!(harness.code(put(&name, value!(1), Expect::Any)), "coordinate.name");
        assert_eq!(harness.code(acquire(&name, "a")), "coordinate.name");
        assert_eq!(harness.code(acquire("a", &name)), "coordinate.name");
    }
    let zero_ttl = Command::Acquire { lease: "l".into(), holder: "a".into(), ttl: 0 };
    assert_eq!(harness.code(zero_ttl), "lease.ttl");
}

fn commands() -> impl Strategy<Value = Vec<(u64, Command)>> {
    let key = || prop::sample::select(vec!["a", "b", "c"]);
    let number = || 0_u64..6;
    let expect = prop_oneof![
        Just(Expect::Any),
        Just(Expect::Absent),
        Just(Expect::Present),
        number().prop_map(Expect::Version)
    ];
    let command = prop_oneof![
        (key(), number(), expect.clone()).prop_map(|(key, n, expect)| put(key, value!(n), expect)),
        (key(), expect).prop_map(|(key, expect)| delete(key, expect)),
        key().prop_map(|key| increment(key, value!(1))),
        key().prop_map(|key| append(key, value!(1))),
        (key(), key()).prop_map(|(lease, holder)| acquire(lease, holder)),
        key().prop_map(campaign),
        (key(), 0_u64..40)
            .prop_map(|(lease, token)| Command::Release { lease: lease.into(), token: FencingToken(token) }),
        (key(), 0_u64..40).prop_map(|(lease, token)| Command::Renew {
            grants: vec![(lease.into(), FencingToken(token))],
            ttl: 9
        }),
        (key(), key())
            .prop_map(|(id, after)| Command::Order { group: "g".into(), events: vec![event(id, &[after])] }),
    ];
    prop::collection::vec((0_u64..4, command), 0..60)
}

proptest! {
    /// A member restored from a snapshot reaches the same state as a member that applied every command.
    #[test]
    fn same_commands_produce_the_same_state(commands in commands(), cut in any::<prop::sample::Index>()) {
        let mut whole = TestMachine::default();
        let mut parted = TestMachine::default();
        let cut = cut.index(commands.len() + 1);
        for (at, (client, command)) in commands.into_iter().enumerate() {
            if at == cut {
                let meta = rmp_serde::to_vec(&parted.machine.meta).unwrap();
                let indices = parted.machine.meta.request_indices();
                parted.machine.meta = rmp_serde::from_slice(&meta).unwrap();
                parted.machine.meta.restore_request_indices(indices);
            }
            let request = Request { client, number: at as u64, settled: at as u64 / 2 };
            let one = whole.request(request, command.clone());
            prop_assert_eq!(parted.request(request, command), one);
        }
        prop_assert_eq!(parted.machine.keys, whole.machine.keys);
        prop_assert_eq!(parted.machine.meta, whole.machine.meta);
    }
}
