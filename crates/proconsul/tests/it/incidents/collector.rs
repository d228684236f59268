//! An OTLP receiver on loopback, for `http/json`.
use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use serde_json::Value;

/// OTLP's number for a server's span.
const KIND_SERVER: u64 = 2;

/// Times are nanoseconds since 1970.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) node: String,
    pub(super) trace: String,
    pub(super) id: String,
    pub(super) parent: String,
    pub(super) name: String,
    pub(super) is_server: bool,
    pub(super) start: u128,
    pub(super) end: u128,
    /// The server that a client's span has called.
    pub(super) called: String,
}

pub(super) struct Collector {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<Value>>>,
}

impl Collector {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let collector = Self { address: listener.local_addr().unwrap(), requests: Arc::default() };
        let requests = Arc::clone(&collector.requests);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let requests = Arc::clone(&requests);
                thread::spawn(move || receive(stream, &requests));
            }
        });
        collector
    }

    /// Returns the environment of a node that exports here the traces that callers ask for.
    pub(super) fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{}", self.address)),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json".into()),
            ("OTEL_TRACES_SAMPLER", "parentbased_always_off".into()),
            ("OTEL_BSP_SCHEDULE_DELAY", "20".into()),
        ]
    }

    /// Returns everything that has arrived.
    pub(super) fn text(&self) -> String {
        Value::from(self.requests.lock().clone()).to_string()
    }

    pub(super) fn trace(&self, id: &str) -> Vec<Span> {
        self.spans().into_iter().filter(|span| span.trace == id).collect()
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for resource in self.requests.lock().iter().flat_map(|request| items(&request["resourceSpans"])) {
            let node = attribute(&resource["resource"], "service.instance.id").replace(".dc1", "");
            for span in items(&resource["scopeSpans"]).flat_map(|scope| items(&scope["spans"])) {
                let text = |field: &str| span[field].as_str().unwrap_or_default().to_owned();
                spans.push(Span {
                    node: node.clone(),
                    trace: text("traceId"),
                    id: text("spanId"),
                    parent: text("parentSpanId"),
                    name: text("name"),
                    is_server: span["kind"] == KIND_SERVER,
                    start: text("startTimeUnixNano").parse().unwrap(),
                    end: text("endTimeUnixNano").parse().unwrap(),
                    called: attribute(span, "consul.server.name"),
                });
            }
        }
        spans
    }
}

pub(super) fn now_nanos() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn attribute(of: &Value, key: &str) -> String {
    let found = items(&of["attributes"]).find(|attribute| attribute["key"] == key);
    found.and_then(|attribute| attribute["value"]["stringValue"].as_str()).unwrap_or_default().to_owned()
}

fn receive(stream: TcpStream, requests: &Mutex<Vec<Value>>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let head: Vec<_> = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let Some(first) = head.first() else { return Ok(()) };
        assert_eq!(first, "POST /v1/traces HTTP/1.1");
        let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.expect("the request has a length")];
        stream.read_exact(&mut body)?;
        requests.lock().push(serde_json::from_slice(&body)?);
        stream
            .get_mut()
            .write_all(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}")?;
    }
}
