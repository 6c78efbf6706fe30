//! A TLS connection until the worker's reader takes it over: its handshake, and WebSocket's within it. IO.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Side, Stream, Tls};

/// Bytes read at a time. They also bound the plaintext that waits behind a handshake.
const READ_BYTES: usize = 4_096;

/// A stream with TLS.
pub(in crate::worker) struct TlsStream {
    pub(in crate::worker) stream: Stream,
    pub(in crate::worker) tls: Box<Tls>,
}

impl TlsStream {
    /// Shakes hands.
    ///
    /// # Errors
    /// `InvalidData` holds rustls's error. `UnexpectedEof` means that the client has left.
    pub(in crate::worker) async fn accept(
        stream: Stream,
        config: Arc<ServerConfig>,
    ) -> io::Result<Self> {
        let mut this = Self { stream, tls: Tls::new(config)? };
        while this.tls.state().is_handshaking() {
            if poll_fn(|context| this.poll_receive(context)).await? == Side::Closed {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            poll_fn(|context| Pin::new(&mut this).poll_flush(context)).await?;
        }
        Ok(this)
    }

    /// Reads the socket once, unless the client has closed its side.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Side>> {
        if self.tls.client() == Side::Closed {
            return Poll::Ready(Ok(Side::Closed));
        }
        let mut raw = [0; READ_BYTES];
        let mut raw = ReadBuf::new(&mut raw);
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut raw))?;
        if raw.filled().is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        let mut early = std::mem::take(&mut self.tls.early);
        let decrypted = self.tls.decrypt(raw.filled_mut(), |bytes| early.extend_from_slice(bytes));
        self.tls.early = early;
        if decrypted.is_err() {
            // The alert that says why.
            let _ = self.tls.flush(&self.stream);
        }
        Poll::Ready(decrypted.map(|_| Side::Open))
    }

    /// Repeats a write until the socket has room for it.
    fn poll_with_room<T>(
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
        self.poll_with_room(context, |tls, stream| tls.write(stream, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_with_room(context, Tls::flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, tls } = self.get_mut();
        tls.close(stream);
        Poll::Ready(stream.shut_down())
    }
}
