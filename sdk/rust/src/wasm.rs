//! Bindings to the host's ABI imports. An instance is single-threaded and runs one call at a time.

use std::cell::Cell;

use crate::events::{Field, Number, pairs, push_item};
use crate::http::{Request, Response};
use crate::services::Call;
use crate::{Publication, Result};

mod abi {
    /// A pointer into the module's memory, always followed by a length.
    type At = *const u8;

    #[link(wasm_import_module = "dunlin")]
    #[rustfmt::skip]
    unsafe extern "C" {
        pub fn read(field: u32, to: *mut u8, room: usize) -> i32;
        pub fn write(field: u32, value: At, _: usize);
        pub fn append(field: u32, item: At, _: usize);
        pub safe fn remove(field: u32);
        pub safe fn number(number: u32) -> i64;
        pub safe fn set_number(number: u32, value: i64);
        pub fn log(level: i32, text: At, _: usize) -> i32;
        pub fn count(name: At, _: usize, amount: i64) -> i32;
        pub fn gauge(name: At, _: usize, value: i64) -> i32;
        pub fn setting(name: At, _: usize) -> i32;
        pub fn secret(name: At, _: usize) -> i32;
        pub fn attribute(name: At, _: usize) -> i32;
        pub fn set_attribute(name: At, _: usize, value: At, _: usize) -> i32;
        pub fn store_get(key: At, _: usize) -> i32;
        pub fn store_set(key: At, _: usize, value: At, _: usize, seconds: u32) -> i32;
        pub fn store_add(key: At, _: usize, amount: i64, seconds: u32) -> i32;
        pub fn store_delete(key: At, _: usize) -> i32;
        pub fn retained(topic: At, _: usize) -> i32;
        pub fn publish(
            topic: At, _: usize, payload: At, _: usize, properties: At, _: usize,
            content_type: At, _: usize, correlation_data: At, _: usize, qos: u32, retain: u32,
        ) -> i32;
        pub fn disconnect(client_id: At, _: usize) -> i32;
        pub fn http(method: At, _: usize, url: At, _: usize, headers: At, _: usize, body: At, _: usize) -> i32;
        pub fn random(to: *mut u8, _: usize) -> i32;
    }
}

/// Calls an import with the address and length of each part, and then with the numbers.
macro_rules! call {
    ($import:ident($($part:expr),* $(; $($number:expr),*)?)) => {
        // SAFETY: the broker only reads the parts.
        unsafe { abi::$import($($part.as_ptr(), $part.len(),)* $($($number),*)?) }
    };
}

/// ABI fields that are not specific to an event.
const RESULT: u32 = 18;
const HEADERS: u32 = 19;
const TIME: u32 = 10;
/// A service's "not found" result. Lower values are errors.
const NONE: i32 = -1;

#[unsafe(no_mangle)]
extern "C" fn dunlin_abi_1() {}

/// With WASI, the broker reads a panic message from standard error.
#[cfg(target_os = "unknown")]
#[unsafe(no_mangle)]
extern "C" fn _initialize() {
    std::panic::set_hook(Box::new(|panic| {
        // The message comes first, because the broker truncates a long reason.
        let (texts, mut reason) = (panic.payload(), String::new());
        let text = texts.downcast_ref::<String>().map(String::as_str);
        reason += text.or(texts.downcast_ref().copied()).unwrap_or("a panic");
        if let Some(place) = panic.location() {
            reason += &format!(", at {}:{}", place.file(), place.line());
        }
        // SAFETY: the broker only reads the text.
        unsafe { abi::write(Field::Reason as u32, reason.as_ptr(), reason.len()) }
    }));
}

const FIELDS: usize = Field::Broker as usize + 1;
/// A field up to this size is read with one host call and no allocation.
const ROOM: usize = 1024;

// Each field has its own buffer, which is written only while no `Fields` borrows it.
static mut SHORT: [[u8; ROOM]; FIELDS] = [[0; ROOM]; FIELDS];
static mut LONG: [Vec<u8>; FIELDS] = [const { Vec::new() }; FIELDS];
/// -1 for an absent field.
static mut LENGTHS: [i32; FIELDS] = [0; FIELDS];

/// The fields of the running call.
#[derive(Debug)]
pub struct Fields {
    /// A bit for each field that has been read since its last change.
    known: Cell<u32>,
}

impl Fields {
    /// # Safety
    /// No other `Fields` may exist.
    #[inline(always)]
    pub(crate) unsafe fn of_call() -> Self {
        Self { known: Cell::new(0) }
    }

    #[inline(always)]
    pub(crate) fn get(&self, field: Field) -> Option<&[u8]> {
        let (index, known) = (field as usize, self.known.get());
        // SAFETY: a field is borrowed only while its bit is set; clearing it needs `&mut self`.
        unsafe {
            let short = (&raw mut SHORT[index]).cast::<u8>();
            if known & 1 << index == 0 {
                self.known.set(known | 1 << index);
                let length = abi::read(field as u32, short, ROOM);
                LENGTHS[index] = length;
                if length as usize <= ROOM {
                    return Some(std::slice::from_raw_parts(short, length as usize));
                } else if length > 0 {
                    read_into(field as u32, length as usize, &mut LONG[index]);
                }
            }
            match LENGTHS[index] {
                ..0 => None,
                length if length as usize > ROOM => Some(&LONG[index]),
                length => Some(std::slice::from_raw_parts(short, length as usize)),
            }
        }
    }

    #[inline(always)]
    pub(crate) fn set(&mut self, field: Field, value: Option<&[u8]>) {
        *self.known.get_mut() &= !(1 << field as u32);
        match value {
            // SAFETY: the broker only reads the value.
            Some(value) => unsafe { abi::write(field as u32, value.as_ptr(), value.len()) },
            None => abi::remove(field as u32),
        }
    }

    #[inline(always)]
    pub(crate) fn append(&mut self, field: Field, item: &str) {
        *self.known.get_mut() &= !(1 << field as u32);
        // SAFETY: the broker only reads the item.
        unsafe { abi::append(field as u32, item.as_ptr(), item.len()) }
    }

    #[inline(always)]
    pub(crate) fn number(&self, number: Number) -> Option<u32> {
        abi::number(number as u32).try_into().ok()
    }

    #[inline(always)]
    pub(crate) fn set_number(&mut self, number: Number, value: Option<u32>) {
        abi::set_number(number as u32, value.map_or(-1, i64::from));
    }
}

#[inline(never)]
fn read_into(field: u32, length: usize, bytes: &mut Vec<u8>) {
    if bytes.capacity() < length {
        // Free the old buffer first: both may not fit in memory.
        *bytes = Vec::new();
        bytes.reserve_exact(length);
    }
    // SAFETY: the broker initialises the buffer up to the field's length.
    unsafe {
        let whole = abi::read(field, bytes.as_mut_ptr(), length);
        bytes.set_len(length.min(whole.max(0) as usize));
    }
}

fn read(field: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    // SAFETY: with a capacity of 0, the broker writes nothing.
    let length = unsafe { abi::read(field, bytes.as_mut_ptr(), 0) };
    read_into(field, length.max(0) as usize, &mut bytes);
    bytes
}

fn result(returned: i32) -> Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match returned {
        ..NONE => return Err(String::from_utf8_lossy(&read(RESULT)).into()),
        NONE => return Ok(None),
        0 => {}
        length => read_into(RESULT, length as usize, &mut bytes),
    }
    Ok(Some(bytes))
}

fn list(pairs: &[(String, String)]) -> Vec<u8> {
    let mut list = Vec::new();
    for (name, value) in pairs {
        push_item(&mut list, name);
        push_item(&mut list, value);
    }
    list
}

#[inline(always)]
pub(crate) fn serve(call: Call<'_>) -> Result<Option<Vec<u8>>> {
    result(match call {
        // SAFETY: the broker only reads the text.
        Call::Log(level, text) => unsafe { abi::log(level, text.as_ptr(), text.len()) },
        Call::Count(name, amount) => call!(count(name; amount)),
        Call::Gauge(name, value) => call!(gauge(name; value)),
        Call::Setting(name) => call!(setting(name)),
        Call::Secret(name) => call!(secret(name)),
        Call::Attribute(name) => call!(attribute(name)),
        Call::SetAttribute(name, value) => call!(set_attribute(name, value)),
        Call::StoreGet(key) => call!(store_get(key)),
        Call::StoreSet(key, value, seconds) => call!(store_set(key, value; seconds)),
        Call::StoreAdd(key, amount, seconds) => call!(store_add(key; amount, seconds)),
        Call::StoreDelete(key) => call!(store_delete(key)),
        Call::Retained(topic) => call!(retained(topic)),
        Call::Publish(message) => publish(message),
        Call::Disconnect(client_id) => call!(disconnect(client_id)),
        // SAFETY: the broker writes exactly these bytes.
        Call::Random(bytes) => unsafe { abi::random(bytes.as_mut_ptr(), bytes.len()) },
    })
}

fn publish(message: &Publication) -> i32 {
    let Publication { topic, payload, qos, retain, content_type, correlation_data, .. } = message;
    let properties = list(&message.properties);
    call!(publish(topic, payload, properties, content_type, correlation_data; *qos, (*retain).into()))
}

pub(crate) fn fetch(Request { method, url, headers, body }: &Request) -> Result<Response> {
    let headers = list(headers);
    let status = call!(http(method, url, headers, body));
    result(status.min(0))?;
    let headers = pairs(&read(HEADERS)).map(|(name, value)| (name.into(), value.into())).collect();
    Ok(Response { status: status as u16, headers, body: read(RESULT) })
}

pub(crate) fn now_ms() -> u64 {
    abi::number(TIME) as u64
}
