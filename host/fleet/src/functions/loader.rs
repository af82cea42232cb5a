//! Turns a version into a function that can be called: fetches its code, checks its limits, and compiles it.

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Services,
    artifact::{ArtifactHash, ArtifactInfo, missing_error},
};
use kailash_functions::{EdgeFunction, FunctionSpec, errors};
use kailash_host_base::{
    artifacts::{Artifacts, UploadStart},
    config::FunctionsSection,
};
use kailash_nodes_kit::policy::NodePolicy;
use kailash_runtime::task;

use super::{ArtifactPeers, FunctionLanguage, python::PythonFunction};

/// What a host needs to load functions.
#[derive(Clone)]
pub(super) struct FunctionLoader {
    pub(super) limits: FunctionsSection,
    pub(super) artifacts: Artifacts,
    /// `None` on a host without a cluster.
    pub(super) peers: Option<ArtifactPeers>,
    pub(super) services: Services,
    #[cfg(feature = "wasm")]
    pub(super) sandbox: kailash_functions::sandbox::Sandbox,
}

impl FunctionLoader {
    pub(super) async fn load(
        &self,
        hash: ArtifactHash,
        language: FunctionLanguage,
        spec: FunctionSpec,
    ) -> Result<EdgeFunction> {
        spec.validate()?;
        let FunctionsSection { max_memory_mb, max_timeout_s, .. } = self.limits;
        if spec.memory_mb > max_memory_mb || spec.timeout_seconds > f64::from(max_timeout_s) {
            let reason = format!("this host allows at most {max_memory_mb} MiB and {max_timeout_s} s");
            return Err(errors::invalid(&spec.id, reason).with_hint(
                "lower `memory_mb` or `timeout_seconds`, or raise `functions.max_memory_mb` or `functions.max_timeout_s`",
            ));
        }
        let code = self.fetch(hash).await?;
        match language {
            FunctionLanguage::Python => {
                let body = PythonFunction::load(&code, &spec, &NodePolicy::of(&self.services)).await?;
                Ok(EdgeFunction::new(spec, body))
            }
            #[cfg(feature = "wasm")]
            FunctionLanguage::Wasm => self.compile(code, spec).await,
            #[cfg(not(feature = "wasm"))]
            FunctionLanguage::Wasm => Err(wasm_not_built(&spec.id)),
        }
    }

    #[cfg(feature = "wasm")]
    async fn compile(&self, code: Bytes, mut spec: FunctionSpec) -> Result<EdgeFunction> {
        use kailash_nodes_wasm::{ModuleCompiler, check_grants, http_access};

        // `nodes.types` may be all that keeps callers from the files and hosts that the policy allows.
        let policy = NodePolicy::of(&self.services);
        let types = policy.settings().and_then(|rules| rules.types.as_ref());
        let reaches_out = !spec.grants.folders.is_empty() || !spec.grants.hosts.is_empty();
        if reaches_out && types.is_some_and(|types| !types.iter().any(|name| name == "WebAssembly")) {
            let message =
                format!("the function `{}` has grants, and `nodes.types` lacks `WebAssembly`", spec.id);
            return Err(Error::new(ErrorKind::Denied, "policy.type", message)
                .with_hint("list it in the host's config, or grant no folders and hosts"));
        }
        let services = self.services.clone();
        let (spec, http) = task::blocking(move || {
            spec.grants = check_grants(&spec.grants, &services)?;
            let http = (!spec.grants.hosts.is_empty()).then(|| http_access(&services)).transpose()?;
            Ok((spec, http))
        })
        .await?;
        if let Some(compiler) = self.services.get::<ModuleCompiler>() {
            compiler.precompile(&self.sandbox, &code, &spec).await?;
        }
        let sandbox = self.sandbox.clone();
        task::blocking(move || sandbox.load(&code, &spec, http).map(|body| EdgeFunction::new(spec, body)))
            .await
    }

    /// Returns the code with this hash. Code that comes from another host is stored here too.
    pub(super) async fn fetch(&self, hash: ArtifactHash) -> Result<Bytes> {
        let loader = self.clone();
        if let Some((_, code)) = task::blocking(move || loader.read_stored(&hash)).await? {
            return Ok(code);
        }
        let mut failure = missing_error(&hash);
        let Some(peers) = &self.peers else { return Err(failure) };
        for host in peers.hosts() {
            let downloaded = peers.download(&host, hash, |len| self.check_len(&hash, len));
            match downloaded.await {
                Ok((info, code)) if info.hash == hash && ArtifactHash::of(&code) == hash => {
                    let loader = self.clone();
                    return task::blocking(move || loader.store(&info, &code).map(|()| code.into())).await;
                }
                Ok(_) => {
                    tracing::warn!(
                        target: "kailash::host::functions::loader",
                        %host,
                        %hash,
                        "a peer sent code with another hash"
                    );
                }
                Err(error) if error.kind() == ErrorKind::Missing => {}
                // The code may be on that host, so a retry can succeed.
                Err(error) if error.kind() == ErrorKind::Unavailable => {
                    failure = error.with_retry(Retry::Now);
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Returns the code with this hash, if this host has it. Blocks.
    fn read_stored(&self, hash: &ArtifactHash) -> Result<Option<(ArtifactInfo, Bytes)>> {
        let store = self.artifacts.store()?;
        let Some(info) = store.info(hash)? else { return Ok(None) };
        self.check_len(hash, info.len)?;
        match store.get(hash) {
            Ok(code) => Ok(Some((info, code))),
            // Makes room for an intact copy.
            Err(error) if error.code() == "artifact.damaged" => {
                tracing::warn!(
                    target: "kailash::host::functions::loader",
                    %error,
                    "removing the damaged code of a function"
                );
                store.remove(hash).map(|_| None)
            }
            Err(error) => Err(error),
        }
    }

    /// Stores code like an upload, so that this host's rules for signatures apply.
    fn store(&self, info: &ArtifactInfo, code: &[u8]) -> Result<()> {
        match self.artifacts.begin_upload(&info.hash, info.len, info.signature.as_ref()) {
            Ok(UploadStart::Stored(_)) => Ok(()),
            // The bytes of an interrupted upload may be wrong.
            Ok(UploadStart::Part(part)) if part.offset() > 0 => {
                part.discard().and_then(|()| self.store(info, code))
            }
            Ok(UploadStart::Part(mut part)) => part.append(code).and_then(|()| part.finish()).map(drop),
            // The signature has passed, and another writer stores the same bytes.
            Err(error) if error.code() == "artifact.busy" => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn check_len(&self, hash: &ArtifactHash, len: u64) -> Result<()> {
        let max_mb = self.limits.max_module_mb;
        if len <= u64::from(max_mb) << 20 {
            return Ok(());
        }
        let message = format!("the code {hash} has {len} bytes, and this host allows {max_mb} MiB");
        Err(Error::invalid("function.invalid_module", message).with_hint("raise `functions.max_module_mb`"))
    }
}

/// Returns the error of a build without WebAssembly.
pub(super) fn wasm_not_built(name: &str) -> Error {
    Error::invalid(
        "function.not_built",
        format!("the function `{name}` is WebAssembly, which this build cannot run"),
    )
    .with_hint("build Kailash with the feature `wasm`, or deploy a Python file")
}
