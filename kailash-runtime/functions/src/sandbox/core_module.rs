//! The interface of core modules: pointers and lengths into the exported memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::{Map, Value};
use serde::Deserialize;
use wasmtime::{
    AsContextMut, Caller, Engine, Extern, ExternType, Instance, InstancePre, Linker, Memory, Module,
    ModuleExport, Result, Store, WasmParams, WasmResults, bail, format_err,
};

use super::{
    HttpRequest, HttpResponse,
    call::{CallInput, CallMode, parse_output},
    function::Requirements,
    pool::{InstancePool, linker_in},
    store::{CallState, MAX_HTTP_BYTES},
};
use crate::errors;

const HOST: &str = "kailash";

/// A module with resolved imports and checked exports.
pub(super) struct LinkedModule {
    linked: InstancePre<CallState>,
    memory: ModuleExport,
    alloc: ModuleExport,
    initialize: Option<ModuleExport>,
    call: Option<ModuleExport>,
    call_bytes: Option<ModuleExport>,
}

impl LinkedModule {
    pub(super) fn new(pool: &InstancePool, binary: &[u8]) -> Result<(Self, Requirements)> {
        let module = Module::from_binary(&pool.engine, binary)?;
        let memory = module.get_export_index("memory");
        let (Some(ExternType::Memory(_)), Some(memory)) = (module.get_export("memory"), memory) else {
            bail!("it must export its memory as `memory`");
        };
        let Some(alloc) = function_export(&module, "alloc", "(i32) -> (i32)")? else {
            bail!("it must export the function `alloc` of type (i32) -> (i32)");
        };
        let initialize = function_export(&module, "_initialize", "() -> ()")?;
        let call = function_export(&module, "call", "(i32, i32) -> (i64)")?;
        let call_bytes = function_export(&module, "call_bytes", "(i32, i32) -> (i64)")?;
        if call.is_none() && call_bytes.is_none() {
            bail!("it must export the function `call` or `call_bytes` of type (i32, i32) -> (i64)");
        }
        let linked = linker_in(&pool.module_linker, || new_linker(&pool.engine))?.instantiate_pre(&module)?;
        let imports = |name: &str| module.imports().any(|import| import.name() == name);
        let resources = module.resources_required();
        let needs = Requirements {
            has_imports: module.imports().len() > 0,
            uses_wasi: module.imports().any(|import| import.module() != HOST),
            uses_http: imports("http"),
            may_sleep: imports("poll_oneoff"),
            takes_json: call.is_some(),
            takes_bytes: call_bytes.is_some(),
            memories: resources.num_memories,
            initial_pages: resources.max_initial_memory_size.unwrap_or(0),
        };
        Ok((Self { linked, memory, alloc, initialize, call, call_bytes }, needs))
    }

    pub(super) fn prepare_memory(&self) -> Result<()> {
        self.linked.module().initialize_copy_on_write_image()
    }

    pub(super) async fn run(&self, store: &mut Store<CallState>, input: &CallInput) -> Result<Value> {
        let mode = store.data().mode;
        let instance = match mode {
            CallMode::Fiber => Box::pin(self.linked.instantiate_async(&mut *store)).await?,
            CallMode::Inline | CallMode::Blocking => self.linked.instantiate(&mut *store)?,
        };
        let memory = instance.get_module_export(&mut *store, &self.memory).and_then(Extern::into_memory);
        let memory = memory.ok_or_else(|| format_err!("it exports no memory"))?;
        if self.initialize.is_some() {
            call_export::<(), ()>(store, instance, self.initialize, ()).await?;
        }
        let length = u32::try_from(input.bytes.len())?;
        let pointer = call_export(store, instance, Some(self.alloc), length).await?;
        write(&mut *store, memory, pointer, &input.bytes)?;
        let entry = if input.is_json { self.call } else { self.call_bytes };
        let packed: u64 = call_export(store, instance, entry, (pointer, length)).await?;
        let pointer = (packed >> 32) as u32;
        let length = packed as u32;
        store.data().check_output(length as usize)?;
        let output = slice(memory.data(&*store), pointer, length)?;
        if input.is_json { parse_output(output) } else { Ok(Value::bytes(Bytes::copy_from_slice(output))) }
    }
}

/// Returns the export `name` if there is one, and an error if it has another type.
fn function_export(module: &Module, name: &str, expected: &str) -> Result<Option<ModuleExport>> {
    let Some(export) = module.get_export(name) else { return Ok(None) };
    let ExternType::Func(function) = export else {
        bail!("the export `{name}` must be a function of type {expected}");
    };
    let params: Vec<_> = function.params().map(|kind| kind.to_string()).collect();
    let results: Vec<_> = function.results().map(|kind| kind.to_string()).collect();
    let actual = format!("({}) -> ({})", params.join(", "), results.join(", "));
    if actual != expected {
        bail!("the export `{name}` has the type {actual}, and must have {expected}");
    }
    Ok(module.get_export_index(name))
}

async fn call_export<P: WasmParams + Sync, R: WasmResults + Sync>(
    store: &mut Store<CallState>,
    instance: Instance,
    export: Option<ModuleExport>,
    params: P,
) -> Result<R> {
    let function = export.and_then(|export| instance.get_module_export(&mut *store, &export)?.into_func());
    let function = function.ok_or_else(|| format_err!("an export is missing"))?.typed::<P, R>(&*store)?;
    let mode = store.data().mode;
    match mode {
        CallMode::Fiber => Box::pin(function.call_async(store, params)).await,
        CallMode::Inline | CallMode::Blocking => function.call(store, params),
    }
}

fn slice(memory: &[u8], pointer: u32, length: u32) -> Result<&[u8]> {
    let bytes = memory.get(pointer as usize..).and_then(|rest| rest.get(..length as usize));
    bytes.ok_or_else(|| format_err!("{length} bytes at address {pointer} are outside its memory"))
}

fn write(
    mut store: impl AsContextMut<Data = CallState>,
    memory: Memory,
    pointer: u32,
    bytes: &[u8],
) -> Result<()> {
    let (memory, state) = memory.data_and_store_mut(store.as_context_mut());
    // An allocator that was refused memory returns a null pointer.
    if pointer == 0 && state.limiter.has_refused {
        return Err(errors::memory_limit(&state.function.spec.id, state.function.limits.memory_bytes).into());
    }
    let Some(target) = memory.get_mut(pointer as usize..).and_then(|rest| rest.get_mut(..bytes.len())) else {
        bail!("its memory has no room for {} bytes at address {pointer}", bytes.len());
    };
    target.copy_from_slice(bytes);
    Ok(())
}

fn memory_of(caller: &mut Caller<'_, CallState>) -> Result<Memory> {
    caller
        .get_export("memory")
        .and_then(Extern::into_memory)
        .ok_or_else(|| format_err!("it exports no memory"))
}

fn new_linker(engine: &Engine) -> Result<Linker<CallState>> {
    type Reader = fn(&mut CallState, &[u8]) -> Result<()>;
    let readers: [(&str, Reader); 3] = [
        ("log", |state, line| {
            state.log_line(line);
            Ok(())
        }),
        ("fail", |state, message| Err(state.failure(message))),
        ("state_write", CallState::write_state),
    ];
    let mut linker = Linker::new(engine);
    wasmtime_wasi::p1::add_to_linker_async(&mut linker, CallState::wasi)?;
    for (name, read) in readers {
        linker.func_wrap(
            HOST,
            name,
            move |mut caller: Caller<'_, CallState>, pointer: u32, length: u32| {
                let (memory, state) = memory_of(&mut caller)?.data_and_store_mut(&mut caller);
                read(state, slice(memory, pointer, length)?)
            },
        )?;
    }
    linker.func_wrap(HOST, "state_len", |caller: Caller<'_, CallState>| -> Result<i32> {
        Ok(caller.data().state.as_ref().map_or(Ok(-1), |state| i32::try_from(state.len()))?)
    })?;
    linker.func_wrap(HOST, "state_read", |mut caller: Caller<'_, CallState>, pointer: u32| {
        let memory = memory_of(&mut caller)?;
        let state = caller.data().state.clone();
        state.map_or(Ok(()), |state| write(&mut caller, memory, pointer, &state))
    })?;
    linker
        .func_wrap(HOST, "state_clear", |mut caller: Caller<'_, CallState>| caller.data_mut().state = None)?;
    linker.func_wrap_async(HOST, "http", |caller, (pointer, length): (u32, u32)| {
        Box::new(http(caller, pointer, length))
    })?;
    Ok(linker)
}

async fn http(mut caller: Caller<'_, CallState>, pointer: u32, length: u32) -> Result<u64> {
    let memory = memory_of(&mut caller)?;
    let request = parse_request(slice(memory.data(&caller), pointer, length)?);
    let response = match request {
        Ok(request) => caller.data_mut().send(request).await,
        Err(reason) => Err(reason),
    };
    let response = response_json(response).to_json()?;
    let length = u32::try_from(response.len())?;
    let alloc = caller.get_export("alloc").and_then(Extern::into_func);
    let alloc = alloc.ok_or_else(|| format_err!("it exports no `alloc`"))?.typed::<u32, u32>(&caller)?;
    let pointer = alloc.call_async(&mut caller, length).await?;
    write(&mut caller, memory, pointer, response.as_bytes())?;
    Ok((u64::from(pointer) << 32) | u64::from(length))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRequest {
    method: Option<String>,
    url: String,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(default)]
    body: Value,
}

fn parse_request(json: &[u8]) -> Result<HttpRequest, String> {
    if json.len() > MAX_HTTP_BYTES {
        return Err(format!(
            "the request has {} bytes; send at most {MAX_HTTP_BYTES} (a fixed limit)",
            json.len()
        ));
    }
    let JsonRequest { method, url, headers, body } =
        serde_json::from_slice(json).map_err(|error| format!("the request is not valid: {error}"))?;
    let body = match body {
        Value::Null => Bytes::new(),
        body => CallInput::raw(&body).map_err(|error| error.message().to_owned())?,
    };
    let method = method.unwrap_or_else(|| "GET".to_owned());
    Ok(HttpRequest { method, url, headers: headers.into_iter().collect(), body })
}

fn response_json(response: Result<HttpResponse, String>) -> Value {
    let mut json = Map::new();
    match response {
        Ok(HttpResponse { status, headers, body }) => {
            let mut joined = Map::new();
            for (name, value) in headers {
                let name = name.to_ascii_lowercase();
                let earlier = joined.get(&name).and_then(Value::as_str);
                let value = earlier.map(|earlier| format!("{earlier}, {value}")).unwrap_or(value);
                joined.insert(name, value);
            }
            json.insert("status", i64::from(status));
            json.insert("headers", joined);
            json.insert(
                "body",
                str::from_utf8(&body).map_or_else(|_| Value::bytes(body.clone()), Value::from),
            );
        }
        Err(reason) => {
            json.insert("error", reason);
        }
    }
    json.into()
}
