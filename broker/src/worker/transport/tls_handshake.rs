//! An async TLS stream for the TLS and WebSocket handshakes, before the reader takes over. IO.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use broker_tls::{ClientHello, one_message_per_record};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Side, Stream, Tls};

/// The read size, which also bounds the plaintext buffered after a handshake.
const READ_BYTES: usize = 4_096;

/// A stream with TLS.
pub(in crate::worker) struct TlsStream {
    pub(in crate::worker) stream: Stream,
    pub(in crate::worker) tls: Box<Tls>,
}

impl TlsStream {
    /// Performs the TLS handshake.
    ///
    /// # Errors
    /// rustls's error or its cause. `UnexpectedEof` means that the client has left.
    pub(in crate::worker) async fn accept(
        mut stream: Stream,
        config_for: impl FnOnce(&ClientHello) -> Option<Arc<ServerConfig>>,
    ) -> io::Result<Self> {
        let (hello, mut raw) = read_hello(&mut stream).await?;
        let config =
            config_for(&hello).ok_or_else(|| io::Error::other("no trust anchors for clients"))?;
        let has_small_records = config.max_fragment_size.is_some();
        let mut this = Self { stream, tls: Tls::new(config)? };
        this.receive(&mut raw).map_err(|error| hello.explain_error(error))?;
        drop(raw);
        loop {
            if has_small_records {
                this.tls.unsent = one_message_per_record(&this.tls.unsent);
            }
            poll_fn(|context| Pin::new(&mut this).poll_flush(context)).await?;
            if !this.tls.state().is_handshaking() {
                return Ok(this);
            }
            let side = poll_fn(|context| this.poll_receive(context)).await;
            if side.map_err(|error| hello.explain_error(error))? == Side::Closed {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Reads the socket once, unless the client has closed its side.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Side>> {
        if self.tls.client_side() == Side::Closed {
            return Poll::Ready(Ok(Side::Closed));
        }
        let mut buffer = [0; READ_BYTES];
        let count = ready!(poll_read(&mut self.stream, context, &mut buffer))?;
        Poll::Ready(self.receive(&mut buffer[..count]).map(|()| Side::Open))
    }

    fn receive(&mut self, raw: &mut [u8]) -> io::Result<()> {
        let mut early = std::mem::take(&mut self.tls.early);
        let decrypted = self.tls.decrypt(raw, |bytes| early.extend_from_slice(bytes));
        self.tls.early = early;
        if decrypted.is_err() {
            // Send the alert.
            let _ = self.tls.flush(&self.stream);
        }
        decrypted.map(drop)
    }

    /// Retries a write until the socket is writable.
    fn poll_when_writable<T>(
        &mut self,
        context: &mut Context<'_>,
        write: impl Fn(&mut Tls, &Stream) -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            match write(&mut self.tls, &self.stream) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(self.stream.poll_write_ready(context));
                }
                result => return Poll::Ready(result),
            }
        }
    }
}

/// The ClientHello, and all bytes read so far. [`ClientHello::read`] bounds them.
async fn read_hello(stream: &mut Stream) -> io::Result<(ClientHello, Vec<u8>)> {
    let mut raw = Vec::new();
    poll_fn(|context| {
        loop {
            let mut buffer = [0; READ_BYTES];
            let count = ready!(poll_read(stream, context, &mut buffer))?;
            raw.extend_from_slice(&buffer[..count]);
            if let Some(hello) = ClientHello::read(&raw) {
                return Poll::Ready(Ok((hello, std::mem::take(&mut raw))));
            }
        }
    })
    .await
}

/// Reads at least one byte.
fn poll_read(
    stream: &mut Stream,
    context: &mut Context<'_>,
    buffer: &mut [u8],
) -> Poll<io::Result<usize>> {
    let mut buffer = ReadBuf::new(buffer);
    ready!(Pin::new(stream).poll_read(context, &mut buffer))?;
    Poll::Ready(match buffer.filled().len() {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        count => Ok(count),
    })
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.tls.early.is_empty() && ready!(self.poll_receive(context))? == Side::Open {}
        let count = self.tls.early.len().min(buffer.remaining());
        buffer.put_slice(self.tls.early.drain(..count).as_slice());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_when_writable(context, |tls, stream| tls.write(stream, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_when_writable(context, Tls::flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, tls } = self.get_mut();
        tls.close(stream);
        Poll::Ready(stream.shut_down())
    }
}
