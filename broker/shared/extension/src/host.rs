//! Host functions: implements an instance's imports against the guest's memory.

use std::sync::Arc;

use broker_redact::{REDACTED, Sensitive};

use crate::abi::{ARGUMENTS_MAX, ERROR, Field, Hook, Import, NONE, Number};
use crate::event::Event;
use crate::hook_output::SideEffect;
use crate::outbound_http::Request;
use crate::setup::Setup;
use crate::shared_state::LINE_BYTES_MAX;

/// Base fuel cost of an import that only copies. Bytes are charged separately.
const COPY_FUEL: u64 = 20;
/// Base fuel cost of a service, which may take a lock and allocate.
const SERVICE_FUEL: u64 = 1_000;

/// Shorter settings are not redacted: they occur in any text.
const SETTING_BYTES_MIN: usize = 6;

/// Why an import does not return.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Halt {
    /// The call is suspended until an HTTP response arrives.
    Waits,
    /// The guest violated the ABI or aborted. The call fails.
    Fault(String),
}

/// The host state of one instance.
pub struct Host {
    pub(crate) setup: Arc<Setup>,
    /// The event of the running call.
    pub(crate) event: Box<Event>,
    pub(crate) result: Vec<u8>,
    pub(crate) headers: Vec<u8>,
    pub(crate) side_effects: Vec<SideEffect>,
    /// Total size of the messages to publish.
    pub(crate) publish_bytes: usize,
    pub(crate) request: Option<Request>,
    /// The start of the call's standard error output, where runtimes report why they abort.
    pub(crate) stderr: Vec<u8>,
    /// Output since the last line break.
    pub(crate) line: Vec<u8>,
    /// Fuel used by imports that the interpreter has not yet deducted.
    pub(crate) fuel: u64,
    /// Whether the instance has ever read a payload or a secret. Its memory outlives a call.
    pub(crate) has_read_data: bool,
}

/// The arguments of an import. An i32 is sign-extended.
pub(crate) type Arguments = [i64; ARGUMENTS_MAX];

/// A guest's memory. Each access is bounds-checked and charged as fuel.
pub(crate) struct Memory<'a> {
    bytes: &'a mut [u8],
    touched: std::cell::Cell<u64>,
    /// Maximum bytes that one import may access. This bounds its time: fuel is charged later.
    touched_max: u64,
}

impl Memory<'_> {
    #[inline]
    fn range(&self, start: i64, length: i64) -> Result<std::ops::Range<usize>, Halt> {
        let (start, length) = (start as u32 as usize, length as u32 as usize);
        if start + length > self.bytes.len() {
            return Err(out_of_bounds(start, length, self.bytes.len()));
        }
        self.touched.update(|bytes| bytes + length as u64);
        if self.touched.get() > self.touched_max {
            return Err(access_limit_error(self.touched_max));
        }
        Ok(start..start + length)
    }

    pub(crate) fn get(&self, start: i64, length: i64) -> Result<&[u8], Halt> {
        Ok(&self.bytes[self.range(start, length)?])
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, start: i64, length: i64) -> Result<&mut [u8], Halt> {
        let range = self.range(start, length)?;
        Ok(&mut self.bytes[range])
    }

    #[inline]
    pub(crate) fn put(&mut self, start: i64, bytes: &[u8]) -> Result<(), Halt> {
        self.get_mut(start, bytes.len() as i64).map(|place| place.copy_from_slice(bytes))
    }

    /// The first `N` pairs of pointer and length.
    pub(crate) fn read_slices<const N: usize>(
        &self,
        arguments: &[i64],
    ) -> Result<[&[u8]; N], Halt> {
        let mut parts = [&[][..]; N];
        for (part, &[start, length]) in parts.iter_mut().zip(arguments.as_chunks().0) {
            *part = self.get(start, length)?;
        }
        Ok(parts)
    }
}

#[cold]
fn out_of_bounds(start: usize, length: usize, size: usize) -> Halt {
    Halt::Fault(format!(
        "the module passed {length} bytes at {start}, outside its memory of {size} bytes"
    ))
}

#[cold]
fn access_limit_error(max: u64) -> Halt {
    Halt::Fault(format!("the module passed more than {max} bytes to one host function"))
}

fn parse_field(number: i64) -> Result<Field, Halt> {
    Field::from_number(number)
        .ok_or_else(|| Halt::Fault(format!("the module used the unknown field {number}")))
}

/// Whether viewers may see the field. Each service classifies its own result.
const fn is_public(field: Field) -> bool {
    use Field::{Address, Broker, ClientId, Groups, Listener, Method, Result, Topic, Username};
    matches!(
        field,
        Topic | ClientId | Username | Address | Listener | Method | Groups | Broker | Result
    )
}

fn parse_number(number: i64) -> Result<Number, Halt> {
    Number::from_number(number)
        .ok_or_else(|| Halt::Fault(format!("the module used the unknown numeric field {number}")))
}

impl Host {
    /// The host of a new instance.
    #[must_use]
    pub fn new(setup: Arc<Setup>) -> Self {
        Self {
            setup,
            event: Event::new(Hook::Start),
            result: Vec::new(),
            headers: Vec::new(),
            side_effects: Vec::new(),
            publish_bytes: 0,
            request: None,
            stderr: Vec::new(),
            line: Vec::new(),
            fuel: 0,
            has_read_data: false,
        }
    }

    /// The instance's memory limit.
    #[must_use]
    pub fn memory_bytes_max(&self) -> usize {
        self.setup.spec.limits.memory_bytes as usize
    }

    /// Returns and resets the fuel used by imports.
    #[inline]
    pub fn take_fuel(&mut self) -> u64 {
        std::mem::take(&mut self.fuel)
    }

    /// Executes an import and returns its result.
    ///
    /// # Errors
    /// The call must suspend or fail.
    pub fn call_import(
        &mut self,
        import: Import,
        arguments: &[i64; ARGUMENTS_MAX],
        memory: &mut [u8],
    ) -> Result<i64, Halt> {
        let touched_max = self.bytes_max() as u64;
        let mut memory = Memory { bytes: memory, touched: 0.into(), touched_max };
        let [first, second, third, ..] = *arguments;
        let result = match import {
            Import::Read => self.read_field(parse_field(first)?, second, third, &mut memory),
            Import::Write | Import::Append | Import::Remove => self
                .write_field(import, parse_field(first)?, memory.get(second, third)?)
                .map(|()| 0),
            Import::Number => Ok(self.number(parse_number(first)?)),
            Import::SetNumber => self.set_number(parse_number(first)?, second).map(|()| 0),
            _ => {
                self.fuel += SERVICE_FUEL;
                let result = self.call_service(import, arguments, &mut memory);
                // Services check and hash their bytes.
                self.fuel += memory.touched.get();
                result
            }
        };
        self.fuel += COPY_FUEL + memory.touched.get() / 8;
        result
    }

    /// Maximum bytes that one import accepts, and that one call writes.
    #[inline]
    fn bytes_max(&self) -> usize {
        self.setup.limits.packet_bytes_max.saturating_mul(4).clamp(2 << 20, 1 << 29)
    }

    /// Copies as much of a field as fits, and returns its full length.
    #[inline]
    fn read_field(
        &mut self,
        field: Field,
        to: i64,
        room: i64,
        memory: &mut Memory<'_>,
    ) -> Result<i64, Halt> {
        let address;
        let value = match field {
            Field::Result => Some(&self.result[..]),
            Field::Headers => Some(&self.headers[..]),
            Field::Broker => Some(self.setup.env.broker().as_bytes()),
            Field::Address => {
                address = self.event.address.map(|address| address.to_string());
                address.as_deref().map(str::as_bytes)
            }
            _ => self.event.get(field),
        };
        let Some(value) = value else { return Ok(NONE) };
        self.has_read_data |= !is_public(field) && !value.is_empty();
        memory.put(to, &value[..value.len().min(room as u32 as usize)])?;
        Ok(value.len() as i64)
    }

    fn write_field(&mut self, import: Import, field: Field, value: &[u8]) -> Result<(), Halt> {
        let hook = self.event.hook();
        if !hook.may_write(field) {
            return Err(Halt::Fault(format!("this hook cannot change the {field}")));
        }
        // Earlier values stay in the buffer, and a list may be copied to its end.
        let max = self.bytes_max();
        let before = self.event.byte_size();
        if self.event.begin_write() + value.len() > max || before > 1 << 30 {
            return Err(Halt::Fault(format!("the module wrote more than {max} bytes in one call")));
        }
        match import {
            Import::Append => self.event.append(field, value),
            _ => self.event.set(field, (import == Import::Write).then_some(value)),
        }
        self.fuel += (self.event.byte_size() - before) as u64 / 8;
        Ok(())
    }

    fn number(&self, number: Number) -> i64 {
        match number {
            Number::Time => self.setup.now_ms().cast_signed(),
            Number::Leader => self.setup.env.is_leader().into(),
            _ => self.event.number(number).map_or(NONE, u64::cast_signed),
        }
    }

    fn set_number(&mut self, number: Number, value: i64) -> Result<(), Halt> {
        if !self.event.hook().may_set(number) {
            return Err(Halt::Fault(format!("this hook cannot change the {number}")));
        }
        self.event.begin_write();
        self.event.set_number(number, Some(value));
        Ok(())
    }

    /// Unredacts a guest's text if the guest has read no sensitive data.
    pub(crate) fn unredact_if_safe(&self, text: Sensitive) -> Sensitive {
        if self.has_read_data || !text.is_redacted() {
            return text;
        }
        let settings = self.setup.spec.settings.values();
        let quoted =
            settings.filter(|it| it.len() >= SETTING_BYTES_MIN && text.reveal().contains(*it));
        let redacted = quoted.fold(text.reveal().to_owned(), |text, it| text.replace(it, REDACTED));
        Sensitive::new(crate::one_line(redacted.as_bytes(), LINE_BYTES_MAX), text.reveal())
    }

    /// Stores a service's result, and returns its length, `NONE` or `ERROR`.
    pub(crate) fn store_result(&mut self, result: Result<Option<Vec<u8>>, Sensitive>) -> i64 {
        let returned = match &result {
            Ok(value) => value.as_ref().map_or(NONE, |value| value.len() as i64),
            Err(why) => {
                // Log the error, because the guest may ignore it.
                self.setup.log_hint(self.unredact_if_safe(why.clone()));
                ERROR
            }
        };
        self.result = result.map_or_else(|why| why.reveal().into(), Option::unwrap_or_default);
        self.fuel += self.result.len() as u64 / 8;
        returned
    }
}
