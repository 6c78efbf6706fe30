//! The content of a ticket: rustls's session state, and the client chains that it may contain. Pure.
//!
//! The session state is opaque. A certificate that it contains verbatim is stored as a range of it,
//! which keeps tickets small enough for embedded clients.
//!
//! Layout: `[session] ([certificate]*)*`, where a certificate is `[start][length][copy]`.

use rustls::pki_types::CertificateDer;

use crate::wire_reader::WireReader;

/// The size of each length and offset.
const NUMBER_BYTES: usize = 3;

/// A client's certificates, leaf first.
pub(super) type Chain = Vec<CertificateDer<'static>>;

pub(super) fn write(session: &[u8], chains: &[Chain], into: &mut Vec<u8>) {
    put_length_prefixed(session, into);
    for chain in chains {
        let mut list = Vec::new();
        for der in chain {
            let start = (0..session.len()).find(|start| session[*start..].starts_with(der));
            put_number(start.unwrap_or(0), &mut list);
            put_number(start.map_or(0, |_| der.len()), &mut list);
            put_length_prefixed(if start.is_some() { &[] } else { der }, &mut list);
        }
        put_length_prefixed(&list, into);
    }
}

pub(super) fn read(content: &[u8]) -> Option<(&[u8], Vec<Chain>)> {
    let mut rest = WireReader(content);
    let (session, mut chains) = (rest.prefixed(NUMBER_BYTES)?, Vec::new());
    while !rest.0.is_empty() {
        let (mut list, mut chain) = (WireReader(rest.prefixed(NUMBER_BYTES)?), Chain::new());
        while !list.0.is_empty() {
            let (start, length) = (list.number(NUMBER_BYTES)?, list.number(NUMBER_BYTES)?);
            let parts = [session.get(start..start + length)?, list.prefixed(NUMBER_BYTES)?];
            chain.push(parts.concat().into());
        }
        chains.push(chain);
    }
    Some((session, chains))
}

fn put_number(number: usize, into: &mut Vec<u8>) {
    into.extend(&number.to_be_bytes()[size_of::<usize>() - NUMBER_BYTES..]);
}

fn put_length_prefixed(bytes: &[u8], into: &mut Vec<u8>) {
    put_number(bytes.len(), into);
    into.extend(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chains_survive_any_session_encoding_and_are_not_stored_twice() {
        let (leaf, issuer) = (vec![1; 500], vec![2; 500]);
        let chains = [vec![leaf.clone().into(), issuer.clone().into()]];
        let verbatim = [&[7][..], &issuer, &[7], &leaf].concat();
        for (session, bytes_max) in [(verbatim, 1_030), (b"compressed".to_vec(), 1_040)] {
            let mut content = Vec::new();
            write(&session, &chains, &mut content);
            assert_eq!(read(&content), Some((&session[..], chains.to_vec())));
            assert!(content.len() <= bytes_max, "{}", content.len());
        }
    }
}
