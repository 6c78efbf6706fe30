//! A blocking HTTP/1.1 client. Tests supply the connection and get the unmodified response.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// Connects. This step, each read and each write take at most `limit`.
pub fn connect_tcp(address: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let tcp = TcpStream::connect_timeout(&address, limit)?;
    tcp.set_read_timeout(Some(limit))?;
    tcp.set_write_timeout(Some(limit))?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

/// A request or a response.
#[derive(Debug)]
pub struct HttpMessage {
    /// The first line and the headers.
    pub head: String,
    /// The body, with its chunks joined.
    pub body: Vec<u8>,
}

impl HttpMessage {
    /// Reads one message. One that is cut short is an error.
    pub fn read(from: &mut impl BufRead) -> io::Result<Self> {
        let mut this = Self { head: String::new(), body: Vec::new() };
        while !this.head.ends_with("\r\n\r\n") {
            this.head += &line(from)?;
        }
        if this.header("transfer-encoding") == Some("chunked") {
            let mut is_last = false;
            while !is_last {
                let length = line(from)?;
                is_last = this.read_body(from, &length, 16)? == 0;
                line(from)?;
            }
        } else if let Some(length) = this.header("content-length").map(str::to_owned) {
            this.read_body(from, &length, 10)?;
        }
        Ok(this)
    }

    fn read_body(&mut self, from: &mut impl Read, length: &str, radix: u32) -> io::Result<usize> {
        let length = usize::from_str_radix(length.trim(), radix).map_err(io::Error::other)?;
        let before = self.body.len();
        self.body.resize(before + length, 0);
        from.read_exact(&mut self.body[before..]).map(|()| length)
    }

    /// The names and values of the headers.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.head.lines().skip(1).filter_map(|line| line.split_once(':'));
        pairs.map(|(name, value)| (name, value.trim()))
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers().find(|header| header.0.eq_ignore_ascii_case(name)).map(|header| header.1)
    }

    /// The status of a response.
    pub fn status(&self) -> u16 {
        self.head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0)
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

fn line(from: &mut impl BufRead) -> io::Result<String> {
    let mut line = String::new();
    from.read_line(&mut line)?;
    if line.ends_with('\n') { Ok(line) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// A connection to a server.
pub struct Http<S = StreamOwned<ClientConnection, TcpStream>> {
    stream: BufReader<S>,
    headers: String,
}

impl Http {
    /// Uses TLS, and verifies the server's certificate against `name`.
    pub fn secure(tcp: TcpStream, name: &str, config: &Arc<ClientConfig>) -> io::Result<Self> {
        let name = name.to_owned().try_into().map_err(io::Error::other)?;
        let tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        Ok(Self::over(StreamOwned::new(tls, tcp)))
    }
}

impl<S: Read + Write> Http<S> {
    /// Uses an existing stream.
    pub fn over(stream: S) -> Self {
        Self { stream: BufReader::new(stream), headers: String::new() }
    }

    /// Sends this header with every request.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: &str) -> Self {
        self.headers += &format!("{name}: {value}\r\n");
        self
    }

    /// Sends a request with a body of JSON, and keeps the connection.
    pub fn ask(&mut self, method: &str, path: &str, body: &[u8]) -> io::Result<HttpMessage> {
        let (headers, length) = (&self.headers, body.len());
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
             content-length: {length}\r\n{headers}\r\n"
        );
        self.stream.get_mut().write_all(head.as_bytes())?;
        // A server that refuses a long body need not read all of it.
        let _ = self.stream.get_mut().write_all(body);
        HttpMessage::read(&mut self.stream)
    }

    /// Sends the only request, and lets the server close the connection.
    pub fn once(self, method: &str, path: &str, body: &[u8]) -> io::Result<HttpMessage> {
        let mut this = self.with_header("connection", "close");
        let mut answer = this.ask(method, path, body)?;
        // A body without a length ends at EOF. Some servers close without close_notify.
        let _ = this.stream.read_to_end(&mut answer.body);
        Ok(answer)
    }

    /// As [`Self::once`], for text. Returns status and body.
    pub fn call(self, method: &str, path: &str, body: &str) -> io::Result<(u16, String)> {
        self.once(method, path, body.as_bytes()).map(|answer| (answer.status(), answer.text()))
    }
}

/// Status and body of a GET without TLS.
pub fn get(address: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    Http::over(connect_tcp(address, crate::DEADLINE)?).call("GET", path, "")
}
