//! Tests for blocking and asynchronous connections against a scripted broker.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::task::{Context, Waker};

use mqtt_client::ProtocolVersion::V311;
use mqtt_client::{BlockingConnection, Connection, Error, Frame, Options};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

/// CONNACK, a PUBREL, and the first half of another PUBREL.
const GREETING: [u8; 10] = [0x20, 2, 1, 0, 0x62, 2, 0, 1, 0x62, 2];

fn reply(frame: Frame<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    frame.ack()?.reply().unwrap().encode(out);
    Ok(())
}

#[tokio::test]
async fn packets_behind_connack_are_kept_across_reads() {
    let (stream, mut broker) = duplex(64);
    let mut connection = Connection::new(stream, V311);
    broker.write_all(&GREETING).await.unwrap();
    assert!(connection.connect(&Options::new("c")).await.unwrap().session_present);
    let cx = &mut Context::from_waker(Waker::noop());
    assert!(connection.poll_frames(cx, reply).is_ready());
    assert!(connection.poll_frames(cx, reply).is_pending());
    broker.write_all(&[0, 2]).await.unwrap();
    assert!(connection.poll_frames(cx, reply).is_ready());
    assert_eq!(*connection.output(), [0x70, 2, 0, 1, 0x70, 2, 0, 2]);
    broker.shutdown().await.unwrap();
    assert!(matches!(connection.receive().await, Err(Error::Closed)));
}

#[tokio::test]
async fn a_cancelled_receive_loses_and_repeats_no_byte() {
    let (stream, mut broker) = duplex(2);
    let mut connection = Connection::new(stream, V311);
    let cx = &mut Context::from_waker(Waker::noop());
    connection.output().extend([0x62, 2, 0, 1]);
    broker.write_all(&[0x70, 2]).await.unwrap();
    for half in [0x6202, 0x0001] {
        assert!(pin!(connection.receive()).poll(cx).is_pending());
        assert_eq!(broker.read_u16().await.unwrap(), half);
    }
    broker.write_all(&[0, 1]).await.unwrap();
    assert_eq!(connection.receive().await.unwrap().bytes(), [0x70, 2, 0, 1]);
}

#[test]
fn a_blocking_connection_survives_a_timeout_inside_a_packet() {
    let (stream, mut broker) = UnixStream::pair().unwrap();
    stream.set_nonblocking(true).unwrap();
    let mut connection = BlockingConnection::new(stream, V311);
    broker.write_all(&GREETING).unwrap();
    connection.connect(&Options::new("c")).unwrap();
    assert!(connection.handle_frames(reply).unwrap());
    assert!(!connection.handle_frames(reply).unwrap());
    assert!(matches!(connection.receive(), Err(Error::Io(_))));
    broker.write_all(&[0, 2]).unwrap();
    assert!(connection.handle_frames(reply).unwrap());
    drop(connection);
    let mut written = Vec::new();
    broker.read_to_end(&mut written).unwrap();
    assert_eq!(written[15..], [0x70, 2, 0, 1, 0x70, 2, 0, 2]);
}
