//! Feeds bytes to a replica as a pull, a batch and a stored record. The fuzz target `sync` shares this file.

use bytes::Bytes;
use kailash_core::{Value, exec::Timestamp, value};
use kailash_sync::{Batch, Change, Cursor, MergeType, Pull, Replica, Resolution, SessionId, Settings, Write};

const KEY: &str = "k";

/// The sessions of the replicas that make the samples and that receive the bytes.
const SENDER: SessionId = SessionId(1);
const RECEIVER: SessionId = SessionId(2);

fn now() -> Timestamp {
    Timestamp::from_unix_millis(1_800_000_000_000)
}

fn settings(merge: MergeType) -> Settings {
    let mut settings = Settings::with_function("host", |values| Ok(Value::list(values.to_vec())));
    settings.merge = merge;
    settings
}

/// Makes each kind of write that the replica accepts, and returns the records.
fn write_all_kinds(replica: &mut Replica, number: i64) -> Vec<Bytes> {
    let changes = [
        Change::Resolve { with: Resolution::Current, conflict: None },
        Change::Delete,
        Change::Add(number),
        Change::Insert(vec![value!(number)]),
        Change::Put(value!({"x": number, "y": [1.5, "text"]})),
    ];
    let mut records = Vec::new();
    for change in changes {
        let mut transaction = replica.transaction(now());
        transaction.demote_future_versions(&KEY.into());
        std::hint::black_box(transaction.write(&Write::new(KEY, change)).is_ok());
        if let Some(record) = transaction.finish() {
            records.push(record.encode().expect("a record can be encoded"));
            replica.apply(record);
        }
    }
    records
}

fn written(merge: MergeType, session: SessionId) -> (Replica, Vec<Bytes>) {
    let mut replica = Replica::open(settings(merge), session, []).expect("an empty replica opens");
    let records = write_all_kinds(&mut replica, session.0 as i64);
    (replica, records)
}

/// Returns valid inputs for [`feed`]: a pull and a batch without their checksums, and records.
pub(crate) fn samples(merge: MergeType) -> Vec<Bytes> {
    let (peer, mut samples) = written(merge, SENDER);
    let (receiver, _) = written(merge, RECEIVER);
    samples.extend(peer.snapshot().map(|record| record.expect("a snapshot can be encoded")));
    let messages = [peer.pull("host").encode(), peer.reply(&receiver.pull("peer"), now())];
    let messages = messages.map(|message| message.expect("a message can be encoded"));
    samples.extend(messages.map(|message| message.slice(..message.len() - 4)));
    samples
}

/// Uses `bytes` in each way that accepts them, and returns whether there was one. Messages get a valid checksum.
pub(crate) fn feed(merge: MergeType, bytes: &[u8]) -> bool {
    let checksum = crc32fast::hash(bytes);
    let message = Bytes::from([bytes, &checksum.to_le_bytes()].concat());
    let (mut replica, records) = written(merge, RECEIVER);
    let reply = Pull::decode(message.clone()).and_then(|pull| {
        std::hint::black_box((replica.pending(&pull).count(), replica.has_news_for(&pull)));
        replica.reply(&pull, now())
    });
    let mut is_accepted = reply.map(|reply| Batch::decode(reply).expect("a reply can be decoded")).is_ok();

    // The input cannot name this session, which a real one owes to being random.
    let session = SessionId(u64::from(checksum) << 32 | 3);
    if let Ok(Some(record)) = Batch::decode(message).and_then(|batch| replica.admit("peer", batch, now())) {
        let stored = [&records[..], &[record.encode().expect("a record can be encoded")]].concat();
        replica.apply(record);
        let reopened =
            Replica::open(settings(merge), session, stored).expect("an admitted batch opens again");
        assert_eq!(reopened.digest(), replica.digest());
        use_fully(replica);
        is_accepted = true;
    }
    let snapshot_head = written(merge, SENDER).0.snapshot().take(1).flatten().collect();
    for mut records in [records, snapshot_head] {
        records.push(Bytes::copy_from_slice(bytes));
        if let Ok(replica) = Replica::open(settings(merge), session, records) {
            use_fully(replica);
            is_accepted = true;
        }
    }
    is_accepted
}

/// Reads, writes and sends the state. Errors are allowed, and panics are not.
fn use_fully(mut replica: Replica) {
    let mut token = replica.merged().clone();
    replica.add_causes(KEY, &mut token);
    std::hint::black_box((
        replica.list("", "", 100).is_ok(),
        replica.conflicts("", 100).is_ok(),
        replica.changed_keys(Cursor::default(), 100),
        replica.references().count(),
        replica.has(&token),
        replica.reply(&replica.pull("new"), now()).is_ok(),
        replica.snapshot().count(),
    ));
    write_all_kinds(&mut replica, 3);
}
