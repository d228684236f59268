//! Sends a request over HTTP/2, and returns the response in the form of the recordings.
use std::{io, net::SocketAddr, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{net::TcpStream, time::timeout};

use crate::support::http::Response;

const READ_LIMIT: Duration = Duration::from_secs(60);

/// Each header is `Name: value`.
pub(super) fn request(
    to: SocketAddr,
    verb: &str,
    target: &str,
    headers: &[&str],
    body: &str,
    reads_body: bool,
) -> io::Result<Response> {
    // hyper cannot send these characters unescaped. The tests of the HTTP crate do.
    let target = ['"', '#', '<', '>', '`'].iter().fold(target.to_owned(), |target, character| {
        target.replace(*character, &format!("%{:02X}", u32::from(*character)))
    });
    let mut request = hyper::Request::builder().method(verb).uri(format!("http://{to}{target}"));
    for (name, value) in headers.iter().filter_map(|header| header.split_once(':')) {
        request = request.header(name, value.trim());
    }
    let exchange = async {
        let socket = TcpStream::connect(to).await?;
        socket.set_nodelay(true)?;
        let (mut sender, connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        let (head, body) =
            sender.send_request(request.body(Full::new(Bytes::from(body.to_owned())))?).await?.into_parts();
        let headers = head
            .headers
            .iter()
            .map(|(name, value)| (title_case(name.as_str()), String::from_utf8_lossy(value.as_bytes()).into()));
        let body = if reads_body { body.collect().await?.to_bytes().into() } else { Vec::new() };
        anyhow::Ok(Response { status: head.status.as_u16(), headers: headers.collect(), body })
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { timeout(READ_LIMIT, exchange).await })?.map_err(io::Error::other)
}

fn title_case(name: &str) -> String {
    name.split_inclusive('-').map(|word| word[..1].to_ascii_uppercase() + &word[1..]).collect()
}
