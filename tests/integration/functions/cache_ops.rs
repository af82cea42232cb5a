//! The operations of the cases on [`EdgeCache`], and tests of its file.

use std::{fs, process::Command, sync::Arc, time::Duration};

use kailash::{
    exec::{Clock, ManualClock},
    functions::{CacheSettings, EdgeCache},
};
use serde_json::{Value, json};

use crate::functions::world::{World, outcome, text};

#[derive(Default)]
pub(crate) struct CacheOps(Option<EdgeCache>);

fn cache(max_entries: usize, clock: Arc<dyn Clock>) -> EdgeCache {
    EdgeCache::with_clock(
        CacheSettings { max_entries, ..CacheSettings::default() },
        EdgeCache::DEFAULT_TTL,
        clock,
    )
}

impl CacheOps {
    pub(crate) async fn run(&mut self, world: &World, op: &Value) -> Option<Value> {
        let max_size = op["max_size"].as_u64().map_or(EdgeCache::DEFAULT_MAX_SIZE, |size| size as usize);
        let new = || cache(max_size, world.clock.clone());
        let cache = self.0.get_or_insert_with(new);
        Some(match text(op, "op") {
            "new_cache" => {
                *cache = new();
                Value::Null
            }
            "cache_put" => outcome(cache.put(
                text(op, "key"),
                op["value"].clone(),
                op["ttl"].as_f64().map(Duration::from_secs_f64),
            )),
            "cache_get" => {
                let value = cache.get(text(op, "key"));
                json!({"hit": value.is_some(), "value": value})
            }
            "cache_delete" => json!(cache.delete(text(op, "key"))),
            "cache_clear" => json!(cache.clear()),
            "cache_purge" => json!(cache.purge_expired()),
            "cache_stats" => json!(cache.stats()),
            "cache_save" => outcome(cache.persist_to_disk(world.folder.join(text(op, "file"))).map(|_| true)),
            "file_exists" => json!(world.folder.join(text(op, "file")).is_file()),
            _ => return None,
        })
    }
}

#[test]
fn saved_cache_keeps_values_expiry_and_order_of_use() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::default());
    let file = folder.path().join("cache");
    let saved = cache(3, clock.clone());
    let bytes = kailash::Value::bytes(vec![0, 255]);
    saved.put("read", bytes.clone(), None).unwrap();
    saved.put("unread", 1, None).unwrap();
    saved.put("short", 2, Some(Duration::from_secs(5))).unwrap();
    saved.get("read").unwrap();
    assert_eq!(saved.persist_to_disk(&file).unwrap(), 3);

    clock.advance(Duration::from_secs(10));
    let loaded = cache(2, clock.clone());
    assert_eq!(loaded.load_from_disk(&file).unwrap(), 2);
    loaded.put("new", 3, None).unwrap();
    assert_eq!([loaded.get("short"), loaded.get("unread"), loaded.get("read")], [None, None, Some(bytes)]);
    clock.advance(Duration::from_secs(290));
    assert_eq!((loaded.purge_expired(), loaded.get("read"), loaded.clear()), (1, None, 1));
}

#[test]
fn failed_save_keeps_the_file_and_failed_load_keeps_the_cache() {
    let folder = tempfile::tempdir().unwrap();
    let cache = EdgeCache::default();
    let file = folder.path().join("cache");
    cache.put("a", 1, None).unwrap();
    cache.persist_to_disk(&file).unwrap();
    let saved = fs::read_to_string(&file).unwrap();
    cache.put("b", f64::NAN, None).unwrap();
    assert_eq!(cache.persist_to_disk(&file).unwrap_err().code(), "cache.file");
    assert_eq!(fs::read_to_string(&file).unwrap(), saved);
    let empty = EdgeCache::default();
    for (content, code) in
        [(&saved[..saved.len() - 2], "cache.file"), (r#"{"format": "2.0"}"#, "format.newer")]
    {
        fs::write(&file, content).unwrap();
        assert_eq!((empty.load_from_disk(&file).unwrap_err().code(), empty.stats().size), (code, 0));
    }
}

#[test]
fn frozen_cache_files_load_and_the_newest_is_written_alike() {
    let folder = tempfile::tempdir().unwrap();
    let frozen = |set: &str| {
        let archive = format!("{}/tests/checks/released/data/{set}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let name = format!("{set}/edge-cache.json");
        let unpacked = Command::new("tar").args(["-xzf", &archive, &name]).current_dir(&folder).status();
        assert!(unpacked.unwrap().success());
        folder.path().join(name)
    };
    let clock = Arc::new(ManualClock::default());
    // The time at which the files were saved.
    clock.advance(Duration::from_secs(60));

    let newest = frozen("recovery-0.2");
    let saved = folder.path().join("saved");
    let loaded = cache(4, clock.clone());
    loaded.load_from_disk(&newest).unwrap();
    loaded.persist_to_disk(&saved).unwrap();
    assert_eq!(fs::read_to_string(saved).unwrap(), fs::read_to_string(newest).unwrap());
    assert!(loaded.get("map").unwrap().as_map().is_some());

    let loaded = cache(3, clock.clone());
    assert_eq!(loaded.load_from_disk(frozen("functions-0.2")).unwrap(), 3);
    clock.advance(Duration::from_secs(10));
    assert_eq!(loaded.get("short"), None);
    assert_eq!(json!(loaded.get("reading")), json!({"celsius": [4.5, -2, true, "ü"]}));
    assert_eq!(loaded.get("frame"), Some(kailash::Value::bytes(vec![0, 255])));
}
