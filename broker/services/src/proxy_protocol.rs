//! Reads a client's address from a PROXY protocol header or a forwarded header. IO.
//!
//! Source: HAProxy's PROXY protocol, versions 1 and 2. The header precedes all other data,
//! including TLS; later bytes are left in the socket.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue};
use broker_config::{ClientCertificates, Proxy};
use ppp::{v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Maximum version 1 line length, including CRLF.
const LINE_BYTES_MAX: usize = 107;
/// The fixed part of version 2.
const FIXED_BYTES: usize = 16;
/// The version and command of a proxy's own connection.
const VERSION_2_LOCAL: u8 = 0x20;
/// Maximum variable part of version 2: typically addresses and a few hundred bytes of TLVs.
const VARIABLE_BYTES_MAX: usize = 4096;
/// Both versions are longer, and their first bytes tell them apart.
const FIRST_BYTES: usize = 12;

/// TLS TLV flags: the client used TLS; it presented a certificate in this session.
const CLIENT_TLS: u8 = 0x01;
const CLIENT_CERTIFICATE: u8 = 0x04;

/// Client details reported by the proxy.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Proxied {
    /// `None` for the proxy's own connections (health checks) or an unknown address.
    pub address: Option<SocketAddr>,
    tls: ProxiedTls,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum ProxiedTls {
    #[default]
    None,
    /// Without a certificate that the proxy has verified.
    Anonymous,
    /// With a verified certificate, and its common name if that is a valid username.
    Verified(Option<Arc<str>>),
}

impl Proxied {
    /// The name in the client's verified certificate, when the proxy terminates TLS.
    ///
    /// # Errors
    /// The client used no TLS, or lacks a required certificate. The words are Mosquitto's.
    pub fn certificate_name(self, asked: ClientCertificates) -> io::Result<Option<Arc<str>>> {
        let rejected = |why| Err(io::Error::other(format!("Connection rejected, client {why}.")));
        match (self.tls, asked) {
            (ProxiedTls::None, _) => rejected("did not connect using TLS"),
            (ProxiedTls::Anonymous, ClientCertificates::Required) => {
                rejected("did not provide a certificate")
            }
            (ProxiedTls::Anonymous, _) | (_, ClientCertificates::None) => Ok(None),
            (ProxiedTls::Verified(name), _) => Ok(name),
        }
    }
}

/// The client address of an HTTP connection from `peer`. Reads the header if `proxy` expects one.
///
/// # Errors
/// As [`read_header`].
pub async fn client_address(
    stream: &mut (impl AsyncRead + Unpin),
    peer: IpAddr,
    proxy: Proxy<'_>,
) -> io::Result<IpAddr> {
    if !proxy.expects_protocol(peer) {
        return Ok(peer);
    }
    Ok(read_header(stream, false).await?.address.map_or(peer, |it| it.ip().to_canonical()))
}

/// The client that sent a request through `peer`, which is `peer` itself unless it is trusted.
pub fn forwarded_client(proxy: Proxy<'_>, peer: SocketAddr, headers: &HeaderMap) -> SocketAddr {
    proxy.client_address(peer, |name| headers.get_all(name).iter().map(HeaderValue::as_bytes))
}

/// Reads the header.
///
/// `needs_client`: as in Mosquitto, a version 2 header for a client must include its address.
///
/// # Errors
/// The connection failed or does not start with a valid header.
pub async fn read_header(
    stream: &mut (impl AsyncRead + Unpin),
    needs_client: bool,
) -> io::Result<Proxied> {
    let mut header = vec![0; FIRST_BYTES];
    stream.read_exact(&mut header).await?;
    if header == *v2::PROTOCOL_PREFIX {
        read_version_2(stream, header, needs_client).await
    } else if header.starts_with(v1::PROTOCOL_PREFIX.as_bytes()) {
        let address = read_version_1(stream, header).await?;
        Ok(Proxied { address, ..Proxied::default() })
    } else {
        Err(io::Error::other(
            "no PROXY protocol header: the listener expects one from the proxy in front of it",
        ))
    }
}

async fn read_version_1(
    stream: &mut (impl AsyncRead + Unpin),
    mut line: Vec<u8>,
) -> io::Result<Option<SocketAddr>> {
    // A byte at a time: what follows belongs to the client.
    while !line.ends_with(b"\r\n") {
        if line.len() == LINE_BYTES_MAX {
            return Err(corrupt_header("the PROXY protocol line is unterminated"));
        }
        line.push(stream.read_u8().await?);
    }
    let header = v1::Header::try_from(line.as_slice()).map_err(corrupt_header)?;
    let (client, port): (SocketAddr, _) = match header.addresses {
        v1::Addresses::Tcp4(ip) => {
            ((ip.source_address, ip.source_port).into(), ip.destination_port)
        }
        v1::Addresses::Tcp6(ip) => {
            ((ip.source_address, ip.source_port).into(), ip.destination_port)
        }
        v1::Addresses::Unknown => return Ok(None),
    };
    if client.port() == 0 || port == 0 {
        return Err(corrupt_header("port 0 is invalid"));
    }
    Ok(Some(client))
}

/// Uses Mosquitto's wording, for log monitoring tools.
fn corrupt_header(problem: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("Connection rejected, corrupt PROXY header. {problem}"))
}

async fn read_version_2(
    stream: &mut (impl AsyncRead + Unpin),
    mut header: Vec<u8>,
    needs_client: bool,
) -> io::Result<Proxied> {
    header.resize(FIXED_BYTES, 0);
    stream.read_exact(&mut header[FIRST_BYTES..]).await?;
    let length = usize::from(u16::from_be_bytes([header[14], header[15]]));
    if length > VARIABLE_BYTES_MAX {
        let text = format!(
            "the PROXY protocol header has {length} bytes; the limit is {VARIABLE_BYTES_MAX}"
        );
        return Err(io::Error::other(text));
    }
    header.resize(FIXED_BYTES + length, 0);
    stream.read_exact(&mut header[FIXED_BYTES..]).await?;
    // The receiver must ignore the rest of a LOCAL header, which the library would validate.
    if header.strip_prefix(v2::PROTOCOL_PREFIX).is_some_and(|rest| rest[0] == VERSION_2_LOCAL) {
        return Ok(Proxied::default());
    }
    let header = v2::Header::try_from(header.as_slice()).map_err(invalid_v2_header)?;
    if let Some(Err(error)) = header.tlvs().find(Result::is_err) {
        return Err(invalid_v2_header(error));
    }
    let address = match header.addresses {
        v2::Addresses::IPv4(ip) => Some((ip.source_address, ip.source_port).into()),
        v2::Addresses::IPv6(ip) => Some((ip.source_address, ip.source_port).into()),
        v2::Addresses::Unspecified if needs_client => return Err(invalid_v2_header("no address")),
        v2::Addresses::Unix(_) | v2::Addresses::Unspecified => None,
    };
    let about_tls = header.tlvs().flatten().find(|tlv| tlv.kind == u8::from(v2::Type::SSL));
    let tls = about_tls.and_then(|tlv| parse_tls_tlv(&tlv.value)).unwrap_or_default();
    Ok(Proxied { address, tls })
}

/// Parses the TLS TLV: flags, verification result and nested TLVs. A corrupt TLV is not trusted.
/// Source: the PROXY protocol, section 2.2.6.
fn parse_tls_tlv(addition: &[u8]) -> Option<ProxiedTls> {
    let ([flags, verdict @ ..], details) = addition.split_first_chunk::<5>()?;
    if flags & CLIENT_TLS == 0 {
        return None;
    }
    if flags & CLIENT_CERTIFICATE == 0 || *verdict != [0; 4] {
        return Some(ProxiedTls::Anonymous);
    }
    let details: Vec<_> = v2::TypeLengthValues::from(details).collect::<Result<_, _>>().ok()?;
    let name = details.iter().find(|tlv| tlv.kind == u8::from(v2::Type::SSLCommonName));
    let name = name.and_then(|tlv| std::str::from_utf8(&tlv.value).ok());
    let name = name.filter(|name| !name.is_empty() && !name.contains(char::is_control));
    Some(ProxiedTls::Verified(name.map(Arc::from)))
}

/// As [`corrupt_header`], for version 2.
fn invalid_v2_header(problem: impl std::fmt::Debug) -> io::Error {
    let words = "Bad socket read/write on client <unknown>: Invalid input.";
    io::Error::other(format!("{words} The PROXY header is corrupt: {problem:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parsed header and the remaining bytes.
    fn read(bytes: &[u8]) -> (io::Result<Option<SocketAddr>>, Vec<u8>) {
        read_as(bytes, false)
    }

    fn read_as(bytes: &[u8], needs_client: bool) -> (io::Result<Option<SocketAddr>>, Vec<u8>) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let mut rest = bytes;
            let found = read_header(&mut rest, needs_client).await;
            (found.map(|proxied| proxied.address), rest.to_vec())
        })
    }

    fn version_2(command: u8, family: u8, variable: &[u8]) -> Vec<u8> {
        let mut header = v2::PROTOCOL_PREFIX.to_vec();
        header.extend([0x20 | command, family]);
        header.extend(u16::try_from(variable.len()).unwrap().to_be_bytes());
        header.extend_from_slice(variable);
        header
    }

    #[test]
    fn v1_and_v2_headers_give_the_client_address_and_consume_no_client_bytes() {
        let (found, rest) = read(b"PROXY TCP4 192.0.2.7 198.51.100.1 4711 8883\r\n\x10\x00");
        assert_eq!(found.unwrap(), Some("192.0.2.7:4711".parse().unwrap()));
        assert_eq!(rest, [0x10, 0x00]);
        let (found, rest) = read(b"PROXY UNKNOWN\r\n\x10");
        assert_eq!((found.unwrap(), rest), (None, vec![0x10]));
        let mut bytes =
            version_2(1, 0x11, &[192, 0, 2, 7, 198, 51, 100, 1, 0x12, 0x67, 0x22, 0xB3]);
        bytes.push(0x10);
        let (found, rest) = read(&bytes);
        assert_eq!(found.unwrap(), Some("192.0.2.7:4711".parse().unwrap()));
        assert_eq!(rest, [0x10]);
    }

    #[test]
    fn a_proxys_own_connection_has_no_client_address() {
        for (family, rest) in [(0x00, &[][..]), (0x11, &[]), (0x21, &[1, 2, 3]), (0xFF, &[])] {
            let (found, unread) = read_as(&version_2(0, family, rest), true);
            assert_eq!((found.unwrap(), unread), (None, vec![]), "{family:#x}");
        }
        // The proxy does not know the client's address.
        assert_eq!(read(&version_2(1, 0x00, &[])).0.unwrap(), None);
        assert!(read_as(&version_2(1, 0x00, &[]), true).0.is_err());
    }

    #[test]
    fn an_invalid_header_is_an_error_and_reads_are_bounded() {
        let message = |bytes: &[u8]| read(bytes).0.unwrap_err().to_string();
        assert!(message(b"\x10\x10\x00\x04MQTT\x05\x02\x00\x00\x00\x00").contains("no PROXY"));
        let endless = [b"PROXY ".as_slice(), &[b'x'; 200]].concat();
        assert!(message(&endless).contains("unterminated"));
        let corrupt = "Connection rejected, corrupt PROXY header.";
        assert!(message(b"PROXY TCP4 nonsense\r\n").contains(corrupt));
        assert!(message(b"PROXY TCP4 192.0.2.7 198.51.100.1 4711 0\r\n").contains(corrupt));
        let cut_addition =
            [&[192, 0, 2, 7, 198, 51, 100, 1, 0x12, 0x67, 0x22, 0xB3][..], &[0x20, 0, 9, 1]];
        assert!(message(&version_2(1, 0x11, &cut_addition.concat())).contains("Invalid input"));
        let long = version_2(1, 0x11, &vec![0; VARIABLE_BYTES_MAX + 1]);
        assert!(message(&long).contains("the limit is"));
        assert!(read(b"PROXY TCP4").0.is_err(), "cut short");
    }
}
