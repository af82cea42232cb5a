//! The section `[llm]` of a host: defaults, the key, the node policy and the metrics.

use kailash::{
    Services, Value,
    host::{Host, config::Config},
    llm::{Embedding, GenerationRequest, LlmAgent, ModelChoice},
    policy::PolicySettings,
    value,
};
use kailash_core::testing::NodeTest;
use kailash_nodes::{SecretRef, ServiceOptions};
use tempfile::TempDir;

use crate::llm::{
    nodes::calling,
    scripted::{MODEL, ScriptedServer},
};

/// Starts a host whose default server is `server`, with a key. Also returns the services of its nodes.
async fn start(server: &ScriptedServer, nodes: Option<PolicySettings>) -> (Host, Services, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("key"), "host-key").unwrap();
    let mut config = Config::default();
    config.host.data = folder.path().join("data");
    config.nodes = nodes;
    config.llm.base_url = Some(server.url.clone());
    config.llm.model = Some(MODEL.to_owned());
    config.llm.embedding_model = Some(MODEL.to_owned());
    config.llm.api_key = Some(SecretRef::File(folder.path().join("key")));
    let options = ServiceOptions { policy: config.node_policy().unwrap(), ..ServiceOptions::default() };
    let services = kailash_nodes::services(options).unwrap();
    (Host::with(config, kailash::catalog(), services.clone()).await.unwrap(), services, folder)
}

async fn ask(services: &Services, config: Value) -> kailash::Result<kailash::Map> {
    NodeTest::new::<LlmAgent>(config, services)?.run(value!({"prompt": "hi"})).await
}

#[tokio::test(flavor = "multi_thread")]
async fn host_sends_its_key_only_to_its_own_server_and_counts_all_tokens() {
    let own = ScriptedServer::ollama().await;
    let other = ScriptedServer::ollama().await;
    let (host, services, _folder) = start(&own, None).await;
    host.language_models.unload().await.unwrap();
    assert!(own.requests().is_empty(), "the start and an idle unload contact no server");

    ask(&services, value!({})).await.unwrap();
    NodeTest::new::<Embedding>(value!({"input_text": "a"}), &services)
        .unwrap()
        .run(value!({}))
        .await
        .unwrap();
    ask(&services, calling(&other, value!({}))).await.unwrap();
    // The key stays with the host even if the document names the host's own server.
    ask(&services, calling(&own, value!({}))).await.unwrap();
    let keys = |server: &ScriptedServer| -> Vec<_> {
        server.requests().into_iter().map(|request| request.authorization).collect()
    };
    let key = Some("Bearer host-key".to_owned());
    assert_eq!((keys(&own), keys(&other)), (vec![key.clone(), key, None], vec![None]));

    let text = host.metrics.text().await.unwrap();
    for (name, count) in [("requests", 4), ("prompt_tokens", 17), ("generated_tokens", 36)] {
        let expected = format!("kailash_llm_{name}_total{{backend=\"ollama\",model=\"{MODEL}\"}} {count}");
        assert!(text.lines().any(|line| line == expected), "{expected} in\n{text}");
    }

    assert!(host.language_models.is_available().await);
    host.language_models.unload().await.unwrap();
    assert_eq!(own.requests().pop().unwrap().body["keep_alive"], 0);
    assert_eq!(other.requests().len(), 1);
    host.shutdown().await;
    host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_policy_allows_the_configured_server_and_confines_all_others() {
    let own = ScriptedServer::ollama().await;
    let other = ScriptedServer::ollama().await;
    let (host, services, folder) = start(&own, Some(PolicySettings::default())).await;
    ask(&services, value!({})).await.unwrap();
    assert_eq!(ask(&services, calling(&other, value!({}))).await.unwrap_err().code(), "policy.host");
    let mut choice = ModelChoice::default();
    choice.base_url = Some(other.url.clone());
    choice.model = Some(MODEL.to_owned());
    choice.api_key = Some(SecretRef::File(folder.path().join("key")));
    let error = host.language_models.generate(&choice, &GenerationRequest::new("hi")).await.unwrap_err();
    assert_eq!(error.code(), "policy.file");
    assert!(other.requests().is_empty());
    host.shutdown().await;
    host.stop().await;
}

#[test]
fn invalid_section_names_its_key() {
    let check = |key: &str, change: fn(&mut Config)| {
        let mut config = Config::default();
        change(&mut config);
        assert_eq!(config.validate().unwrap_err().place(), Some(key));
    };
    check("llm.backend", |config| config.llm.backend = "gpt".to_owned());
    check("llm.base_url", |config| config.llm.backend = "openai".to_owned());
    check("llm.base_url", |config| config.llm.base_url = Some("https://me:secret@models.example".to_owned()));
    check("llm.timeout_s", |config| config.llm.timeout_s = 0);
}
