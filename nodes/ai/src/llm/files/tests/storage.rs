//! The folder of the cache: eviction, the files of the user, damage, and concurrent writers.

use std::{
    fs::{self, File},
    time::Duration,
};

use kailash_nodes_kit::policy::{NodePolicy, PolicySettings};

use super::{CacheFixture, ModelCache, ModelDownload, code, mock_hub::sha256, request};

fn add_copy(fixture: &CacheFixture, name: &str, len: usize) {
    let file = fixture.user_file(name, &vec![name.as_bytes()[0]; len]);
    fixture.cache.add_local(&file, None, true).unwrap();
}

#[tokio::test]
async fn opening_and_reading_create_nothing() {
    let CacheFixture { cache, folder: _folder, .. } = CacheFixture::new(100).await;
    assert!(cache.list().unwrap().is_empty() && cache.get("a").unwrap().is_none());
    assert_eq!((cache.size().unwrap(), cache.clear().unwrap()), (0, 0));
    assert!(!cache.folder().exists());
}

#[tokio::test]
async fn eviction_takes_the_least_recently_used_after_the_download() {
    let fixture = CacheFixture::new(100).await;
    ["a", "b", "c"].into_iter().for_each(|name| add_copy(&fixture, name, 30));
    // As if the clock had been a year ahead.
    for path in fixture.files_in("index") {
        let file = File::open(path).unwrap();
        file.set_modified(file.metadata().unwrap().modified().unwrap() + Duration::from_secs(365 * 86_400))
            .unwrap();
    }
    fixture.cache.path("a").unwrap().unwrap();
    fixture.hub.put("d", &[0; 30]);
    fixture.cache.download(&request("d"), |_| assert_eq!(fixture.names(), ["a", "b", "c"])).await.unwrap();
    assert_eq!(fixture.names(), ["a", "c", "d"]);

    fixture.hub.put("e", &[1; 101]);
    assert_eq!(code(fixture.download("e").await), "model_file.full");
    assert_eq!((fixture.names().len(), fixture.files_in("downloads").len()), (3, 0));
    add_copy(&fixture, "f", 100);
    assert_eq!((fixture.names(), fixture.cache.size().unwrap()), (vec!["f".to_owned()], 100));
}

#[tokio::test]
async fn files_of_the_user_survive_eviction_removal_and_clearing() {
    let fixture = CacheFixture::new(100).await;
    let cache = &fixture.cache;
    let own = fixture.user_file("own.gguf", &[7; 500]);
    assert_eq!(cache.add_local(&own, None, false).unwrap().artifact, None);
    add_copy(&fixture, "a", 100);
    let mut kept = vec![own.clone(), fixture.folder.path().join("a")];
    for name in
        ["mine.gguf", ".cache/index/notes.json", ".cache/downloads/mine.10", ".cache/store/content/mine"]
    {
        kept.push(cache.folder().join(name));
        fs::write(cache.folder().join(name), "mine").unwrap();
    }
    add_copy(&fixture, "b", 100);
    assert_eq!(fixture.names(), ["b", "own"]);
    assert_eq!(cache.path("own").unwrap(), Some(own.canonicalize().unwrap()));

    assert!(cache.remove("own").unwrap());
    cache.add_local(&own, Some("b"), false).unwrap();
    cache.add_local(&kept[2], None, false).unwrap();
    assert_eq!((cache.size().unwrap(), cache.clear().unwrap()), (0, 2));
    assert!(fixture.names().is_empty() && kept.iter().all(|path| path.exists()));
    assert_eq!(fs::read(own).unwrap(), [7; 500]);
    assert_eq!(code(cache.add_local(fixture.folder.path(), Some("folder"), true)), "file.not_regular");
}

#[tokio::test]
async fn local_file_stands_in_for_a_download_until_it_changes() {
    let fixture = CacheFixture::new(100).await;
    let file = fixture.user_file("a.bin", b"weights");
    fixture.cache.add_local(&file, None, false).unwrap();
    assert_eq!(fixture.cache.ensure(&request("a.bin"), |_| ()).await.unwrap().size_bytes, 7);
    assert!(fixture.hub.requests().is_empty());
    fs::write(file, "cut").unwrap();
    assert!(fixture.names().is_empty() && fixture.cache.path("a").unwrap().is_none());
}

#[tokio::test]
async fn torn_record_costs_one_name_and_its_file_is_evicted_first() {
    let fixture = CacheFixture::new(100).await;
    add_copy(&fixture, "a", 40);
    let first = fixture.files_in("index");
    add_copy(&fixture, "b", 40);
    let record = fixture.files_in("index").into_iter().find(|path| !first.contains(path)).unwrap();
    let json = fs::read_to_string(&record).unwrap();

    fs::write(&record, json.replace("\"1.0\"", "\"2.0\"")).unwrap();
    assert_eq!(fixture.cache.list().unwrap_err().code(), "format.newer");
    for len in 0..json.len() {
        fs::write(&record, &json[..len]).unwrap();
        assert_eq!(fixture.names(), ["a"]);
    }
    add_copy(&fixture, "c", 40);
    assert_eq!((fixture.names().join(" ").as_str(), fixture.cache.size().unwrap()), ("a c", 80));
}

#[tokio::test]
async fn caches_that_share_a_folder_keep_one_index_and_one_limit() {
    let fixture = CacheFixture::new(100).await;
    std::thread::scope(|scope| {
        for writer in 0..4_u8 {
            let fixture = &fixture;
            scope.spawn(move || {
                let cache = ModelCache::open(fixture.cache.folder(), 100).unwrap();
                for byte in (0..5).map(|index| writer * 5 + index) {
                    cache.add_local(&fixture.user_file(&byte.to_string(), &[byte; 10]), None, true).unwrap();
                }
            });
        }
    });
    let models = fixture.cache.list().unwrap();
    assert_eq!((models.len(), fixture.cache.size().unwrap()), (10, 100));
    for model in models {
        assert_eq!(fs::read(model.path).unwrap(), [model.name.parse::<u8>().unwrap(); 10]);
    }
}

#[tokio::test]
async fn download_that_cannot_start_evicts_nothing() {
    let fixture = CacheFixture::new(100).await;
    add_copy(&fixture, "a", 60);
    fixture.hub.put("b", &[0; 60]);
    // The policy lists the hub, but not the target of its redirect.
    let hosts = vec![fixture.hub.url.trim_start_matches("http://").to_owned()];
    let mut settings = PolicySettings::default();
    settings.hosts = hosts;
    settings.private_addresses = true;
    let confined = fixture.cache.clone().with_policy(NodePolicy::new(&settings, None).unwrap());
    assert_eq!(code(confined.download(&request("b"), |_| ()).await), "policy.host");
    assert_eq!(fixture.names(), ["a"]);
    fixture.download("b").await.unwrap();
    assert_eq!(fixture.names(), ["b"]);
}

#[tokio::test]
async fn required_checksum_is_compared_with_the_current_content_of_a_local_file() {
    let fixture = CacheFixture::new(100).await;
    let file = fixture.user_file("a.bin", b"weights");
    fixture.cache.add_local(&file, None, false).unwrap();
    fixture.hub.put("a.bin", b"weights");
    let pinned = ModelDownload { sha256: Some(sha256(b"weights")), ..request("a.bin") };
    assert_eq!(fixture.cache.ensure(&pinned, |_| ()).await.unwrap().artifact, None);
    fs::write(&file, "changed").unwrap();
    let model = fixture.cache.ensure(&pinned, |_| ()).await.unwrap();
    assert_eq!(fs::read(model.path).unwrap(), b"weights");
    assert_eq!(fs::read(file).unwrap(), b"changed");
}

#[tokio::test]
async fn second_name_for_a_file_of_the_cache_counts_as_its_use() {
    let fixture = CacheFixture::new(100).await;
    ["a", "b"].into_iter().for_each(|name| add_copy(&fixture, name, 40));
    let first = fixture.cache.get("a").unwrap().unwrap();
    assert_eq!(fixture.cache.add_local(&first.path, Some("alias"), false).unwrap().artifact, first.artifact);
    assert!(fixture.cache.remove("a").unwrap());
    add_copy(&fixture, "c", 40);
    assert_eq!(fixture.names(), ["alias", "c"]);
}

#[tokio::test]
async fn model_in_use_is_replaced_but_never_evicted() {
    let fixture = CacheFixture::new(100).await;
    ["a", "b"].into_iter().for_each(|name| add_copy(&fixture, name, 40));
    // Shares only the folder with the fixture's cache, as another process does.
    let user = fixture.cache.clone().with_models_in_use(vec!["a".into()]);
    add_copy(&fixture, "c", 40);
    assert_eq!(fixture.names(), ["a", "c"]);
    fixture.hub.put("d", &[0; 70]);
    assert_eq!(code(fixture.download("d").await), "model_file.full");

    add_copy(&fixture, "a", 70);
    assert_eq!(code(user.download(&request("d"), |_| ()).await), "model_file.full");
    assert_eq!(fixture.names(), ["a"]);
}
