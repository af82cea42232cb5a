//! Downloads: checksums, tokens, resumption, and the answers of a hub.

use std::{fs, time::Duration};

use kailash_core::Retry;
use kailash_nodes_kit::policy::{NodePolicy, PolicySettings};
use tokio::sync::Notify;

use super::{
    CacheFixture, ModelCache, ModelDownload, code, content,
    mock_hub::{HubFault, sha256},
    request,
};

/// From `echo hello | git hash-object --stdin`.
const HELLO_GIT_ID: &str = "ce013625030ba8dba906f756967f9e9ca394464a";

#[tokio::test]
async fn download_is_verified_stored_once_and_usable_offline() {
    let fixture = CacheFixture::new(10 << 20).await;
    let weights = content(1_200_000);
    let cache = &fixture.cache;
    let file = "gguf/phi-2.Q4_K_M.gguf";
    fixture.hub.put(file, &weights);
    let mut received = Vec::new();
    let model =
        cache.ensure(&request(file), |progress| received.push(progress.received_bytes)).await.unwrap();
    assert_eq!((model.name.as_str(), model.family.as_str()), ("phi-2.Q4_K_M", "phi"));
    assert_eq!((model.quantization.as_deref(), &model.checksum), (Some("Q4_K_M"), &sha256(&weights)));
    assert_eq!(model.source_url, Some(format!("{}/owner/repo/resolve/main/{file}", fixture.hub.url)));
    assert!(fs::read(&model.path).unwrap() == weights);
    assert!(
        received.is_sorted() && received.len() > 2 && received.last() == Some(&1_200_000),
        "{received:?}"
    );

    let requests = fixture.hub.requests();
    assert_eq!(requests.len(), 3);
    for head in requests {
        assert_eq!(head.contains("hf_secret"), !head.starts_with("GET /cdn/"), "{head}");
    }
    assert!(!format!("{cache:?}").contains("hf_secret"));

    assert_eq!(cache.ensure(&request(file), |_| ()).await.unwrap().path, model.path);
    assert!(fixture.hub.requests().is_empty());
    let alias = ModelDownload { name: Some("alias".into()), ..request(file) };
    assert_eq!(cache.download(&alias, |_| ()).await.unwrap().path, model.path);
    assert!(fixture.hub.offsets().is_empty());
    assert_eq!((cache.size().unwrap(), fixture.files_in("downloads").len()), (1_200_000, 0));
    assert!(cache.remove("alias").unwrap() && model.path.exists());
    assert!(cache.remove(&model.name).unwrap() && !model.path.exists());
}

#[tokio::test]
async fn wrong_content_is_never_stored() {
    let fixture = CacheFixture::new(1000).await;
    fixture.hub.put("large.bin", b"weights");
    fixture.hub.put_repeated("small.txt", b"hello\n", 6, HELLO_GIT_ID);
    fixture.hub.put_repeated("plain.txt", b"plain", 5, "5-64b0");
    for (file, fault, expected) in [
        ("large.bin", HubFault::Corrupt, "model_file.checksum"),
        ("small.txt", HubFault::Corrupt, "model_file.checksum"),
        ("large.bin", HubFault::Overlong, "model_file.response"),
    ] {
        fixture.hub.inject([fault]);
        assert_eq!(code(fixture.download(file).await), expected, "{file}");
    }
    let pinned = |file, content: &[u8]| ModelDownload {
        sha256: Some(sha256(content).to_uppercase()),
        ..request(file)
    };
    for file in ["large.bin", "small.txt", "plain.txt"] {
        assert_eq!(
            code(fixture.cache.download(&pinned(file, b"other"), |_| ()).await),
            "model_file.checksum"
        );
    }
    assert_eq!((fixture.names().len(), fixture.cache.size().unwrap()), (0, 0));

    fixture.cache.download(&pinned("large.bin", b"weights"), |_| ()).await.unwrap();
    fixture.download("small.txt").await.unwrap();
    fixture.download("plain.txt").await.unwrap();
    assert_eq!(fixture.names(), ["large", "plain", "small"]);
    assert_eq!(
        code(fixture.cache.ensure(&pinned("large.bin", b"other"), |_| ()).await),
        "model_file.checksum"
    );
}

#[tokio::test]
async fn broken_transfer_resumes_for_as_long_as_it_advances() {
    let fixture = CacheFixture::new(1 << 20).await;
    let weights = content(1000);
    fixture.hub.put("a.bin", &weights);
    fixture.hub.inject((0..5).map(|_| HubFault::Break(100)).chain([HubFault::IgnoreRange]));
    assert_eq!(fs::read(fixture.download("a.bin").await.unwrap().path).unwrap(), weights);
    assert_eq!(fixture.hub.offsets(), [0, 100, 200, 300, 400, 500]);
}

#[tokio::test]
async fn later_call_resumes_and_restarts_if_the_part_was_damaged() {
    for (is_damaged, offsets) in [(false, &[400][..]), (true, &[400, 0][..])] {
        let fixture = CacheFixture::new(1 << 20).await;
        let weights = content(1000);
        fixture.hub.put("a.bin", &weights);
        fixture.hub.inject([400, 0, 0, 0].map(HubFault::Break));
        assert_eq!(code(fixture.download("a.bin").await), "http.io");
        assert_eq!(
            (fixture.hub.offsets().len(), fixture.names().len(), fixture.cache.size().unwrap()),
            (4, 0, 400)
        );
        if is_damaged {
            fs::write(&fixture.files_in("downloads")[0], [0; 400]).unwrap();
        }
        assert_eq!(fs::read(fixture.download("a.bin").await.unwrap().path).unwrap(), weights);
        assert_eq!(fixture.hub.offsets(), offsets);
    }
}

#[tokio::test]
async fn running_download_keeps_its_space_and_a_waiting_one_takes_over() {
    let fixture = CacheFixture::new(1_000_000).await;
    let weights = content(900_000);
    fixture.hub.put("a.bin", &weights);
    fixture.hub.put("b.bin", &content(200_000));
    fixture.hub.inject([HubFault::Stall(800_000)]);
    let started = Notify::new();
    let waiting = Notify::new();
    let wanted = request("a.bin");
    // Shares only the folder with the first cache, as another process does.
    let other =
        ModelCache::open(fixture.cache.folder(), 1_000_000).unwrap().with_hub_url(&fixture.hub.url).unwrap();
    let first = async {
        let stalled = fixture.cache.download(&wanted, |progress| {
            if progress.received_bytes > 0 {
                started.notify_one();
            }
        });
        tokio::select! {
            result = stalled => panic!("the stalled download ended: {result:?}"),
            () = waiting.notified() => {}
        }
    };
    let second = async {
        started.notified().await;
        assert_eq!(code(other.download(&request("b.bin"), |_| ()).await), "model_file.full");
        other.clear().unwrap();
        other.download(&wanted, |_| waiting.notify_one()).await.unwrap()
    };
    let ((), model) = tokio::join!(first, second);
    assert!(fs::read(model.path).unwrap() == weights);
    assert!(matches!(fixture.hub.offsets()[..], [0, 1..=800_000]));
}

#[tokio::test]
async fn download_replaces_changed_or_damaged_content_and_ensure_another_source() {
    let fixture = CacheFixture::new(1000).await;
    fixture.hub.put("a.bin", b"first");
    fs::write(fixture.download("a.bin").await.unwrap().path, "f1rst").unwrap();
    assert_eq!(fs::read(fixture.download("a.bin").await.unwrap().path).unwrap(), b"first");
    fixture.hub.put("a.bin", b"second");
    assert_eq!(fs::read(fixture.download("a.bin").await.unwrap().path).unwrap(), b"second");

    fixture.hub.put("other/a.bin", b"the third");
    let model = fixture.cache.ensure(&request("other/a.bin"), |_| ()).await.unwrap();
    assert_eq!((model.name.as_str(), fixture.cache.size().unwrap()), ("a", 9));
}

#[tokio::test]
async fn refusals_of_the_hub_name_the_way_out() {
    let fixture = CacheFixture::new(1000).await;
    fixture.hub.put("a.bin", b"weights");
    for (head, expected, hint) in [
        ("401 Unauthorized", "model_file.denied", "HF_TOKEN"),
        ("403 Forbidden\r\nx-error-code: GatedRepo", "model_file.denied", "terms"),
        ("404 Not Found\r\nx-error-code: RevisionNotFound", "model_file.missing", "branch"),
        ("404 Not Found", "model_file.missing", "path"),
    ] {
        fixture.hub.refuse(head);
        let error = fixture.download("a.bin").await.unwrap_err();
        assert!(error.code() == expected && error.hint().unwrap().contains(hint), "{error:?}");
    }
    fixture.hub.refuse("429 Too Many Requests\r\nratelimit: \"resolvers\";r=0;t=200");
    assert_eq!(fixture.download("a.bin").await.unwrap_err().retry(), Retry::After(Duration::from_secs(200)));
    (0..11).for_each(|_| fixture.hub.refuse("302 Found\r\nlocation: /loop"));
    assert_eq!(code(fixture.download("a.bin").await), "http.redirects");
    assert!(!fixture.cache.folder().exists());

    fixture.hub.refuse("429 Too Many Requests\r\nretry-after: 0");
    fixture.hub.refuse("503 Service Unavailable");
    fixture.download("a.bin").await.unwrap();
}

#[tokio::test]
async fn policy_applies_to_the_hub_and_to_its_redirects() {
    let fixture = CacheFixture::new(1000).await;
    fixture.hub.put("a.bin", b"weights");
    let hub = fixture.hub.url.trim_start_matches("http://").to_owned();
    for (hosts, requests) in [(vec![], 0), (vec![hub], 2)] {
        let mut settings = PolicySettings::default();
        settings.hosts = hosts;
        settings.private_addresses = true;
        let cache = fixture.cache.clone().with_policy(NodePolicy::new(&settings, None).unwrap());
        assert_eq!(code(cache.download(&request("a.bin"), |_| ()).await), "policy.host");
        assert_eq!(fixture.hub.requests().len(), requests);
    }
}

#[tokio::test]
async fn names_stay_inside_the_repository_and_the_folder() {
    let fixture = CacheFixture::new(1000).await;
    let file = fixture.user_file("a.bin", b"weights");
    for bad in ["", "..", "../a", "a/../../b", "/tmp/a", "a\\b", "a\0", "\u{1b}[2J", &"a".repeat(600)] {
        for download in [
            ModelDownload::new(bad, "a.bin"),
            request(bad),
            ModelDownload { revision: bad.into(), ..request("a.bin") },
            ModelDownload { name: Some(bad.into()), ..request("a.bin") },
            ModelDownload { sha256: Some(bad.into()), ..request("a.bin") },
        ] {
            let error = fixture.cache.ensure(&download, |_| ()).await.unwrap_err();
            assert!(error.code() == "model_file.name" && !error.message().contains('\u{1b}'), "{error:?}");
        }
        assert_eq!(code(fixture.cache.add_local(&file, Some(bad), true)), "model_file.name");
        assert!(!fixture.cache.remove(bad).unwrap() && fixture.cache.path(bad).unwrap().is_none());
    }
    assert!(fixture.hub.requests().is_empty() && !fixture.cache.folder().exists());

    let odd = ModelDownload { revision: "refs/pr/1".into(), ..request("%2e%2e/a b?#.bin") };
    assert_eq!(code(fixture.cache.download(&odd, |_| ()).await), "model_file.missing");
    let expected = "HEAD /owner/repo/resolve/refs%2Fpr%2F1/%252e%252e/a%20b%3F%23.bin ";
    assert!(fixture.hub.requests()[0].starts_with(expected));
}

#[tokio::test]
async fn first_part_of_a_split_model_brings_the_others_and_is_not_evicted_for_them() {
    let parts = ["big-00001-of-00002", "big-00002-of-00002"];
    for (max_bytes, stored) in [(36, 2), (35, 1)] {
        let fixture = CacheFixture::new(max_bytes).await;
        for part in parts {
            fixture.hub.put(&format!("q4/{part}.gguf"), part.as_bytes());
        }
        assert_eq!(fixture.download("q4/big-00001-of-00002.gguf").await.is_ok(), stored == 2);
        assert_eq!(fixture.names(), parts[..stored]);
    }
}
