//! An MQTT connection over a blocking stream.

use std::io::{self, ErrorKind, Read, Write};

use crate::{Accepted, Error, Frame, Input, Options, ProtocolVersion};

/// The size of the read buffer.
const READ_BYTES: usize = 16 << 10;

/// A blocking stream with its unhandled input and its unwritten output.
#[derive(Debug)]
pub struct BlockingConnection<S> {
    stream: S,
    input: Input,
    output: Vec<u8>,
}

impl<S: Read + Write> BlockingConnection<S> {
    /// Wraps an open stream. It sends nothing yet.
    pub const fn new(stream: S, version: ProtocolVersion) -> Self {
        Self { stream, input: Input::new(version), output: Vec::new() }
    }

    /// The stream, for example to set its timeouts.
    pub const fn stream(&self) -> &S {
        &self.stream
    }

    /// The bytes for the next flush. The caller only appends, and limits how much.
    pub const fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Sends CONNECT and waits for CONNACK.
    ///
    /// # Errors
    /// The broker refused, or the connection failed or timed out.
    pub fn connect(&mut self, options: &Options<'_>) -> Result<Accepted, Error> {
        options.encode(self.input.version(), &mut self.output)?;
        self.receive()?.connack()
    }

    /// Returns the next packet. Flushes only before blocking, so that the responses to the packets
    /// of one read are sent together.
    ///
    /// # Errors
    /// The connection ended or timed out, or its bytes are not MQTT.
    pub fn receive(&mut self) -> Result<Frame<'_>, Error> {
        if !self.wait()? {
            return Err(io::Error::from(ErrorKind::TimedOut).into());
        }
        self.input.next_frame()?.ok_or(Error::Closed)
    }

    /// Flushes, passes every complete packet to `handle`, then flushes the responses. Returns false
    /// if the read timed out without a packet.
    ///
    /// # Errors
    /// The connection ended, its bytes are not MQTT, or `handle` failed.
    pub fn handle_frames<E: From<Error>>(
        &mut self,
        mut handle: impl FnMut(Frame<'_>, &mut Vec<u8>) -> Result<(), E>,
    ) -> Result<bool, E> {
        self.flush()?;
        let has_frames = self.wait()?;
        while let Some(frame) = self.input.next_frame()? {
            handle(frame, &mut self.output)?;
        }
        self.flush()?;
        Ok(has_frames)
    }

    /// Writes the output.
    ///
    /// # Errors
    /// The connection is broken or timed out. Drop it then: a part may have been written.
    pub fn flush(&mut self) -> Result<(), Error> {
        self.stream.write_all(&self.output)?;
        self.output.clear();
        Ok(self.stream.flush()?)
    }

    /// Reads until a packet is complete. Returns false if a read times out.
    fn wait(&mut self) -> Result<bool, Error> {
        while self.input.needs_bytes() {
            self.flush()?;
            let mut buffer = [0; READ_BYTES];
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(Error::Closed),
                Ok(count) => self.input.extend(&buffer[..count]),
                Err(error) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::TimedOut => return Ok(false),
                    ErrorKind::Interrupted => {}
                    _ => return Err(error.into()),
                },
            }
        }
        Ok(true)
    }
}
