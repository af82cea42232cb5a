//! The node type `WebAssembly`, and grants under a node policy.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use kailash_core::{
    Registry, Result, Services, Value, artifact::ArtifactHash, from_value, node::Effect, testing::NodeTest,
    validate::Nesting, value,
};
use kailash_nodes_kit::{
    files::WorkDir,
    policy::{NodePolicy, PolicySettings},
};

use super::{ModuleArtifacts, ModuleCompiler, Sandbox, WebAssembly, add_services, check_grants};

const COUNT: &str = include_str!("count.wat");

/// Returns a module whose export `name` returns its input.
fn echo(name: &str) -> String {
    format!(
        r#"(module (memory (export "memory") 1)
             (func (export "alloc") (param i32) (result i32) (i32.const 0))
             (func (export "{name}") (param i32 i32) (result i64) (i64.extend_i32_u (local.get 1))))"#
    )
}

fn node(config: Value) -> Result<NodeTest> {
    NodeTest::new::<WebAssembly>(config, &Services::default())
}

async fn call(node: &NodeTest, data: Value) -> Result<Value> {
    Ok(node.run(value!({"data": data})).await?.get("result").cloned().unwrap())
}

#[tokio::test]
async fn node_passes_json_and_bytes() {
    let data = value!({"a": [1, 2.5, "ü", null]});
    let json = node(value!({"base64": (STANDARD.encode(echo("call")) + "\n")})).unwrap();
    assert_eq!(call(&json, data.clone()).await.unwrap(), data);
    let bytes = node(value!({"wat": (echo("call_bytes"))})).unwrap();
    let data = Value::bytes(vec![0, 255]);
    assert_eq!(call(&bytes, data.clone()).await.unwrap(), data);
}

#[tokio::test]
async fn artifact_is_loaded_once_for_all_plans_and_concurrent_runs() {
    let config = value!({"artifact": (ArtifactHash::of(echo("call").as_bytes()).to_string())});
    let services = Services::builder().with(ModuleArtifacts::default()).unwrap();
    let services = add_services(services, Sandbox::default(), ModuleCompiler::default()).unwrap().build();
    let [first, second] = [(); 2].map(|()| NodeTest::new::<WebAssembly>(config.clone(), &services).unwrap());
    assert_eq!(call(&first, 1.into()).await.unwrap_err().code(), "wasm.artifact");

    let fetches = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&fetches);
    services.get::<ModuleArtifacts>().unwrap().connect(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        async { Ok(echo("call").into_bytes()) }
    });
    let (one, two) = tokio::join!(call(&first, 1.into()), call(&second, 2.into()));
    assert_eq!((one.unwrap(), two.unwrap()), (1.into(), 2.into()));
    assert_eq!(fetches.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn run_waits_for_a_slow_module_only_as_long_as_its_timeout_allows() {
    let services = Services::builder().with(ModuleArtifacts::default()).unwrap();
    let services = add_services(services, Sandbox::default(), ModuleCompiler::default()).unwrap().build();
    services.get::<ModuleArtifacts>().unwrap().connect(|_| std::future::pending());

    let config = value!({"artifact": (ArtifactHash::of(b"slow").to_string()), "timeout_seconds": 1});
    let node = NodeTest::new::<WebAssembly>(config, &services).unwrap();
    let error = call(&node, 1.into()).await.unwrap_err();

    assert_eq!(error.code(), "function.timeout");
    assert_eq!(error.message(), "the module was not compiled within 4.0 s");
}

#[tokio::test]
async fn state_is_separate_for_each_key_and_run_and_has_a_limit() {
    let node = node(value!({"wat": COUNT, "state": {"key": "k", "max_keys": 2}})).unwrap();
    let items = value!([{"k": 1.0}, {"k": "01"}, {"k": "1"}]);
    let counts = |results: &[Value]| -> Vec<_> {
        results.iter().map(|result| result.get("count").and_then(Value::as_u64).unwrap()).collect()
    };
    for _ in 0..2 {
        assert_eq!(counts(call(&node, items.clone()).await.unwrap().as_list().unwrap()), [1, 1, 2]);
    }
    let batches = items.as_list().unwrap().chunks(2).map(<[Value]>::to_vec).collect();
    assert_eq!(counts(&node.stream(value!({}), batches).await.unwrap().items[0]), [1, 1, 2]);
    let error = call(&node, value!([{"k": 1}, {"k": 2}, {"k": 3}])).await.unwrap_err();
    assert_eq!(error.code(), "wasm.state_limit");
}

#[test]
fn invalid_configs_are_rejected_by_name() {
    for (config, name) in [
        (value!({}), "exactly one"),
        (value!({"wat": "", "module": "a"}), "exactly one"),
        (value!({"base64": "*"}), "`base64`"),
        (value!({"artifact": "12"}), "`12`"),
        (value!({"wat": "", "memory_mb": 0}), "`memory_mb`"),
        (value!({"wat": "", "state": {"max_mb": 0}}), "`state.max_mb`"),
        (value!({"wat": "", "grants": {"hosts": ["https://a.example"]}}), "is not a host"),
    ] {
        let error = node(config).err().unwrap();
        assert!(error.message().contains(name), "{error}");
    }
}

#[test]
fn effect_follows_the_grants() {
    let mut registry = Registry::new();
    super::register(&mut registry).unwrap();
    for (grants, idempotent, expected) in [
        (value!({}), true, Effect::Pure),
        (value!({"clock": true}), false, Effect::Idempotent),
        (value!({"folders": [{"path": "a", "mount": "/a"}]}), false, Effect::Idempotent),
        (value!({"folders": [{"path": "a", "mount": "/a", "writable": true}]}), false, Effect::Effectful),
        (value!({"hosts": ["a.example"]}), false, Effect::Effectful),
        (value!({"hosts": ["a.example"]}), true, Effect::Idempotent),
    ] {
        let config = value!({"wat": "", "grants": grants, "idempotent": idempotent}).into_map().unwrap();
        let configured =
            registry.get("WebAssembly").unwrap().configure(&config, &registry, &Nesting::default());
        assert_eq!(configured.unwrap().effect, expected, "{config:?}");
    }
}

#[test]
fn grants_cannot_exceed_the_node_policy() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().canonicalize().unwrap().join(name);
    for name in ["read/data", "read/open", "write/secrets", "write/open", "other"] {
        std::fs::create_dir_all(path(name)).unwrap();
    }
    std::os::unix::fs::symlink(path("other"), path("read/link")).unwrap();
    let mut settings = PolicySettings::default();
    settings.read = vec![path("read")];
    settings.write = vec![path("write")];
    settings.secret_files = vec![path("write/secrets")];
    settings.hosts = ["*.a.example", "b.example:443", "127.0.0.1"].map(String::from).into();
    let policy = NodePolicy::new(&settings, Some(&path("read/data"))).unwrap();
    let services = Services::builder().with(policy).unwrap().with(WorkDir(path(""))).unwrap().build();
    let check = |grants: Value| check_grants(&from_value(&grants).unwrap(), &services);

    let folder = |name: &str, writable: bool| {
        check(value!({"folders": [{"path": name, "mount": "/m", "writable": writable}]}))
    };
    assert_eq!(folder("read/open", false).unwrap().folders[0].path, path("read/open"));
    assert!(folder("write/open", true).is_ok());
    for (name, writable) in
        [("read/open", true), ("read", false), ("write", false), ("read/link", false), ("absent", false)]
    {
        assert_eq!(folder(name, writable).unwrap_err().code(), "policy.file", "{name}");
    }

    let host = |host: &str| check(value!({"hosts": [host]})).err().map(|error| error.code().to_owned());
    for allowed in ["x.a.example", "*.a.example", "*.x.a.example:80", "b.example:443"] {
        assert_eq!(host(allowed), None, "{allowed}");
    }
    for denied in ["a.example", "*.example", "*.xa.example", "b.example", "b.example:80", "*"] {
        assert_eq!(host(denied).as_deref(), Some("policy.host"), "{denied}");
    }
    assert_eq!(host("127.0.0.1:1").as_deref(), Some("policy.address"));
}

#[cfg(feature = "http")]
#[tokio::test]
async fn requests_reach_only_granted_hosts_and_follow_no_redirects() {
    use wiremock::{Mock, MockServer, ResponseTemplate, matchers};

    // Sends its input as a request, and returns the response.
    let wat = r#"(module (import "kailash" "http" (func $http (param i32 i32) (result i64)))
        (memory (export "memory") 1)
        (func (export "alloc") (param i32) (result i32) (i32.const 0))
        (func (export "call") (param i32 i32) (result i64) (call $http (local.get 0) (local.get 1))))"#;
    let granted = MockServer::start().await;
    let other = MockServer::start().await;
    let redirect = ResponseTemplate::new(307).insert_header("location", other.uri()).set_body_string("moved");
    let expected = Mock::given(matchers::method("POST")).and(matchers::header("x-unit", "C"));
    expected.and(matchers::body_string("25")).respond_with(redirect).mount(&granted).await;
    let node = node(value!({"wat": wat, "grants": {"hosts": [(granted.address().to_string())]}})).unwrap();
    let request =
        |url: String| value!({"method": "POST", "url": url, "headers": {"x-unit": "C"}, "body": "25"});

    let response = call(&node, request(granted.uri())).await.unwrap();
    assert_eq!((response.get("status"), response.get("body")), (Some(&307.into()), Some(&"moved".into())));
    let refusal = call(&node, request(other.uri())).await.unwrap().to_json().unwrap();
    assert!(refusal.contains("is not granted"), "{refusal}");
    assert!(other.received_requests().await.unwrap().is_empty());
}
