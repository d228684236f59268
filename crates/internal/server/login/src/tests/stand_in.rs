//! HTTP server on loopback, in place of an outside service.
use std::{collections::VecDeque, io, sync::Arc};

use flate2::{Compression, read::GzEncoder};
use parking_lot::Mutex;
use rcgen::{Certificate, KeyPair};
use rustls::{ServerConfig, crypto::aws_lc_rs::default_provider};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

/// Server that gives the queued answers in order, and hangs up when it has none. It ends with the test's runtime.
#[derive(Default)]
pub(super) struct StandIn {
    pub(super) url: String,
    pub(super) requests: Mutex<Vec<String>>,
    answers: Mutex<VecDeque<Vec<u8>>>,
}

impl StandIn {
    pub(super) async fn start(tls: Option<(&Certificate, &KeyPair)>) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{}://{}", if tls.is_some() { "https" } else { "http" }, listener.local_addr().unwrap());
        let tls = tls.map(|(certificate, key)| {
            let builder =
                ServerConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions();
            let (chain, key) = (vec![certificate.der().clone()], key.serialize_der().try_into().unwrap());
            TlsAcceptor::from(Arc::new(builder.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap()))
        });
        let stand_in = Arc::new(Self { url, ..Self::default() });
        let server = Arc::clone(&stand_in);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let _client_may_leave = match &tls {
                    Some(tls) => async { server.serve(tls.accept(stream).await?).await }.await,
                    None => server.serve(stream).await,
                };
            }
        });
        stand_in
    }

    pub(super) fn answer(&self, status: u16, body: impl ToString) {
        self.answer_with(status, "", body);
    }

    /// Queues an answer with further headers, each with its line end.
    pub(super) fn answer_with(&self, status: u16, headers: &str, body: impl ToString) {
        let body = body.to_string();
        let kind = if body.starts_with('<') { "text/xml" } else { "application/json" };
        let head =
            format!("connection: close\r\nlocation: /moved\r\ncontent-type: {kind}\r\ncontent-length: {}", body.len());
        self.answers.lock().push_back(format!("HTTP/1.1 {status} X\r\n{headers}{head}\r\n\r\n{body}").into());
    }

    /// Queues the closing of a connection without any response.
    pub(super) fn hang_up(&self) {
        self.answers.lock().push_back(Vec::new());
    }

    pub(super) fn answer_in_gzip(&self, body: impl ToString) {
        let mut answer = b"HTTP/1.1 200 X\r\nconnection: close\r\ncontent-encoding: gzip\r\n\r\n".to_vec();
        io::copy(&mut GzEncoder::new(body.to_string().as_bytes(), Compression::fast()), &mut answer).unwrap();
        self.answers.lock().push_back(answer);
    }

    async fn serve(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let (mut stream, mut request) = (BufReader::new(stream), String::new());
        while stream.read_line(&mut request).await? > "\r\n".len() {}
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        (&mut stream).take(length.unwrap_or(0)).read_to_string(&mut request).await?;
        self.requests.lock().push(request);
        let answer = self.answers.lock().pop_front().unwrap_or_default();
        stream.write_all(&answer).await?;
        stream.shutdown().await
    }
}
