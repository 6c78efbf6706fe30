//! A wasmi instance with resumable calls.

use broker_extension::abi::PREFIX;
use broker_extension::{Entry, Halt, Hook, Host, Instance, Progress};
use wasmi::{
    Error, Linker, Memory, Module, Store, TrapCode, TypedFunc, TypedResumableCall, Val, ValType,
    WasmResults,
};

use crate::limits::Limits;

/// Optimised wasmi relies on tail calls to bound its native stack, but the compiler does not
/// guarantee them. So execution always returns after this much fuel.
const SLICE_FUEL: u64 = 10_000;

/// The store data that imports can access.
pub(crate) struct Data {
    pub(crate) host: Host,
    pub(crate) memory: Option<Memory>,
    /// The fuel that an import has used beyond the slice.
    pub(crate) excess_fuel: u64,
    /// That import's result, delivered when the suspended call resumes.
    pub(crate) pending_result: Option<i64>,
    /// Why an import has stopped the call.
    pub(crate) halt: Option<Halt>,
    limits: Limits,
}

pub(crate) struct Running {
    store: Store<Data>,
    initialize: Option<TypedFunc<(), ()>>,
    hooks: Vec<Option<TypedFunc<(), i32>>>,
    /// The suspended call: either `_initialize` or a hook.
    suspended_initialize: Option<TypedResumableCall<()>>,
    suspended_hook: Option<TypedResumableCall<i32>>,
    /// The minimum fuel required to resume.
    fuel_needed: u64,
}

impl Running {
    pub(crate) fn new(module: &Module, linker: &Linker<Data>, host: Host) -> Result<Self, String> {
        let max = host.memory_bytes_max();
        let pages = module.get_export("memory").and_then(|it| Some(it.memory()?.minimum()));
        if let Some(bytes) = pages.map(|pages| pages << 16).filter(|bytes| *bytes > max as u64) {
            let kib = bytes >> 10;
            return Err(format!(
                "the module starts with {kib} KiB of memory: raise its memory limit"
            ));
        }
        let limits = Limits { memory_bytes: max };
        let data =
            Data { host, memory: None, excess_fuel: 0, pending_result: None, halt: None, limits };
        let mut store = Store::new(module.engine(), data);
        store.limiter(|data| &mut data.limits);
        let instance = linker.instantiate_and_start(&mut store, module);
        let instance =
            instance.map_err(|error| format!("cannot instantiate the module: {error}"))?;
        store.data_mut().memory = instance.get_memory(&store, "memory");
        let hook = |hook| instance.get_typed_func(&store, &format!("{PREFIX}{hook}")).ok();
        Ok(Self {
            hooks: Hook::ALL.iter().map(hook).collect(),
            initialize: instance.get_typed_func(&store, "_initialize").ok(),
            store,
            suspended_initialize: None,
            suspended_hook: None,
            fuel_needed: 0,
        })
    }

    /// Runs with the fuel currently in the store.
    #[inline]
    fn run_slice(&mut self, entry: Entry) -> Progress {
        let store = &mut self.store;
        match entry {
            Entry::Hook(hook) => self.hooks[hook as usize].map_or(Progress::Returned(0), |hook| {
                to_progress(
                    hook.call_resumable(&mut *store, ()),
                    store,
                    &mut self.suspended_hook,
                    |it| it,
                )
            }),
            Entry::Initialize => self.initialize.map_or(Progress::Returned(0), |initialize| {
                let call = initialize.call_resumable(&mut *store, ());
                to_progress(call, store, &mut self.suspended_initialize, |()| 0)
            }),
            Entry::Resume | Entry::Return(_) => {
                if let Entry::Return(value) = entry {
                    store.data_mut().pending_result = Some(value.into());
                }
                match (self.suspended_hook.take(), self.suspended_initialize.take()) {
                    (Some(call), _) => {
                        to_progress(resume(call, store), store, &mut self.suspended_hook, |it| it)
                    }
                    (_, Some(call)) => to_progress(
                        resume(call, store),
                        store,
                        &mut self.suspended_initialize,
                        |()| 0,
                    ),
                    (None, None) => Progress::Trapped("no call is in progress".into()),
                }
            }
        }
    }
}

impl Instance for Running {
    fn host(&mut self) -> &mut Host {
        &mut self.store.data_mut().host
    }

    fn run(&mut self, mut entry: Entry, fuel: u64) -> (Progress, u64) {
        let mut used = 0;
        loop {
            let slice = SLICE_FUEL.max(self.fuel_needed).min(fuel.saturating_sub(used));
            // Both calls fail only if fuel metering is disabled.
            let _ = self.store.set_fuel(slice);
            let progress = self.run_slice(entry);
            let left = self.store.get_fuel().unwrap_or(0);
            used +=
                slice.saturating_sub(left) + std::mem::take(&mut self.store.data_mut().excess_fuel);
            self.fuel_needed = if let Progress::Needs(needs) = progress { needs } else { 0 };
            if self.fuel_needed == 0 || used.saturating_add(self.fuel_needed) > fuel {
                return (progress, used);
            }
            entry = Entry::Resume;
        }
    }

    fn memory_bytes(&self) -> usize {
        self.store.data().memory.map_or(0, |memory| memory.data_size(&self.store))
    }
}

fn resume<R: WasmResults>(
    call: TypedResumableCall<R>,
    store: &mut Store<Data>,
) -> Result<TypedResumableCall<R>, Error> {
    match call {
        TypedResumableCall::OutOfFuel(call) => call.resume(store),
        TypedResumableCall::HostTrap(call) => {
            let value = store.data_mut().pending_result.take().unwrap_or_default();
            let function = call.host_func().ty(&*store);
            let result = function.results().first().map(|kind| match kind {
                ValType::I64 => Val::I64(value),
                _ => Val::I32(value as i32),
            });
            call.resume(store, result.as_slice())
        }
        finished => Ok(finished),
    }
}

/// Converts a run's result to a `Progress`, and saves the call if it is resumable.
#[inline]
fn to_progress<R>(
    call: Result<TypedResumableCall<R>, Error>,
    store: &mut Store<Data>,
    stopped: &mut Option<TypedResumableCall<R>>,
    returned: fn(R) -> i32,
) -> Progress {
    let data = store.data_mut();
    let (progress, call) = match (call, data.halt.take()) {
        (Ok(TypedResumableCall::Finished(value)), _) => return Progress::Returned(returned(value)),
        (_, Some(Halt::Fault(why))) => return Progress::Trapped(why),
        (Err(error), _) => return Progress::Trapped(describe_error(&error, &data.host)),
        (Ok(TypedResumableCall::OutOfFuel(call)), _) => {
            (Progress::Needs(call.required_fuel().max(1)), TypedResumableCall::OutOfFuel(call))
        }
        (Ok(call), _) if data.pending_result.is_some() => (Progress::Needs(1), call),
        (Ok(call), _) => (Progress::Waits, call),
    };
    *stopped = Some(call);
    progress
}

#[cold]
fn describe_error(error: &Error, host: &Host) -> String {
    match error.as_trap_code() {
        Some(TrapCode::GrowthOperationLimited) => format!(
            "the module exceeded its {} KiB of memory: check for a leak, or raise its memory limit",
            host.memory_bytes_max() >> 10
        ),
        Some(TrapCode::StackOverflow) => "stack overflow: check for infinite recursion".into(),
        _ => format!("the module trapped: {error}"),
    }
}
