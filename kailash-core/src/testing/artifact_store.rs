//! The conformance suite for [`ArtifactStore`] implementations.

use std::io::Read;

use crate::{
    Result,
    artifact::{ArtifactHash, ArtifactInfo, ArtifactPart, ArtifactSignature, ArtifactStore, PartInfo},
};

/// A named check. Artifact stores block, so it is not a future like a [`Check`](super::Check).
pub type ArtifactCheck = (&'static str, fn(&dyn ArtifactStore));

/// All checks. Each needs an empty store.
pub const CHECKS: &[ArtifactCheck] = &[
    ("content_round_trips", content_round_trips),
    ("read_starts_at_the_offset", read_starts_at_the_offset),
    ("dropped_part_resumes", dropped_part_resumes),
    ("part_has_one_writer", part_has_one_writer),
    ("part_has_exactly_its_length", part_has_exactly_its_length),
    ("wrong_content_is_discarded", wrong_content_is_discarded),
    ("put_replaces_a_wrong_part", put_replaces_a_wrong_part),
    ("signature_lives_with_its_artifact", signature_lives_with_its_artifact),
    ("remove_deletes_artifacts_and_idle_parts", remove_deletes_artifacts_and_idle_parts),
];

const CONTENT: &[u8] = b"0123456789";

fn hash() -> ArtifactHash {
    ArtifactHash::of(CONTENT)
}

/// Opens the part of `CONTENT` and appends `bytes`.
fn append(store: &dyn ArtifactStore, bytes: &[u8]) -> Box<dyn ArtifactPart> {
    let mut part = store.open_part(&hash(), 10).expect("a part without a writer opens");
    part.append(bytes).expect("appending succeeds");
    part
}

fn assert_code<T>(result: Result<T>, code: &str, rule: &str) {
    assert_eq!(result.map(drop).expect_err(rule).code(), code, "{rule}");
}

fn content_round_trips(store: &dyn ArtifactStore) {
    let mut expected = Vec::new();
    for content in [Vec::new(), CONTENT.to_vec(), vec![7; 300 << 10]] {
        let info = store.put(&content).expect("putting succeeds");
        assert_eq!(info, ArtifactInfo::new(ArtifactHash::of(&content), content.len() as u64));
        assert_eq!(store.put(&content).expect("putting twice succeeds"), info);
        assert!(store.get(&info.hash).expect("an artifact is readable") == content, "content is unchanged");
        store.verify(&info.hash).expect("an intact artifact verifies");
        expected.push(info);
    }
    expected.sort_by_key(|info| info.hash);
    assert_eq!(store.list().expect("listing succeeds"), expected, "the list is ordered by hash");
    let page = store.list_page(Some(expected[0].hash), 1).expect("listing succeeds");
    assert_eq!(page, expected[1..2], "a page starts after the given hash");
}

fn read_starts_at_the_offset(store: &dyn ArtifactStore) {
    assert_code(store.read(&hash(), 0), "artifact.missing", "an unknown artifact is missing");
    store.put(CONTENT).expect("putting succeeds");
    for (offset, expected) in [(0, "0123456789"), (7, "789"), (10, ""), (u64::MAX, "")] {
        let mut text = String::new();
        store.read(&hash(), offset).expect("a reader").read_to_string(&mut text).expect("reading succeeds");
        assert_eq!(text, expected, "reading from {offset}");
    }
}

fn dropped_part_resumes(store: &dyn ArtifactStore) {
    drop(append(store, &CONTENT[..4]));
    assert_eq!(store.parts().expect("listing succeeds"), [PartInfo::new(hash(), 10, 4)]);
    assert_eq!(store.info(&hash()).expect("asking succeeds"), None, "a part is not an artifact");
    append(store, &CONTENT[4..]).finish().expect("a resumed part finishes");
    assert_eq!(store.get(&hash()).expect("an artifact is readable"), CONTENT);
    assert!(store.parts().expect("listing succeeds").is_empty(), "a finished part is gone");
}

fn part_has_one_writer(store: &dyn ArtifactStore) {
    let part = append(store, &CONTENT[..4]);
    assert_code(store.open_part(&hash(), 10), "artifact.busy", "an open part has no second writer");
    assert_code(store.open_part(&hash(), 9), "artifact.busy", "another length does not evict a writer");
    drop(part);
    let other = store.open_part(&hash(), 9).expect("another length replaces an idle part");
    assert_eq!(other.offset(), 0, "a part with another length starts empty");
}

fn part_has_exactly_its_length(store: &dyn ArtifactStore) {
    let mut part = append(store, &CONTENT[..4]);
    assert_code(part.append(CONTENT), "artifact.length", "a part does not exceed its length");
    assert_code(part.finish(), "artifact.length", "an incomplete part does not finish");
    append(store, &CONTENT[4..]).finish().expect("a part survives both errors");
}

fn wrong_content_is_discarded(store: &dyn ArtifactStore) {
    assert_code(append(store, b"9876543210").finish(), "artifact.checksum", "the hash is checked");
    drop(append(store, b"xxxx"));
    assert_code(append(store, &CONTENT[4..]).finish(), "artifact.checksum", "resumed bytes are checked");
    assert!(store.list().expect("listing succeeds").is_empty(), "wrong content is not stored");
    assert!(store.parts().expect("listing succeeds").is_empty(), "wrong content is not resumed");
}

fn put_replaces_a_wrong_part(store: &dyn ArtifactStore) {
    drop(append(store, b"xxxx"));
    store.put(CONTENT).expect("putting does not depend on an earlier part");
    assert_eq!(store.get(&hash()).expect("an artifact is readable"), CONTENT);
}

fn signature_lives_with_its_artifact(store: &dyn ArtifactStore) {
    let by = |key: &str| ArtifactSignature { key: key.into(), signature: "opaque".into() };
    assert_code(store.set_signature(&hash(), &by("a")), "artifact.missing", "a signature needs content");
    let mut part = append(store, CONTENT);
    part.set_signature(by("a"));
    assert_eq!(part.finish().expect("finishing succeeds").signature, Some(by("a")));
    store.set_signature(&hash(), &by("b")).expect("a signature can be replaced");
    assert_eq!(store.put(CONTENT).expect("putting succeeds").signature, Some(by("b")), "a put keeps it");
    store.remove(&hash()).expect("removing succeeds");
    assert_eq!(store.put(CONTENT).expect("putting succeeds").signature, None, "a removal deletes it");
}

fn remove_deletes_artifacts_and_idle_parts(store: &dyn ArtifactStore) {
    let remove = || store.remove(&hash()).expect("removing succeeds");
    let part = append(store, &CONTENT[..4]);
    assert!(!remove(), "a part with a writer stays");
    drop(part);
    assert!(remove() && store.parts().expect("listing succeeds").is_empty(), "an idle part is removed");
    store.put(CONTENT).expect("putting succeeds");
    assert!(remove() && !remove(), "an artifact is removed once");
    assert_code(store.get(&hash()), "artifact.missing", "a removed artifact is missing");
}
