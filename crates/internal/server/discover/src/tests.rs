//! Lookups against mocks on the loopback.
//!
//! No test can reach a cloud. [`World`] points every endpoint at its mock, and its environment refuses any other host before a name is
//! resolved or a socket is opened.
mod aws; // EC2, ECS and the sources of credentials
mod clouds; // Google and Azure
mod entries; // syntax, secrets and the limits that all providers share
mod k8s; // pods, kubeconfigs and service accounts
mod moto; // AWS as moto implements it
mod retries; // requests that are repeated
mod srv; // SRV records

use std::{collections::BTreeMap, fs, net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

use crate::{Entry, Environment};

/// A request that a mock has received.
#[derive(Clone, Debug, Default)]
struct Seen {
    /// Method and path, such as `GET /a`.
    line: String,
    /// The parameters of the query, and of a form in the body.
    parameters: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: String,
}

impl Seen {
    fn parameter(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// Status and body. With status 0 the mock closes the connection without a response.
type Reply = (u16, String);

fn ok(body: impl ToString) -> Reply {
    (200, body.to_string())
}

/// A mock, with the variables and the files of a machine that knows no other server.
struct World {
    address: SocketAddr,
    url: String,
    seen: Arc<Mutex<Vec<Seen>>>,
    root: TempDir,
    variables: BTreeMap<String, String>,
}

impl World {
    async fn new(reply: impl Fn(&Seen) -> Reply + Send + Sync + 'static) -> Self {
        Self::with_tls(None, reply).await
    }

    async fn with_tls(tls: Option<TlsAcceptor>, reply: impl Fn(&Seen) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let url = format!("{}://{address}", if tls.is_some() { "https" } else { "http" });
        let seen = Arc::<Mutex<Vec<Seen>>>::default();
        let log = Arc::clone(&seen);
        tokio::spawn(async move {
            let reply = |request: Seen| {
                log.lock().push(request.clone());
                reply(&request)
            };
            while let Ok((stream, _)) = listener.accept().await {
                match &tls {
                    None => serve(stream, &reply).await,
                    Some(tls) => match tls.accept(stream).await {
                        Ok(stream) => serve(stream, &reply).await,
                        Err(_) => None,
                    },
                };
            }
        });
        let mut world =
            Self { address, url: url.clone(), seen, root: TempDir::new().unwrap(), variables: BTreeMap::new() };
        for name in [
            "AWS_ENDPOINT_URL",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
            "CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE",
            "ARM_ENDPOINT",
            "AZURE_AUTHORITY_HOST",
            "AZURE_POD_IDENTITY_AUTHORITY_HOST",
        ] {
            world.set(name, &url);
        }
        let home = world.root.path().display().to_string();
        world.set("GCE_METADATA_HOST", &address.to_string()).set("HOME", &home);
        world
    }

    fn set(&mut self, name: &str, value: &str) -> &mut Self {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Writes a file below the root, which is the home directory too, and returns its path.
    fn write(&self, name: &str, text: impl ToString) -> String {
        let path = self.root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text.to_string()).unwrap();
        path.display().to_string()
    }

    fn environment(&self) -> Environment {
        Environment::confined(self.root.path(), self.variables.clone())
    }

    /// Returns the addresses with spaces between them, or the error.
    async fn look_up(&self, entry: &str) -> String {
        let found = Entry::parse(entry).unwrap().addresses(&self.environment()).await;
        found.map_or_else(|error| format!("error: {error}"), |found| found.join(" "))
    }

    /// Returns the requests since the last call.
    fn requests(&self) -> Vec<Seen> {
        std::mem::take(&mut self.seen.lock())
    }
}

/// Serves one request, and closes the connection.
async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, reply: &impl Fn(Seen) -> Reply) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).await.ok().filter(|bytes| *bytes > 0)?;
    }
    let (line, headers) = head.split_once(" HTTP/1.1\r\n")?;
    let (line, query) = line.split_once('?').unwrap_or((line, ""));
    let headers = headers.lines().filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut seen = Seen { line: line.to_owned(), headers, ..Seen::default() };
    let mut body = vec![0; seen.header("content-length").parse().unwrap_or(0)];
    stream.read_exact(&mut body).await.ok()?;
    seen.parameters =
        [query.as_bytes(), &body].into_iter().flat_map(|text| form_urlencoded::parse(text).into_owned()).collect();
    seen.body = String::from_utf8(body).ok()?;
    let (status, body) = Some(reply(seen)).filter(|(status, _)| *status != 0)?;
    // Only the rejection of an expired signature shows a clock.
    let date = if body.contains("RequestExpired") { "Date: Sat, 01 Jan 2000 00:00:00 GMT\r\n" } else { "" };
    let head = format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\nLocation: /moved\r\nRetry-After: 0\r\n{date}Content-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all((head + &body).as_bytes()).await.ok()?;
    stream.shutdown().await.ok()
}
