//! Fixed cases for the faults that fuzzing and review of the messages found.

use hyper::StatusCode;
use kailash_cluster::coordination::state::{Command, Encoded, Expect, Fence, JournalCommand};
use kailash_core::{RunId, Value, exec::FencingToken, log::Disk, value};

use super::{
    member::TestMember,
    messages::{self, acquire, forwarded, vote},
    mutate::{framed, nested, pack},
    once,
    peer::RawClient,
};

const REFUSED: Option<StatusCode> = Some(StatusCode::UNPROCESSABLE_ENTITY);

async fn rejection_code(member: &TestMember, command: Command) -> String {
    member.coordinator.propose(command).await.expect_err("the command is refused").code().to_owned()
}

#[test]
fn an_unreadable_proposal_does_not_enter_the_log() {
    once(async || {
        let member = TestMember::leader().await;
        let before = member.coordinator.status().last_log;
        let status = RawClient::authenticated(&member).await.status("/ask", forwarded(vec![0xc1])).await;
        assert_eq!((status, member.coordinator.status().last_log), (REFUSED, before));
        member.put().await.expect("the member still works");
    });
}

#[test]
fn increment_and_append_refuse_unreadable_values() {
    // Members of earlier releases cannot read the first one.
    let tagged = Encoded::of(&value!({"$bytes": 1})).expect("the value is flat");
    once(async || {
        let member = TestMember::leader().await;
        let one = Encoded::of(&Value::Int(1)).expect("a number is flat");
        for bad in [tagged.clone(), Encoded(vec![0xc1].into()), Encoded(nested(100_000).into())] {
            let put = Command::Put {
                key: "bad".into(),
                value: bad.clone(),
                expect: Expect::Any,
                ttl: None,
                fence: None,
            };
            member.coordinator.propose(put).await.expect("members store values without reading them");
            for (key, value) in [("bad", &one), ("new", &bad)] {
                let increment = Command::Increment { key: key.into(), by: value.clone(), fence: None };
                assert_eq!(rejection_code(&member, increment).await, "map.number");
                let append = Command::Append { key: key.into(), value: value.clone(), fence: None };
                assert_eq!(rejection_code(&member, append).await, "map.list");
            }
        }
        member.put().await.expect("the member still works");
    });
}

#[test]
fn journal_commands_refuse_huge_lengths_and_names() {
    once(async || {
        let member = TestMember::leader().await;
        let token =
            FencingToken(member.coordinator.propose(acquire()).await.expect("the lease is free").index);
        let fence = Fence { lease: "lease".into(), token };
        let hold = |hash: &str, len| {
            let holder = "holder".into();
            let hash = hash.into();
            let fence = fence.clone();
            Command::Journal(JournalCommand::Hold { holder, hash, len, most: 1 << 30, fence })
        };
        member.coordinator.propose(hold("small", 4)).await.expect("the journal has space");
        assert_eq!(rejection_code(&member, hold("huge", u64::MAX)).await, "journal.full");
        let long = "k".repeat(70_000);
        assert_eq!(rejection_code(&member, hold(&long, 4)).await, "coordinate.name");
        let run = RunId::from_u128(1);
        let key = long.as_str().into();
        let payload = "payload".into();
        let reserve = Command::Journal(JournalCommand::Reserve { run, key, payload, fence });
        assert_eq!(rejection_code(&member, reserve).await, "coordinate.name");
        member.snapshot().await;
        assert!(member.coordinator.status().snapshot.is_some());
    });
}

#[test]
fn an_outdated_snapshot_is_not_loaded_at_the_next_start() {
    once(async || {
        let member = TestMember::follower().await;
        let mut client = RawClient::authenticated(&member).await;
        let member_id = member.coordinator.member();
        for last in [9, 5] {
            let snapshot =
                [framed(&pack(&vote())), messages::snapshot(member_id, last, |header| header)].concat();
            assert_eq!(client.status("/snapshot", snapshot).await, Some(StatusCode::OK));
        }
        let files = member.disk.list().expect("the disk works");
        let member = member.restart().await;
        let (next_index, _) = member.coordinator.digest().expect("the disk works");
        assert_eq!(next_index, 10);
        assert_eq!(files.iter().filter(|name| name.ends_with(".snap")).count(), 1, "{files:?}");
    });
}

#[test]
fn deep_nesting_is_refused_before_authentication() {
    once(async || {
        let member = TestMember::follower().await;
        let hello = [&[0x81, 0xa1, b'?'][..], &nested(1000)].concat();
        let response = RawClient::anonymous(&member).await.post("/hello", hello).await;
        let (status, body) = response.expect("the member responds");
        assert_eq!(Some(status), REFUSED);
        assert!(String::from_utf8_lossy(&body).contains("depth limit"), "{body:?}");
    });
}
