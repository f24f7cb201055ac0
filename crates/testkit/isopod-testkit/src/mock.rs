//! An HTTP server that stands in for a service: one request a connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;

/// A received request.
pub struct Request {
    /// The method.
    pub method: String,
    /// The path and the query.
    pub target: String,
    /// The request line and the headers' lines.
    pub head: Vec<String>,
    /// The body, which must have a `Content-Length`.
    pub body: Vec<u8>,
}

impl Request {
    /// Reads the next request of a connection, unless that ends first.
    pub fn read(mut stream: impl BufRead) -> Option<Self> {
        let lines = stream.by_ref().lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let mut words = head.first()?.split(' ').map(String::from);
        let mut request =
            Self { method: words.next()?, target: words.next()?, body: Vec::new(), head };

        request.body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        stream.read_exact(&mut request.body).ok().map(|()| request)
    }

    /// Returns the value of a header, which is empty if it is absent.
    pub fn header(&self, name: &str) -> &str {
        let mut headers = self.head.iter().filter_map(|line| line.split_once(": "));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).unwrap_or_default().1
    }
}

/// Answers requests on a loopback port with a status and a body, and returns the URL.
pub fn serve_requests(
    mut answer: impl FnMut(Request) -> (u16, Vec<u8>) + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The test notices a client that has left.
            answer_one(stream, &mut answer).ok();
        }
    });
    url
}

/// Answers the first request on a connection.
pub fn answer_one(
    stream: impl Read + Write,
    answer: impl FnOnce(Request) -> (u16, Vec<u8>),
) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let (status, body) = answer(Request::read(&mut reader).ok_or(io::ErrorKind::UnexpectedEof)?);

    let length = body.len();
    let head =
        format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
    reader.get_mut().write_all(&[head.into_bytes(), body].concat())?;
    reader.get_mut().flush()
}
