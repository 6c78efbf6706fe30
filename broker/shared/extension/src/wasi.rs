//! Imports for language runtimes: a WASI subset (clock, randomness and output), and
//! AssemblyScript's `abort`.

use crate::abi::Import;
use crate::host::{Arguments, Halt, Host, Memory};
use crate::shared_state::LINE_BYTES_MAX;

const SUCCESS: i64 = 0;
const BAD_FILE: i64 = 8;
const IO_ERROR: i64 = 29;
const STDOUT: i64 = 1;
const STDERR: i64 = 2;
/// The `fdstat` of a write-only character device. C line-buffers only on a terminal.
const TERMINAL: [u8; 24] = {
    let mut status = [0; 24];
    (status[0], status[8]) = (2, 1 << 6);
    status
};
/// Maximum buffers per write. The guest retries with the remainder.
const BUFFERS_MAX: i64 = 16;
/// Fuel cost per printed line.
const LINE_FUEL: u64 = 1_000;

impl Host {
    pub(crate) fn call_wasi(
        &mut self,
        import: Import,
        arguments: &Arguments,
        memory: &mut Memory<'_>,
    ) -> Result<i64, Halt> {
        let [first, second, third, fourth, ..] = *arguments;
        match import {
            Import::Clock => memory.put(third, &self.setup.env.now_ns().to_le_bytes())?,
            Import::RandomGet if self.setup.env.random(memory.get_mut(first, second)?) => {}
            Import::RandomGet => return Ok(IO_ERROR),
            Import::Print if matches!(first, STDOUT | STDERR) => {
                let mut written = 0_u32;
                for buffer in memory.get(second, third.clamp(0, BUFFERS_MAX) * 8)?.as_chunks().0 {
                    let place = u64::from_le_bytes(*buffer);
                    let length = (place >> 32) as usize;
                    let bytes = memory.get(place as i64, length.min(LINE_BYTES_MAX) as i64)?;
                    self.print(first, bytes);
                    written += bytes.len() as u32;
                    if length > LINE_BYTES_MAX {
                        break;
                    }
                }
                memory.put(fourth, &written.to_le_bytes())?;
            }
            Import::Describe if matches!(first, STDOUT | STDERR) => {
                memory.put(second, &TERMINAL)?
            }
            Import::ArgumentSizes | Import::VariableSizes => {
                memory.put(first, &[0; 4])?;
                memory.put(second, &[0; 4])?;
            }
            // No event ever fires, so a sleeping guest spins and consumes fuel.
            Import::Poll => memory.put(fourth, &[0; 4])?,
            Import::Arguments | Import::Variables | Import::Yield => {}
            Import::Exit => {
                return Err(Halt::Fault(format!("the module exited with code {first}")));
            }
            Import::Abort => {
                let (text, file) = (read_utf16(memory, first), read_utf16(memory, second));
                self.stderr = format!("aborted at {file}:{third}: {text}").into();
                return Err(Halt::Fault("the module called abort".into()));
            }
            _ => return Ok(BAD_FILE),
        }
        Ok(SUCCESS)
    }

    /// Logs each line that these bytes complete.
    fn print(&mut self, file: i64, bytes: &[u8]) {
        if file == STDERR && self.stderr.len() < LINE_BYTES_MAX {
            self.stderr.extend_from_slice(bytes);
        }
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.line.len() < LINE_BYTES_MAX {
                self.line.extend_from_slice(part);
            }
            if part.ends_with(b"\n") {
                self.fuel += LINE_FUEL;
                // The file descriptor doubles as the log level: info or warning.
                if let Err(why) = self.log(file, &self.line) {
                    self.setup.log_hint(why);
                }
                self.line.clear();
            }
        }
    }
}

/// Reads an AssemblyScript string, which is preceded by its length in bytes.
fn read_utf16(memory: &Memory<'_>, start: i64) -> String {
    let length = memory.get(start - 4, 4).ok().and_then(|bytes| bytes.try_into().ok());
    let length = length.map_or(0, u32::from_le_bytes).min(LINE_BYTES_MAX as u32);
    let units = memory.get(start, length.into()).unwrap_or_default().as_chunks().0;
    String::from_utf16_lossy(&units.iter().copied().map(u16::from_le_bytes).collect::<Vec<_>>())
}
