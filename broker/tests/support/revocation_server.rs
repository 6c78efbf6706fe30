//! A loopback web server for CRLs and OCSP responses.

use std::io::{BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use test_kit::Openssl;
use test_kit::http::HttpMessage;

/// How the server handles a request.
#[derive(Clone)]
pub(crate) enum Serves {
    /// Answers with this status and body.
    Page(u16, Vec<u8>),
    /// Answers as `openssl ocsp` does, with this signer.
    Ocsp(Arc<Openssl>, &'static str),
    /// Closes the connection.
    Nothing,
    /// Keeps the connection open without responding.
    Silence,
}

pub(crate) struct Server {
    address: SocketAddr,
    serves: Arc<Mutex<Serves>>,
    silenced: Arc<Mutex<Vec<TcpStream>>>,
}

impl Server {
    pub(crate) fn new(serves: Serves) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server =
            Self { address, serves: Arc::new(Mutex::new(serves)), silenced: Arc::default() };
        let (serves, silenced) = (Arc::clone(&server.serves), Arc::clone(&server.silenced));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let serves = serves.lock().unwrap().clone();
                match serves {
                    Serves::Silence => silenced.lock().unwrap().push(stream),
                    serves => drop(answer(&stream, serves)),
                }
            }
        });
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/works", self.address)
    }

    pub(crate) fn set(&self, serves: Serves) {
        *self.serves.lock().unwrap() = serves;
        self.silenced.lock().unwrap().clear();
    }
}

fn answer(mut stream: &TcpStream, serves: Serves) -> std::io::Result<()> {
    let request = HttpMessage::read(&mut BufReader::new(stream))?.body;
    let (status, body) = match serves {
        Serves::Page(status, body) => (status, body),
        Serves::Ocsp(ca, signer) if !request.is_empty() => (200, ca.respond(&request, signer)),
        _ => return Ok(()),
    };
    write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n", body.len())?;
    stream.write_all(&body)
}
