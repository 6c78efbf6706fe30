//! An MQTT connection over an asynchronous stream.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{Accepted, Error, Frame, Input, Options, ProtocolVersion};

/// The size of the read buffer.
const READ_BYTES: usize = 256 << 10;

thread_local! {
    /// All connections of a thread read into this buffer, so an idle one needs almost no memory.
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A stream with its unhandled input and its unwritten output.
#[derive(Debug)]
pub struct Connection<S> {
    stream: S,
    input: Input,
    output: Vec<u8>,
    written: usize,
    must_flush: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Wraps an open stream. It sends nothing yet.
    pub const fn new(stream: S, version: ProtocolVersion) -> Self {
        let input = Input::new(version);
        Self { stream, input, output: Vec::new(), written: 0, must_flush: false }
    }

    /// The protocol version.
    pub const fn version(&self) -> ProtocolVersion {
        self.input.version()
    }

    /// The bytes for the next flush. The caller only appends, and limits how much.
    pub const fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    /// Sends CONNECT and waits for CONNACK.
    ///
    /// # Errors
    /// The broker refused, or the connection failed.
    pub async fn connect(&mut self, options: &Options<'_>) -> Result<Accepted, Error> {
        options.encode(self.version(), &mut self.output)?;
        self.receive().await?.connack()
    }

    /// Writes the output and waits for the next packet. Cancel-safe.
    ///
    /// # Errors
    /// The connection ended, or its bytes are not MQTT.
    pub async fn receive(&mut self) -> Result<Frame<'_>, Error> {
        self.flush().await?;
        while self.input.needs_bytes() {
            poll_fn(|cx| self.poll_input(cx)).await?;
        }
        self.input.next_frame()?.ok_or(Error::Closed)
    }

    /// Passes every complete packet to `handle`, with the output buffer for responses. Reads once
    /// if no packet is buffered. Packets are handled in the read buffer, without copying.
    ///
    /// # Errors
    /// The connection ended, its bytes are not MQTT, or `handle` failed. Drop the connection then.
    pub fn poll_frames<E: From<Error>>(
        &mut self,
        cx: &mut Context<'_>,
        mut handle: impl FnMut(Frame<'_>, &mut Vec<u8>) -> Result<(), E>,
    ) -> Poll<Result<(), E>> {
        // A large packet grows in place. Copying it for each read would take quadratic time.
        if self.input.unread().len() > READ_BYTES && self.input.needs_bytes() {
            ready!(self.poll_input(cx))?;
            while let Some(frame) = self.input.next_frame()? {
                handle(frame, &mut self.output)?;
            }
            return Poll::Ready(Ok(()));
        }
        let (kept, version) = (self.input.unread().len(), self.version());
        with_read_buffer(kept + READ_BYTES, |buffer| {
            let mut filled = kept;
            if self.input.needs_bytes() {
                filled += ready!(self.poll_read(cx, &mut buffer[kept..]))?;
            }
            buffer[..kept].copy_from_slice(self.input.unread());
            let mut unread = &buffer[..filled];
            while let Some(frame) = Frame::take(&mut unread, version)? {
                handle(frame, &mut self.output)?;
            }
            self.input.replace(unread);
            Poll::Ready(Ok(()))
        })
    }

    /// Writes the output. Cancel-safe.
    ///
    /// # Errors
    /// The connection is broken.
    pub async fn flush(&mut self) -> Result<(), Error> {
        poll_fn(|cx| self.poll_flush(cx)).await
    }

    /// Writes the output, and is ready when all of it is written.
    ///
    /// # Errors
    /// The connection is broken.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        while self.written < self.output.len() {
            let unwritten = &self.output[self.written..];
            let count = ready!(Pin::new(&mut self.stream).poll_write(cx, unwritten))?;
            if count == 0 {
                return Poll::Ready(Err(Error::Closed));
            }
            self.written += count;
            self.must_flush = true;
        }
        self.output.clear();
        self.written = 0;
        if self.must_flush {
            // TLS may buffer bytes until it is flushed.
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.must_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_input(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        with_read_buffer(READ_BYTES, |buffer| {
            self.poll_read(cx, buffer).map_ok(|count| self.input.extend(&buffer[..count]))
        })
    }

    fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<Result<usize, Error>> {
        let mut buffer = ReadBuf::new(buffer);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        Poll::Ready(match buffer.filled().len() {
            0 => Err(Error::Closed),
            count => Ok(count),
        })
    }
}

/// Lends the thread's read buffer, with at least `bytes`. A nested call gets a new buffer.
fn with_read_buffer<T>(bytes: usize, read: impl FnOnce(&mut [u8]) -> T) -> T {
    let mut buffer = READ_BUFFER.take();
    if buffer.len() < bytes {
        buffer.resize(bytes, 0);
    }
    let result = read(&mut buffer);
    READ_BUFFER.set(buffer);
    result
}
