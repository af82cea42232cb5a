//! The interface of components, as `wit/function.wit` defines it.

use kailash_core::Value;
use wasmtime::{
    Engine, Result, Store, bail,
    component::{
        Component, ComponentExportIndex, HasSelf, Instance, InstancePre, Lift, Linker, Lower, Type,
        types::ComponentItem,
    },
    format_err,
};

use self::kailash::function::host;
use super::{
    HttpRequest, HttpResponse,
    call::{CallInput, CallMode, parse_output},
    function::Requirements,
    pool::{InstancePool, linker_in},
    store::CallState,
};

/// A component with resolved imports and checked exports.
pub(super) struct LinkedComponent {
    linked: InstancePre<CallState>,
    call: Option<ComponentExportIndex>,
    call_bytes: Option<ComponentExportIndex>,
}

impl LinkedComponent {
    pub(super) fn new(pool: &InstancePool, binary: &[u8]) -> Result<(Self, Requirements)> {
        let engine = &pool.engine;
        let component = Component::from_binary(engine, binary)?;
        let is_bytes = |kind: &Type| matches!(kind, Type::List(list) if list.ty() == Type::U8);
        let call = function_export(&component, "call", "string", |kind| *kind == Type::String)?;
        let call_bytes = function_export(&component, "call-bytes", "list<u8>", is_bytes)?;
        if call.is_none() && call_bytes.is_none() {
            bail!("it must export `call` or `call-bytes`; build it for a world of `kailash:function@0.1.0`");
        }
        let linked = linker_in(&pool.component_linker, || new_linker(engine))?.instantiate_pre(&component)?;
        let Some(resources) = component.resources_required() else {
            bail!("it instantiates a module that it does not contain");
        };
        let mut needs = Requirements {
            takes_json: call.is_some(),
            takes_bytes: call_bytes.is_some(),
            memories: resources.num_memories,
            initial_pages: resources.max_initial_memory_size.unwrap_or(0),
            ..Requirements::default()
        };
        for (name, import) in component.component_type().imports(engine) {
            needs.has_imports = true;
            needs.uses_wasi |= name.starts_with("wasi:");
            needs.may_sleep |= name.starts_with("wasi:clocks/monotonic-clock");
            needs.uses_http |= matches!(import.ty, ComponentItem::ComponentInstance(host) if host.get_export(engine, "http").is_some());
        }
        Ok((Self { linked, call, call_bytes }, needs))
    }

    pub(super) fn prepare_memory(&self) -> Result<()> {
        self.linked.component().initialize_copy_on_write_image()
    }

    pub(super) async fn run(&self, store: &mut Store<CallState>, input: &CallInput) -> Result<Value> {
        let mode = store.data().mode;
        let instance = match mode {
            CallMode::Fiber => Box::pin(self.linked.instantiate_async(&mut *store)).await?,
            CallMode::Inline | CallMode::Blocking => self.linked.instantiate(&mut *store)?,
        };
        if input.is_json {
            let output: String =
                call_export(store, instance, self.call, str::from_utf8(&input.bytes)?).await?;
            parse_output(output.as_bytes())
        } else {
            let output: Vec<u8> = call_export(store, instance, self.call_bytes, &input.bytes[..]).await?;
            Ok(Value::bytes(output))
        }
    }
}

/// Returns the export `name` if there is one, and an error unless it is `func(T) -> result<T, string>`.
fn function_export(
    component: &Component,
    name: &str,
    payload: &str,
    is_payload: impl Fn(&Type) -> bool,
) -> Result<Option<ComponentExportIndex>> {
    let Some((item, index)) = component.get_export(None, name) else { return Ok(None) };
    if let ComponentItem::ComponentFunc(function) = item
        && let [(_, input)] = &function.params().collect::<Vec<_>>()[..]
        && let [Type::Result(result)] = &function.results().collect::<Vec<_>>()[..]
        && is_payload(input)
        && result.ok().is_some_and(|output| is_payload(&output))
        && result.err() == Some(Type::String)
    {
        return Ok(Some(index));
    }
    bail!("the export `{name}` must have the type func(input: {payload}) -> result<{payload}, string>")
}

async fn call_export<I: Lower + Send + Sync, O: Lift + AsRef<[u8]> + Send + Sync + 'static>(
    store: &mut Store<CallState>,
    instance: Instance,
    export: Option<ComponentExportIndex>,
    input: I,
) -> Result<O> {
    let export = export.ok_or_else(|| format_err!("an export is missing"))?;
    let function = instance.get_typed_func::<(I,), (Result<O, String>,)>(&mut *store, export)?;
    let mode = store.data().mode;
    let (result,) = match mode {
        CallMode::Fiber => Box::pin(function.call_async(&mut *store, (input,))).await?,
        CallMode::Inline | CallMode::Blocking => function.call(&mut *store, (input,))?,
    };
    let output = result.map_err(|message| store.data().failure(message.as_bytes()))?;
    store.data().check_output(output.as_ref().len())?;
    Ok(output)
}

wasmtime::component::bindgen!({
    path: "wit",
    interfaces: "import kailash:function/host@0.1.0;",
    imports: { "kailash:function/host.http": async | trappable, default: trappable },
});

impl host::Host for CallState {
    fn log(&mut self, line: String) -> Result<()> {
        self.log_line(line.as_bytes());
        Ok(())
    }

    fn state_read(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(self.state.as_ref().map(|state| state.to_vec()))
    }

    fn state_write(&mut self, state: Vec<u8>) -> Result<()> {
        self.write_state(&state)
    }

    fn state_clear(&mut self) -> Result<()> {
        self.state = None;
        Ok(())
    }

    async fn http(&mut self, request: host::Request) -> Result<Result<host::Response, String>> {
        let host::Request { method, url, headers, body } = request;
        let response = self.send(HttpRequest { method, url, headers, body: body.into() }).await;
        Ok(response.map(|HttpResponse { status, headers, body }| host::Response {
            status,
            headers,
            body: body.into(),
        }))
    }
}

fn new_linker(engine: &Engine) -> Result<Linker<CallState>> {
    let mut linker = Linker::new(engine);
    wasmtime_wasi::p2::add_to_linker_async(&mut linker)?;
    host::add_to_linker::<_, HasSelf<_>>(&mut linker, |state| state)?;
    Ok(linker)
}
