//! Adapts a WebSocket to a byte stream. Spec: MQTT 5.0 section 6.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use broker_remote::{Failure, Stream};
use futures::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::tungstenite::{Bytes, ClientRequestBuilder, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

/// Maximum outgoing frame size. AWS IoT Core accepts 128 KiB.
const FRAME_BYTES_MAX: usize = 64 << 10;

pub(super) struct WebSocket {
    socket: WebSocketStream<Box<dyn Stream>>,
    unread: Bytes,
}

impl WebSocket {
    pub(super) async fn open(
        stream: Box<dyn Stream>,
        host: &str,
        path: &str,
    ) -> Result<Self, Failure> {
        let request = ClientRequestBuilder::new(format!("ws://{host}{path}").parse()?);
        let (socket, _) = client_async(request.with_sub_protocol("mqtt"), stream).await?;
        Ok(Self { socket, unread: Bytes::new() })
    }
}

impl AsyncRead for WebSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.unread.is_empty() {
            match ready!(self.socket.poll_next_unpin(cx)).transpose().map_err(io::Error::other)? {
                Some(Message::Binary(bytes)) => self.unread = bytes,
                Some(Message::Ping(_) | Message::Pong(_)) => {}
                _ => return Poll::Ready(Ok(())),
            }
        }
        let count = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for WebSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.socket.poll_ready_unpin(cx)).map_err(io::Error::other)?;
        let count = bytes.len().min(FRAME_BYTES_MAX);
        let frame = Message::Binary(Bytes::copy_from_slice(&bytes[..count]));
        Poll::Ready(self.socket.start_send_unpin(frame).map(|()| count).map_err(io::Error::other))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_flush_unpin(cx).map_err(io::Error::other)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_close_unpin(cx).map_err(io::Error::other)
    }
}
