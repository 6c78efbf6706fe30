//! A mock HTTP server with test-defined responses.

use std::collections::BTreeMap;
use std::io::{BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;

use test_kit::http::HttpMessage;

type Handler = dyn Fn(&Request) -> (u16, String) + Send + Sync;

/// A request to a [`Web`].
#[derive(Debug, Clone)]
pub struct Request {
    /// The method, such as `POST`.
    pub method: String,
    /// The path with its query.
    pub path: String,
    /// The headers, with names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: String,
}

/// A plain HTTP server with a thread for each connection. It answers until it is dropped.
pub struct Web {
    address: SocketAddr,
    handler: Option<Arc<Handler>>,
}

impl Web {
    /// Starts a server. `handler` returns the status and the body of each response.
    pub fn start(handler: impl Fn(&Request) -> (u16, String) + Send + Sync + 'static) -> Self {
        Self::start_on(Ipv4Addr::LOCALHOST, handler)
    }

    /// Like [`Self::start`], on another address of this machine.
    pub fn start_on(
        host: Ipv4Addr,
        handler: impl Fn(&Request) -> (u16, String) + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind((host, 0)).expect("a free port");
        let address = listener.local_addr().expect("a bound socket");
        let handler: Arc<Handler> = Arc::new(handler);
        let weak = Arc::downgrade(&handler);
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| weak.strong_count() > 0) {
                let (mut stream, weak) = (BufReader::new(stream), weak.clone());
                thread::spawn(move || while respond(&mut stream, &weak).is_some() {});
            }
        });
        Self { address, handler: Some(handler) }
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// The URL of `path`, which starts with a slash.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }
}

impl Drop for Web {
    fn drop(&mut self) {
        drop(self.handler.take());
        // The connection wakes the listening thread, which then ends.
        let _ = TcpStream::connect(self.address);
    }
}

fn respond(stream: &mut BufReader<TcpStream>, handler: &Weak<Handler>) -> Option<()> {
    let request = HttpMessage::read(stream).ok()?;
    let mut words = request.head.split(' ').map(str::to_owned);
    let (method, path, body) = (words.next()?, words.next()?, request.text());
    let headers =
        request.headers().map(|(name, value)| (name.to_lowercase(), value.into())).collect();
    let (status, body) = handler.upgrade()?(&Request { method, path, headers, body });
    let response =
        format!("HTTP/1.1 {status} Test\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.get_mut().write_all(response.as_bytes()).ok()
}
