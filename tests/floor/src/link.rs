//! A connection, its TLS and its messages.
use std::{
    io::{self, Read, Write},
    net::TcpStream,
    path::Path,
    sync::Arc,
};

use anyhow::Result;
use rustls::{
    ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

/// Bytes of a header: the kind, the argument and the length of the body, each as a little-endian `u32`.
const HEADER_BYTES: usize = 12;

/// The header of a message. Its body has no meaning.
#[derive(Clone, Copy)]
pub(crate) struct Message {
    pub(crate) kind: u32,
    pub(crate) argument: u32,
    pub(crate) length: u32,
}

pub(crate) struct Tls {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl Tls {
    /// Returns `None` if the directory has no certificates.
    pub(crate) fn load(directory: &Path) -> Result<Option<Self>> {
        let Ok(authority) = CertificateDer::from_pem_file(directory.join("ca.pem")) else { return Ok(None) };
        let mut roots = RootCertStore::empty();
        roots.add(authority)?;
        let chain = vec![CertificateDer::from_pem_file(directory.join("server.pem"))?];
        let key = PrivateKeyDer::from_pem_file(directory.join("server-key.pem"))?;
        let server = ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key)?;
        let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        Ok(Some(Self { server: server.into(), client: client.into() }))
    }

    pub(crate) fn accept(&self) -> Result<Connection> {
        Ok(ServerConnection::new(Arc::clone(&self.server))?.into())
    }

    pub(crate) fn dial(&self) -> Result<Connection> {
        Ok(ClientConnection::new(Arc::clone(&self.client), "server.dc1.consul".try_into()?)?.into())
    }
}

/// A connection. Its socket blocks, and is read only when it has bytes.
pub(crate) struct Link {
    pub(crate) socket: TcpStream,
    pub(crate) is_http: bool,
    tls: Option<Connection>,
    /// The part of a header that has arrived.
    header: Vec<u8>,
    /// The message whose body is arriving, and the bytes that it lacks.
    body: Option<(Message, usize)>,
    output: Vec<u8>,
}

impl Link {
    pub(crate) fn new(socket: TcpStream, mut tls: Option<Connection>, is_http: bool) -> Result<Self> {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        tls.iter_mut().for_each(|tls| tls.set_buffer_limit(None));
        Ok(Self { socket, is_http, tls, header: Vec::new(), body: None, output: Vec::new() })
    }

    /// Takes bytes from the socket, and adds the messages that they complete.
    pub(crate) fn receive(&mut self, mut bytes: &[u8], messages: &mut Vec<Message>) -> Result<()> {
        let Some(tls) = &mut self.tls else {
            self.split(bytes, messages);
            return Ok(());
        };
        let mut plaintext = Vec::new();
        while !bytes.is_empty() && tls.read_tls(&mut bytes)? > 0 {
            let start = plaintext.len();
            plaintext.resize(start + tls.process_new_packets()?.plaintext_bytes_to_read(), 0);
            tls.reader().read_exact(&mut plaintext[start..])?;
        }
        self.split(&plaintext, messages);
        Ok(())
    }

    fn split(&mut self, mut bytes: &[u8], messages: &mut Vec<Message>) {
        loop {
            if let Some((message, missing)) = self.body.take() {
                let Some(rest) = bytes.get(missing..) else {
                    self.body = Some((message, missing - bytes.len()));
                    return;
                };
                messages.push(message);
                bytes = rest;
            }
            let (part, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES - self.header.len()));
            self.header.extend_from_slice(part);
            bytes = rest;
            let &[kind, argument, length] = self.header.as_chunks().0 else { return };
            let [kind, argument, length] = [kind, argument, length].map(u32::from_le_bytes);
            self.body = Some((Message { kind, argument, length }, length as usize));
            self.header.clear();
        }
    }

    pub(crate) fn queue(&mut self, Message { kind, argument, length }: Message) {
        self.output.extend([kind, argument, length].map(u32::to_le_bytes).as_flattened());
        self.output.resize(self.output.len() + length as usize, 0);
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        match &mut self.tls {
            None => self.socket.write_all(&self.output)?,
            Some(tls) => {
                tls.writer().write_all(&self.output)?;
                while tls.wants_write() {
                    tls.write_tls(&mut self.socket)?;
                }
            }
        }
        self.output.clear();
        Ok(())
    }
}
