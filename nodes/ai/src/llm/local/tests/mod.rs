//! Tests of the embedder with the real default model. The first run downloads it into the target folder.
//!
//! `make_reference.py` computes the expected tokens and vectors with Hugging Face's tokenizers and ONNX Runtime.

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use kailash_core::{Services, Value, testing::NodeTest, value};
use kailash_nodes_kit::{
    files::WorkDir,
    policy::{FileAccess, NodePolicy, PolicySettings},
};
use serde::Deserialize;

use super::{LocalEmbedder, pooling::PoolingMode, source, tokenizer::BertTokenizer};
use crate::llm::{
    Embedding, GenerationRequest, LanguageModel, LanguageModels,
    files::{ModelCache, tests::mock_hub::MockHub},
};

const MODEL: &str = LocalEmbedder::DEFAULT_MODEL;

#[derive(Deserialize)]
struct ReferenceCase {
    text: String,
    tokens: Vec<u32>,
    vector: Option<Vec<f32>>,
}

fn reference() -> Vec<ReferenceCase> {
    serde_json::from_str(include_str!("reference.json")).unwrap()
}

fn shared_cache() -> ModelCache {
    // The program is TARGET/PROFILE/deps/NAME.
    let target: PathBuf = std::env::current_exe().unwrap().ancestors().nth(3).unwrap().into();
    ModelCache::open(target.join("test-models"), ModelCache::DEFAULT_MAX_BYTES).unwrap()
}

async fn real_files() -> source::EncoderFiles {
    source::in_cache(&shared_cache(), MODEL, &mut |_| ()).await.unwrap()
}

fn assert_close(actual: &[f32], case: &ReferenceCase) {
    let expected = case.vector.as_ref().unwrap();
    assert_eq!(actual.len(), expected.len());
    assert!(actual.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-4), "{:?}: {actual:?}", case.text);
}

#[tokio::test]
async fn tokens_equal_the_reference() {
    let tokenizer = BertTokenizer::parse(&fs::read(real_files().await.tokenizer).unwrap()).unwrap();
    for case in reference() {
        assert_eq!(tokenizer.encode(&case.text, 256).unwrap(), case.tokens, "{:?}", case.text);
    }
    assert_eq!(tokenizer.encode(&"é".repeat(1 << 20), 256).unwrap(), [101, 100, 102]);
}

#[tokio::test]
async fn vectors_equal_the_reference_in_batches_and_alone_without_a_network() {
    real_files().await;
    let hub = MockHub::start().await;
    let embedder = LocalEmbedder::new(shared_cache().with_hub_url(&hub.url).unwrap());
    let cases: Vec<_> = reference().into_iter().filter(|case| case.vector.is_some()).collect();
    let texts: Vec<String> = cases.iter().map(|case| case.text.clone()).collect();

    let (all, one) = tokio::join!(embedder.embed(MODEL, &texts), embedder.embed(MODEL, &texts[..1]));
    let all = all.unwrap();
    assert_eq!((all.vectors.len(), all.model.as_str()), (cases.len(), MODEL));
    assert_eq!(all.tokens, cases.iter().map(|case| case.tokens.len() as u64).sum::<u64>());
    all.vectors.iter().zip(&cases).for_each(|(vector, case)| assert_close(vector, case));
    assert_close(&one.unwrap().vectors[0], &cases[0]);

    for loaded in [true, false] {
        let models = embedder.list().await.unwrap();
        assert_eq!(models.iter().find(|model| model.name == MODEL).unwrap().loaded, Some(loaded));
        embedder.unload(MODEL).await.unwrap();
    }
    assert!(hub.requests().is_empty());
}

#[tokio::test]
async fn node_embeds_with_the_default_model_without_a_network_and_counts_tokens() {
    real_files().await;
    let hub = MockHub::start().await;
    let model_cache = Some(shared_cache().with_hub_url(&hub.url).unwrap());
    let services = kailash_nodes_net::add_services(Services::builder()).unwrap();
    let services = crate::add_services(services, model_cache, &FileAccess::default()).unwrap().build();
    let cases: Vec<_> =
        reference().into_iter().filter(|case| case.vector.is_some() && !case.text.is_empty()).collect();
    let texts: Value = cases.iter().map(|case| Value::from(case.text.as_str())).collect();
    let tokens: u64 = cases.iter().map(|case| case.tokens.len() as u64).sum();

    let config =
        value!({"provider": "local", "operation": "embed_batch", "batch_size": 2, "allow_cut": true});
    let node = NodeTest::new::<Embedding>(config, &services).unwrap();
    let outputs = node.run(value!({"input_texts": texts})).await.unwrap();
    let vectors = outputs.get("embeddings").and_then(Value::as_list).unwrap();
    assert_eq!(vectors.len(), cases.len());
    for (vector, case) in vectors.iter().zip(&cases) {
        let numbers = vector.as_list().unwrap().iter().map(|number| number.as_f64().unwrap() as f32);
        assert_close(&numbers.collect::<Vec<f32>>(), case);
    }
    assert_eq!(outputs.get("model").and_then(Value::as_str), Some(MODEL));
    assert_eq!(outputs.get("dimensions"), Some(&Value::from(384_usize)));
    assert_eq!(outputs.get("usage"), Some(&value!({"total_tokens": tokens})));
    let usage = LanguageModels::of(&services).usage().remove(0);
    assert_eq!((usage.backend, usage.model.as_str(), usage.tokens_prompt), ("local", MODEL, tokens));
    assert!(hub.requests().is_empty());
}

#[tokio::test]
async fn weights_of_a_model_with_another_tokenizer_are_not_downloaded() {
    let hub = MockHub::start().await;
    let folder = tempfile::tempdir().unwrap();
    hub.put("tokenizer.json", br#"{"normalizer": {"type": "Precompiled"}}"#);
    hub.put("onnx/model.onnx", b"weights");
    let cache = ModelCache::open(folder.path(), 1 << 20).unwrap().with_hub_url(&hub.url).unwrap();
    let error = LocalEmbedder::new(cache).load("owner/repo").await.unwrap_err();
    assert_eq!(error.code(), "model_file.format");
    assert!(hub.requests().iter().all(|head| !head.contains("model.onnx")));
}

#[tokio::test]
async fn folder_is_read_once_and_sets_its_own_limit() {
    let files = real_files().await;
    let folder = tempfile::tempdir().unwrap();
    let model = folder.path().join("encoder");
    fs::create_dir(&model).unwrap();
    symlink(files.tokenizer, model.join("tokenizer.json")).unwrap();
    symlink(files.weights, model.join("model.onnx")).unwrap();
    let case = &reference()[0];
    fs::write(
        model.join("sentence_bert_config.json"),
        format!(r#"{{"max_seq_length": {}}}"#, case.tokens.len()),
    )
    .unwrap();

    let embedder =
        LocalEmbedder::confined(shared_cache(), NodePolicy::default(), WorkDir(folder.path().into()));
    embedder.load("./encoder").await.unwrap();
    fs::remove_dir_all(model).unwrap();
    let result =
        embedder.embed("./encoder", &[format!("{} This part is cut off.", case.text)]).await.unwrap();
    assert_close(&result.vectors[0], case);
}

#[tokio::test]
async fn unusable_models_are_rejected_with_a_reason() {
    let hub = MockHub::start().await;
    let folder = tempfile::tempdir().unwrap();
    let cache =
        ModelCache::open(folder.path().join("cache"), 1 << 20).unwrap().with_hub_url(&hub.url).unwrap();
    let embedder = LocalEmbedder::new(cache.clone());
    let path = folder.path().to_str().unwrap();
    let code = async |model: &str| embedder.load(model).await.unwrap_err().code().to_owned();
    assert_eq!(code("owner/absent").await, "model_file.missing");
    assert_eq!(code("owner/../other").await, "model_file.name");
    assert_eq!(code(path).await, "model_file.missing");

    fs::write(folder.path().join("model.onnx"), "no model").unwrap();
    fs::write(folder.path().join("tokenizer.json"), r#"{"normalizer": {"type": "Precompiled"}}"#).unwrap();
    assert_eq!(code(path).await, "model_file.format");
    fs::copy(real_files().await.tokenizer, folder.path().join("tokenizer.json")).unwrap();
    assert_eq!(code(path).await, "model_file.format");
    assert!(embedder.list().await.unwrap().is_empty());

    let policy = NodePolicy::new(&PolicySettings::default(), None).unwrap();
    let confined = LocalEmbedder::confined(cache, policy, WorkDir::default());
    assert_eq!(confined.load(path).await.unwrap_err().code(), "policy.file");
    let generated = embedder.generate(MODEL, &GenerationRequest::new("a")).await;
    assert_eq!(generated.unwrap_err().code(), "llm.unsupported");
}

#[tokio::test]
async fn pooling_of_a_repository_is_cached_with_its_weights() {
    let hub = MockHub::start().await;
    let folder = tempfile::tempdir().unwrap();
    hub.put("tokenizer.json", &fs::read(real_files().await.tokenizer).unwrap());
    hub.put("1_Pooling/config.json", br#"{"pooling_mode_cls_token": true}"#);
    hub.put("onnx/model.onnx", b"weights");
    let cache = ModelCache::open(folder.path(), 1 << 24).unwrap().with_hub_url(&hub.url).unwrap();
    for is_cached in [false, true] {
        let files = source::in_cache(&cache, "owner/repo", &mut |_| ()).await.unwrap();
        assert_eq!((files.pooling, hub.requests().is_empty()), (PoolingMode::FirstToken, is_cached));
    }
}
