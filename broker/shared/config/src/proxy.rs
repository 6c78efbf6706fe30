//! Trusted proxies, and the client address that they report. Pure.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// Entries of a forwarded header that are examined, from the right.
const HOPS_MAX: usize = 32;

/// The networks of trusted proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
#[schemars(inline, with = "Vec<String>")]
pub struct TrustedProxies(Vec<IpNet>);

impl TryFrom<Vec<String>> for TrustedProxies {
    type Error = String;

    fn try_from(entries: Vec<String>) -> Result<Self, String> {
        let network = |text: &String| {
            let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
            network.map_err(|_| format!("{text:?} is not an address or a CIDR such as 10.0.0.0/8"))
        };
        entries.iter().map(network).collect::<Result<_, _>>().map(Self)
    }
}

impl From<TrustedProxies> for Vec<String> {
    fn from(proxies: TrustedProxies) -> Self {
        proxies.0.iter().map(IpNet::to_string).collect()
    }
}

impl TrustedProxies {
    /// Whether no network is listed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a network contains the address. An IPv4-mapped address counts as IPv4.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }
}

/// The HTTP header in which a proxy reports the client's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub enum ForwardedHeader {
    /// A list of addresses, to which each proxy appends.
    #[serde(rename = "X-Forwarded-For")]
    XForwardedFor,
    /// The `for` parameters of RFC 7239.
    Forwarded,
    /// One address, which the proxy overwrites.
    #[serde(rename = "X-Real-IP")]
    XRealIp,
}

impl ForwardedHeader {
    /// The header's name, in lower case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::XForwardedFor => "x-forwarded-for",
            Self::Forwarded => "forwarded",
            Self::XRealIp => "x-real-ip",
        }
    }

    /// The address in one entry, with port 0 if it has none.
    fn parse_address(self, entry: &[u8]) -> Option<SocketAddr> {
        let node = match self {
            Self::XForwardedFor | Self::XRealIp => entry,
            Self::Forwarded => rsplit_unquoted(entry, b';').find_map(|pair| {
                let (name, value) = pair.split_at_checked(4)?;
                name.eq_ignore_ascii_case(b"for=").then_some(value)
            })?,
        };
        let node = str::from_utf8(node).ok()?.trim_matches('"');
        let without_port = |host: &str| {
            let address = host.trim_matches(['[', ']']).split('%').next()?;
            Some(SocketAddr::new(address.parse().ok()?, 0))
        };
        // The port may be obfuscated, or follow an IPv6 address without brackets.
        let before_port = || without_port(node.rsplit_once(':')?.0);
        node.parse().ok().or_else(|| without_port(node)).or_else(before_port)
    }
}

/// Splits at separators outside quotes. It starts at the right, where the nearest proxy writes, so a
/// client's unbalanced quote has no effect on the entries that proxies append. Empty parts are skipped.
fn rsplit_unquoted(list: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let (mut is_quoted, mut at) = (false, list.len());
    let parts = list.rsplit(move |byte| {
        at -= 1;
        let backslashes = || list[..at].iter().rev().take_while(|it| **it == b'\\').count();
        is_quoted ^= *byte == b'"' && backslashes() % 2 == 0;
        *byte == separator && !is_quoted
    });
    parts.map(<[u8]>::trim_ascii).filter(|part| !part.is_empty())
}

/// The proxy settings of one port.
#[derive(Clone, Copy, Debug)]
pub struct Proxy<'a> {
    /// Whether proxies send a PROXY protocol header.
    pub protocol: bool,
    /// The header with the client's address.
    pub forwarded_header: Option<ForwardedHeader>,
    /// The peers that may report an address. If empty, every peer sends a PROXY protocol header.
    pub trusted: &'a TrustedProxies,
}

impl Proxy<'_> {
    /// Whether a connection from `peer` must start with a PROXY protocol header.
    #[must_use]
    pub fn expects_protocol(self, peer: IpAddr) -> bool {
        self.protocol && (self.trusted.is_empty() || self.trusted.contains(peer))
    }

    /// The header in which `peer` may report its clients' addresses.
    #[must_use]
    pub fn trusted_header(self, peer: IpAddr) -> Option<ForwardedHeader> {
        self.forwarded_header.filter(|_| self.trusted.contains(peer))
    }

    /// The client behind `peer`: the last address in the header that is not a trusted proxy.
    /// `lines` returns the values of a request header, in order.
    pub fn client_address<'h, L>(
        self,
        peer: SocketAddr,
        lines: impl FnOnce(&'static str) -> L,
    ) -> SocketAddr
    where
        L: DoubleEndedIterator<Item = &'h [u8]>,
    {
        let Some(header) = self.trusted_header(peer.ip()) else { return peer };
        let entries = lines(header.name()).rev().flat_map(|line| rsplit_unquoted(line, b','));
        let hops = if header == ForwardedHeader::XRealIp { 1 } else { HOPS_MAX };
        let mut client = peer;
        for address in entries.take(hops).map_while(|entry| header.parse_address(entry)) {
            client = SocketAddr::new(address.ip().to_canonical(), address.port());
            if !self.trusted.contains(client.ip()) {
                break;
            }
        }
        client
    }

    /// Validates the settings of a port that reads HTTP requests.
    pub(crate) fn validate(self, path: &'static str) -> Result<(), crate::ConfigError> {
        let Some(advice) = self.validation_error(true) else { return Ok(()) };
        crate::validate::check_format(
            false,
            path,
            &Vec::from(self.trusted.clone()).join(", "),
            advice,
        )
    }

    /// What to change, if the settings contradict each other. `is_http`: the port reads HTTP requests.
    pub(crate) fn validation_error(self, is_http: bool) -> Option<&'static str> {
        match (self.forwarded_header, self.trusted.is_empty()) {
            (Some(_), _) if !is_http => Some(
                "a forwarded header needs WebSocket or HTTP publishing: use the PROXY protocol",
            ),
            (Some(_), true) => Some("any client could set the header: list the trusted proxies"),
            (None, false) if !self.protocol => Some(
                "trusted proxies have no effect: enable the PROXY protocol or a forwarded header",
            ),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ForwardedHeader::{Forwarded, XForwardedFor, XRealIp};
    use super::*;

    fn client(header: ForwardedHeader, peer: &str, lines: &[&str]) -> String {
        let trusted = &TrustedProxies::try_from(vec!["10.0.0.0/8".to_owned()]).unwrap();
        let proxy = Proxy { protocol: false, forwarded_header: Some(header), trusted };
        proxy
            .client_address(peer.parse().unwrap(), |_| lines.iter().map(|it| it.as_bytes()))
            .to_string()
    }

    #[test]
    fn the_client_is_the_last_address_that_is_not_a_trusted_proxy() {
        for (header, lines, expected) in [
            (XForwardedFor, &["1.1.1.1, 192.0.2.7 , 10.0.0.2"][..], "192.0.2.7:0"),
            (XForwardedFor, &["1.1.1.1", "[2001:db8::1]:80", "10.0.0.2"], "[2001:db8::1]:80"),
            (XForwardedFor, &["::ffff:192.0.2.7"], "192.0.2.7:0"),
            (XForwardedFor, &["10.0.0.3, 10.0.0.2"], "10.0.0.3:0"),
            (XForwardedFor, &["1.1.1.1, unknown, 10.0.0.2"], "10.0.0.2:0"),
            (XForwardedFor, &[], "10.0.0.1:9"),
            (XRealIp, &["1.1.1.1", "10.0.0.2"], "10.0.0.2:0"),
            (Forwarded, &[r#"for=1.1.1.1, proto=https;For="[2001:db8::1]""#], "[2001:db8::1]:0"),
            (Forwarded, &[r#"for=192.0.2.7;host="a,for=1.1.1.1;for=1.1.1.1""#], "192.0.2.7:0"),
            (Forwarded, &[r#"for=192.0.2.7;host="\",for=1.1.1.1;a=\"""#], "192.0.2.7:0"),
            (Forwarded, &[r#"for="192.0.2.7:_hidden";host="a\\""#], "192.0.2.7:0"),
            (XForwardedFor, &["192.0.2.7, , 10.0.0.2,", ""], "192.0.2.7:0"),
            (XForwardedFor, &["fe80::1%eth0"], "[fe80::1]:0"),
            (XForwardedFor, &["2001:db8::1:51234"], "[2001:db8::1]:0"),
        ] {
            assert_eq!(client(header, "10.0.0.1:9", lines), expected, "{lines:?}");
            assert_eq!(client(header, "192.0.2.9:9", lines), "192.0.2.9:9", "{lines:?}");
        }
    }

    #[test]
    fn nothing_that_a_client_sends_changes_the_address_that_a_proxy_appends() {
        let parts = ["", "\"", ",", ";", "\\", "for=", "1.1.1.1", "10.0.0.5", "é"];
        let pairs = parts.iter().flat_map(|one| parts.map(|other| format!("{one}{other}")));
        for sent in pairs.flat_map(|pair| parts.map(|last| format!("{pair}{last}"))) {
            for (header, entry) in [(XForwardedFor, "192.0.2.7"), (Forwarded, "for=192.0.2.7")] {
                let peer = "[::ffff:10.0.0.1]:9";
                assert_eq!(client(header, peer, &[&format!("{sent}, {entry}")]), "192.0.2.7:0");
                assert_eq!(client(header, peer, &[&sent, entry]), "192.0.2.7:0");
            }
        }
    }
}
