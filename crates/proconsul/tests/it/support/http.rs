//! An HTTP/1.1 client that sends exactly what it is given, and keeps the spelling of headers.
use std::{
    borrow::Cow,
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

const READ_LIMIT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(given, _)| given.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }
}

/// Sends a request on a new connection, and reads the whole response. Each header is `Name: value`.
pub(crate) fn request(to: SocketAddr, verb: &str, target: &str, headers: &[&str], body: &[u8]) -> io::Result<Response> {
    let (mut response, mut stream) = open(to, verb, target, headers, body)?;
    if verb == "HEAD" {
        return Ok(response);
    }
    if response.header("Transfer-Encoding") == Some("chunked") {
        while let len @ 1.. = u64::from_str_radix(&line(&mut stream)?, 16).map_err(io::Error::other)? {
            (&mut stream).take(len).read_to_end(&mut response.body)?;
            line(&mut stream)?;
        }
    } else {
        let len = response.header("Content-Length").and_then(|len| len.parse().ok());
        stream.take(len.unwrap_or(u64::MAX)).read_to_end(&mut response.body)?;
    }
    Ok(response)
}

/// Does the same as [`request`], but leaves the body in the connection.
pub(crate) fn open(
    to: SocketAddr,
    verb: &str,
    target: &str,
    headers: &[&str],
    body: &[u8],
) -> io::Result<(Response, BufReader<TcpStream>)> {
    let mut stream = TcpStream::connect(to)?;
    stream.set_read_timeout(Some(READ_LIMIT))?;
    let mut head = format!("{verb} {target} HTTP/1.1\r\nHost: {to}\r\nConnection: close\r\n");
    head.extend(headers.iter().map(|header| format!("{header}\r\n")));
    if !body.is_empty() || verb != "GET" {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    // A server may respond and close before it has read a body that is too large.
    let _closed = stream.write_all(&[head.as_bytes(), b"\r\n", body].concat());
    let mut stream = BufReader::new(stream);
    let status = line(&mut stream)?.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or_else(|| io::Error::other("the response has no status"))?;
    let mut headers = Vec::new();
    while let Some((name, value)) = line(&mut stream)?.split_once(':') {
        headers.push((name.to_owned(), value.trim().to_owned()));
    }
    Ok((Response { status, headers, body: Vec::new() }, stream))
}

fn line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line)?;
    Ok(String::from_utf8_lossy(&line).trim_end().to_owned())
}
