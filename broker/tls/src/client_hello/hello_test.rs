//! ClientHello parsing tests.

use super::{ClientHello, HELLO_BYTES_MAX, WOLFSSL_ORDER};

/// A ClientHello in records of `size` bytes.
fn hello(session_id: &[u8], extensions: &[u8], size: usize) -> Vec<u8> {
    let lists = [0, 2, 0x13, 1, 1, 0, 0, extensions.len() as u8];
    let body = [&[3; 34][..], &[session_id.len() as u8], session_id, &lists, extensions].concat();
    let message = [&[1, 0, 0, body.len() as u8][..], &body].concat();
    message.chunks(size).flat_map(|it| [&[22, 3, 1, 0, it.len() as u8][..], it].concat()).collect()
}

#[test]
fn a_request_for_small_records_is_found_however_the_hello_is_split() {
    for (extension, limit) in [
        (&[0, 1, 0, 1, 2][..], Some(1024)),
        (&[0, 28, 0, 2, 2, 1], Some(512)),
        (&[0, 1, 0, 1, 200], None),
        (&[0, 28, 0, 2, 0, 0], None),
        (&[0, 28, 0, 9, 0], None),
    ] {
        for bytes in [1, 3, 200].map(|size| hello(&[], extension, size)) {
            assert!((0..bytes.len()).all(|end| ClientHello::read(&bytes[..end]).is_none()));
            assert_eq!(ClientHello::read(&bytes).unwrap().record_bytes_max, limit);
        }
    }
}

#[test]
fn input_that_is_not_a_client_hello_is_not_waited_for() {
    let endless = [22, 3, 1, 0, 0].repeat(HELLO_BYTES_MAX / 4);
    for bytes in [&b"GET"[..], &[22, 9], &[22, 3, 1, 0xFF], &[22, 3, 1, 0, 1, 2], &endless] {
        assert_eq!(ClientHello::read(bytes), Some(ClientHello::default()));
    }
}

#[test]
fn a_client_that_shuffles_its_extensions_is_not_taken_for_wolfssl() {
    let extensions = WOLFSSL_ORDER.map(|kind| [0, kind as u8, 0, 2, 1, 1]).concat();
    let is_wolfssl = |id| ClientHello::read(&hello(id, &extensions, 200)).unwrap().is_wolfssl;
    assert!(is_wolfssl(&[]) && !is_wolfssl(&[7; 32]));
}
