//! Tests of what is specific to a folder: crashes, full disks, limits and file modes. The conformance suite has the rest.

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    time::Duration,
};

use super::{part_file::CHECKPOINT_BYTES, *};
use crate::Result;

const CONTENT: &[u8] = b"0123456789";

struct TestFolder(PathBuf);

impl TestFolder {
    fn new(name: &str) -> Self {
        Self(std::env::temp_dir().join(format!("kailash-artifacts-{}-{name}", std::process::id())))
    }

    fn open(&self) -> FolderArtifactStore {
        self.open_with(ArtifactLimits::default())
    }

    fn open_with(&self, limits: ArtifactLimits) -> FolderArtifactStore {
        FolderArtifactStore::open(&self.0, limits).unwrap()
    }
}

impl Drop for TestFolder {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

fn code<T>(result: Result<T>) -> String {
    result.map(drop).unwrap_err().code().to_owned()
}

fn begin(store: &FolderArtifactStore, content: &[u8], bytes: usize) -> Result<Box<dyn ArtifactPart>> {
    let mut part = store.open_part(&ArtifactHash::of(content), content.len() as u64)?;
    part.append(&content[..bytes]).map(|()| part)
}

#[test]
fn opening_and_reading_create_nothing() {
    let folder = TestFolder::new("lazy");
    let store = folder.open();
    assert!(store.list().unwrap().is_empty() && store.parts().unwrap().is_empty());
    assert!(!store.remove(&ArtifactHash::of(CONTENT)).unwrap());
    store.remove_expired_parts().unwrap();
    assert!(!folder.0.exists());
}

#[test]
fn resume_cuts_off_a_torn_tail_and_accepts_a_short_file() {
    let hash = ArtifactHash::of(CONTENT);
    for (name, after_crash, offset) in [("torn", &b"0123\0\0\0\0\0\0\0\0"[..], 4), ("short", &b"01"[..], 2)] {
        let folder = TestFolder::new(name);
        drop(begin(&folder.open(), CONTENT, 4).unwrap());
        let store = folder.open();
        fs::write(store.files.part_path(&PartInfo::new(hash, 10, 4)), after_crash).unwrap();

        let mut part = store.open_part(&hash, 10).unwrap();
        assert_eq!(part.offset(), offset as u64);
        part.append(&CONTENT[offset..]).unwrap();
        part.finish().unwrap();
        assert_eq!(store.get(&hash).unwrap(), CONTENT);
    }
}

#[test]
fn open_part_checkpoints_while_it_is_written() {
    let folder = TestFolder::new("checkpoint");
    let store = folder.open();
    let mut part = store.open_part(&ArtifactHash::of(b""), 2 * CHECKPOINT_BYTES).unwrap();
    part.append(&vec![0; CHECKPOINT_BYTES as usize - 1]).unwrap();
    assert_eq!(store.parts().unwrap()[0].offset, 0);
    part.append(&[0]).unwrap();
    part.append(&[0]).unwrap();
    assert_eq!(store.parts().unwrap()[0].offset, CHECKPOINT_BYTES);
}

#[test]
#[cfg(target_os = "linux")]
fn part_continues_after_a_full_disk() {
    let folder = TestFolder::new("full");
    let hash = ArtifactHash::of(CONTENT);
    let store = folder.open();
    let mut part = Box::new(store.open_folder_part(&hash, 10).unwrap());
    part.append(&CONTENT[..4]).unwrap();
    let file =
        std::mem::replace(&mut part.content.file.0, File::options().write(true).open("/dev/full").unwrap());
    assert_eq!(code(part.append(&CONTENT[4..])), "log.full");
    assert_eq!(part.offset(), 4);
    part.content.file.0 = file;
    part.append(&CONTENT[4..]).unwrap();
    part.finish().unwrap();
    assert_eq!(store.get(&hash).unwrap(), CONTENT);
}

#[test]
fn second_store_on_the_folder_cannot_write_an_open_part() {
    let folder = TestFolder::new("second");
    let _writer = begin(&folder.open(), CONTENT, 4).unwrap();
    assert_eq!(code(begin(&folder.open(), CONTENT, 4)), "artifact.busy");
}

#[test]
fn limits_count_artifacts_and_reservations() {
    let folder = TestFolder::new("limits");
    let limits = ArtifactLimits { max_bytes: 10, max_total_bytes: 25, max_parts: 2, ..Default::default() };
    let store = folder.open_with(limits);
    assert_eq!(code(store.put(&[0; 11])), "artifact.too_large");
    assert_eq!(code(store.open_part(&ArtifactHash::of(b""), u64::MAX)), "artifact.too_large");
    let stored = store.put(&[1; 10]).unwrap();
    drop(begin(&store, CONTENT, 1).unwrap());
    assert_eq!(code(store.put(&[2; 6])), "artifact.full");
    assert_eq!(code(folder.open_with(limits).put(&[2; 6])), "artifact.full", "also after a restart");

    drop(begin(&store, b"ab", 1).unwrap());
    assert_eq!(code(store.put(b"c")), "artifact.parts");
    let mut resumed = store.open_part(&ArtifactHash::of(CONTENT), 10).unwrap();
    resumed.append(&CONTENT[1..]).unwrap();
    resumed.finish().unwrap();
    assert_eq!(code(store.put(&[2; 4])), "artifact.full");
    store.remove(&stored.hash).unwrap();
    store.put(&[2; 10]).unwrap();
}

#[test]
fn adopt_moves_a_file_in_and_obeys_the_limits() {
    let folder = TestFolder::new("adopt");
    let store = folder.open_with(ArtifactLimits { max_total_bytes: 15, ..Default::default() });
    let path = folder.0.join("download");
    fs::create_dir(&folder.0).unwrap();
    for _ in 0..2 {
        fs::write(&path, CONTENT).unwrap();
        let mut inspected = Vec::new();
        let file = HashedFile::read(&path, |bytes| inspected.extend_from_slice(bytes)).unwrap();
        assert_eq!(store.adopt(file).unwrap(), ArtifactInfo::new(ArtifactHash::of(CONTENT), 10));
        assert_eq!((inspected.as_slice(), path.exists()), (CONTENT, false));
    }
    assert_eq!(store.get(&ArtifactHash::of(CONTENT)).unwrap(), CONTENT);

    fs::write(&path, [0; 6]).unwrap();
    assert_eq!(code(store.adopt(HashedFile::read(&path, |_| ()).unwrap())), "artifact.full");
    assert!(path.exists());
    store.put(&[0; 5]).unwrap();
}

#[test]
fn only_old_parts_without_a_writer_expire() {
    let folder = TestFolder::new("expiry");
    let store = folder.open();
    let _writer = begin(&store, b"open", 1).unwrap();
    drop(begin(&store, b"abandoned", 1).unwrap());
    for part in store.parts().unwrap() {
        let file = File::open(store.files.part_path(&part)).unwrap();
        let written = file.metadata().unwrap().modified().unwrap();
        file.set_modified(written - store.limits().part_expiry - Duration::from_secs(60)).unwrap();
    }
    drop(begin(&store, b"recent", 1).unwrap());
    let mut lengths: Vec<u64> = store.parts().unwrap().iter().map(|part| part.len).collect();
    lengths.sort_unstable();
    assert_eq!(lengths, [4, 6]);
}

#[test]
fn damaged_content_is_detected_and_can_be_replaced() {
    let folder = TestFolder::new("damage");
    let store = folder.open();
    let hash = store.put(CONTENT).unwrap().hash;
    fs::write(store.files.content_path(&hash), b"0123456780").unwrap();
    assert_eq!(code(store.verify(&hash)), "artifact.damaged");
    assert_eq!(code(store.get(&hash)), "artifact.damaged");
    store.put(CONTENT).unwrap();
    store.verify(&hash).unwrap();
}

#[test]
fn files_are_private_and_foreign_ones_are_ignored() {
    let folder = TestFolder::new("modes");
    let store = folder.open();
    let hash = store.put(CONTENT).unwrap().hash;
    store.set_signature(&hash, &ArtifactSignature { key: "k".into(), signature: "s".into() }).unwrap();
    let mode = |path: &str| fs::metadata(folder.0.join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["", "content", "parts", "signatures"].map(mode), [0o700; 4]);
    assert_eq!([mode(&format!("content/{hash}")), mode(&format!("signatures/{hash}"))], [0o600; 2]);

    for name in ["content/notes.txt", "parts/a.1.0", &format!("parts/{hash}.1.2")] {
        fs::write(folder.0.join(name), "x").unwrap();
    }
    assert_eq!((store.list().unwrap().len(), store.parts().unwrap().len()), (1, 0));
}
