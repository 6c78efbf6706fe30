//! Selects an HTTP proxy from the environment, and opens a tunnel through it. IO.

use std::io;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The variables that list the servers to reach directly.
pub const NO_PROXY: [&str; 2] = ["NO_PROXY", "no_proxy"];
const RESPONSE_BYTES_MAX: usize = 16 << 10;

/// An environment variable, unless it is empty.
pub fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The proxy for an HTTPS server; `None` if it is to be reached directly, as Kubernetes Services
/// always are. Plain HTTP is never proxied: a proxy resolves names itself, so TLS must verify the server.
///
/// # Errors
/// `HTTPS_PROXY` is invalid. The message never contains its password.
pub fn https_proxy(server: &Uri) -> io::Result<Option<Uri>> {
    https_proxy_with(server, env_var)
}

fn https_proxy_with(
    server: &Uri,
    variable: impl Fn(&str) -> Option<String>,
) -> io::Result<Option<Uri>> {
    let host = server.host().unwrap_or_default();
    let is_service = !host.contains(['.', '[']) || host.split('.').nth(2) == Some("svc");
    if is_service || server.scheme_str() != Some("https") {
        return Ok(None);
    }
    match proxy_for(server, variable)? {
        Some(proxy) if proxy.scheme_str() != Some("http") => {
            Err(io::Error::other("HTTPS_PROXY must start with http://"))
        }
        proxy => Ok(proxy),
    }
}

/// Opens a tunnel to an HTTPS server; `None` if it has no [proxy](https_proxy). The caller sets the
/// timeout.
///
/// # Errors
/// The proxy is unreachable or refuses. The message never contains its password.
pub async fn tunnel(host: &str, port: u16) -> io::Result<Option<TcpStream>> {
    let server =
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let url = format!("https://{server}").parse().map_err(io::Error::other)?;
    let Some(proxy) = https_proxy(&url)? else { return Ok(None) };
    let name = proxy.host().unwrap_or_default();
    let failed = |error: io::Error| io::Error::new(error.kind(), format!("proxy {name}: {error}"));
    connect(&proxy, &server).await.map(Some).map_err(failed)
}

async fn connect(proxy: &Uri, server: &str) -> io::Result<TcpStream> {
    let mut request = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n");
    if let Some((login, _)) = proxy.authority().and_then(|it| it.as_str().rsplit_once('@')) {
        let login = STANDARD.encode(Vec::from_iter(percent_decode_str(login)));
        request += &format!("Proxy-Authorization: Basic {login}\r\n");
    }
    let host = proxy.host().unwrap_or_default().trim_matches(['[', ']']);
    let mut stream = TcpStream::connect((host, proxy.port_u16().unwrap_or(80))).await?;
    stream.set_nodelay(true)?;
    stream.write_all((request + "\r\n").as_bytes()).await?;
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        if response.len() == RESPONSE_BYTES_MAX {
            return Err(io::Error::other("the response is not HTTP"));
        }
        response.push(stream.read_u8().await?);
    }
    let status =
        String::from_utf8_lossy(&response).split_whitespace().nth(1).map(str::parse::<u16>);
    match status {
        Some(Ok(200..300)) => Ok(stream),
        Some(Ok(status)) => Err(io::Error::other(format!("status {status} for CONNECT {server}"))),
        _ => Err(io::Error::other("the response is not HTTP")),
    }
}

/// An address or a CIDR.
pub fn parse_network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// The proxy for a server, by the rules of Go's `http.ProxyFromEnvironment`.
///
/// # Errors
/// The variable is not a URL.
pub fn proxy_for(
    server: &Uri,
    variable: impl Fn(&str) -> Option<String>,
) -> io::Result<Option<Uri>> {
    let is_plain = server.scheme_str() == Some("http");
    let names =
        if is_plain { ["HTTP_PROXY", "http_proxy"] } else { ["HTTPS_PROXY", "https_proxy"] };
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let port = server.port_u16().unwrap_or(if is_plain { 80 } else { 443 });
    let list = NO_PROXY.into_iter().find_map(&variable).unwrap_or_default().to_ascii_lowercase();
    let is_direct = host == "localhost"
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        || list.split(',').any(|entry| matches_no_proxy(entry.trim(), &host, port));
    let Some(proxy) = names.into_iter().find_map(&variable).filter(|_| !is_direct) else {
        return Ok(None);
    };
    let url = if proxy.contains("://") { proxy } else { format!("http://{proxy}") };
    // The value may contain a password.
    url.parse().map(Some).map_err(|_| io::Error::other(format!("{} is not a URL", names[0])))
}

/// Whether one entry of `NO_PROXY` matches a server.
fn matches_no_proxy(entry: &str, host: &str, port: u16) -> bool {
    let (name, wanted) = match entry.rsplit_once(':').filter(|_| parse_network(entry).is_none()) {
        Some((name, wanted)) => (name.trim_matches(['[', ']']), Some(wanted)),
        None => (entry, None),
    };
    let is_host = match (parse_network(name), host.parse::<IpAddr>()) {
        _ if name == "*" => true,
        (Some(network), Ok(address)) => network.contains(&address),
        (None, Err(_)) if !name.is_empty() => match name.trim_start_matches('*') {
            domain if domain.starts_with('.') => host.ends_with(domain),
            _ => host == name || host.ends_with(&format!(".{name}")),
        },
        _ => false,
    };
    is_host && wanted.is_none_or(|wanted| wanted.parse() == Ok(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_compared_with_the_server() {
        for (server, list, is_direct) in [
            ("api.corp.example", "", false),
            ("api.corp.example", "proxy.example", false),
            ("api.corp.example", "*", true),
            ("api.corp.example", ", CORP.example ,", true),
            ("corp.example", ".corp.example", false),
            ("api.corp.example", "*.corp.example", true),
            ("api.notcorp.example", "corp.example", false),
            ("api.corp.example:6443", "corp.example:443", false),
            ("api.corp.example", "corp.example:443", true),
            ("10.1.2.3:6443", "10.0.0.0/8", true),
            ("10.1.2.3:6443", "2.3,10.1.2.3:443", false),
            ("[fd00::1]:6443", "fd00::/8", true),
            ("[fd00::1]:6443", "[fd00::1]:6443", true),
            ("localhost:6443", "", true),
            ("127.0.0.1:6443", "", true),
        ] {
            let variable = |name: &str| match name {
                "https_proxy" => Some("proxy.example:3128".to_owned()),
                "NO_PROXY" => Some(list.to_owned()),
                _ => None,
            };
            let proxy = proxy_for(&format!("https://{server}").parse().unwrap(), variable).unwrap();
            let expected = (!is_direct).then(|| Uri::from_static("http://proxy.example:3128"));
            assert_eq!(proxy, expected, "{server} with {list:?}");
        }
    }

    #[test]
    fn only_https_to_a_server_outside_kubernetes_is_proxied() {
        let select = |server: &str, proxy: &str| {
            let variable = |name: &str| name.starts_with("HTTP").then(|| proxy.to_owned());
            https_proxy_with(&server.parse().unwrap(), variable).map_err(|error| error.to_string())
        };
        assert!(select("https://a.example", "proxy.example").unwrap().is_some());
        for direct in ["http://a.example", "https://minio:9000", "https://minio.iot.svc"] {
            assert_eq!(select(direct, "proxy.example"), Ok(None), "{direct}");
        }
        let error = select("https://a.example", "socks5://ann:secret@proxy.example").unwrap_err();
        assert_eq!(error, "HTTPS_PROXY must start with http://");
    }

    #[tokio::test]
    async fn a_tunnel_logs_in_and_keeps_the_servers_first_bytes() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy =
            format!("http://ann:p%40ss@{}", listener.local_addr().unwrap()).parse().unwrap();
        for (status, expected) in
            [(200, Ok(b'!')), (407, Err("status 407 for CONNECT a.example:443".into()))]
        {
            let serve = async {
                let (mut client, mut request) = (listener.accept().await.unwrap().0, Vec::new());
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(client.read_u8().await.unwrap());
                }
                client.write_all(format!("HTTP/1.1 {status} x\r\n\r\n!").as_bytes()).await.unwrap();
                String::from_utf8(request).unwrap()
            };
            let read = async { connect(&proxy, "a.example:443").await?.read_u8().await };
            let (request, first) = tokio::join!(serve, read);
            assert!(request.contains("Proxy-Authorization: Basic YW5uOnBAc3M=\r\n"), "{request}");
            assert_eq!(first.map_err(|error| error.to_string()), expected);
        }
    }
}
