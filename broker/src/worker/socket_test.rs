//! Tests that a socket retains EOF, which the poller reports only once.

use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use broker_cluster::inter_thread::{Admission, AdmissionLimits, ClientSocket};

use super::*;

/// A socket, and its client that has sent these bytes.
fn after(bytes: &[u8], is_websocket: bool) -> (Socket, UnixStream) {
    let (own, mut client) = UnixStream::pair().unwrap();
    own.set_nonblocking(true).unwrap();
    client.write_all(bytes).unwrap();
    let websocket = is_websocket.then(Box::default);
    let transport = Transport::new(ClientSocket::Unix(own).into(), None, websocket);
    let slot = ConnectionSlot::acquire(&Arc::default(), &Arc::default(), true);
    let place = Admission::new(AdmissionLimits::NONE).admit(None, false).unwrap();
    (Socket::new(ConnectionId(0), ListenerId(0), transport, Some(slot), place), client)
}

fn read(socket: &Socket) -> Option<ReadProgress> {
    socket.read(&mut Scratch::new(), || Waker::noop().clone(), |_| {})
}

#[test]
fn a_close_behind_the_last_bytes_needs_no_further_event() {
    let (socket, client) = after(b"last", false);
    client.shutdown(std::net::Shutdown::Write).unwrap();
    assert!(socket.record_input(Input::Closed) && !socket.record_input(Input::Bytes));
    assert!(matches!(read(&socket), Some(ReadProgress::Drained)));
    assert!(matches!(read(&socket), Some(ReadProgress::Ended)));
}

#[test]
fn a_websocket_close_is_reported_on_every_read_although_the_socket_stays_open() {
    let masked_close = [0x88, 0x80, 0, 0, 0, 0];
    let (socket, _client) = after(&masked_close, true);
    socket.record_input(Input::Bytes);
    for _ in 0..2 {
        assert!(matches!(read(&socket), Some(ReadProgress::Ended)));
    }
}
