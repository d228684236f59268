//! Handlers panic, and bodies are cut, ignored or read slowly. No failure may look like a success, or harm another
//! request.
//!
//! One application runs as the service `proxied` behind a sidecar, and as the service `native` on this crate. A sidecar
//! and the HTTP client make the same seeded exchanges with both.
use std::{convert::Infallible, io, panic::resume_unwind, sync::Arc, time::Duration};

use bytes::Bytes;
use fastrand::Rng;
use futures_util::{StreamExt, future::join_all, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{HeaderMap, Request, Response, body::Frame, header::CONTENT_LENGTH};
use parking_lot::Mutex;
use proconsul_rpc::{Result, Server};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;
use tonic::body::Body;

use super::{
    routes::{one_of, through_sidecar},
    seeds,
};
use crate::{
    canaries::Caller,
    datacenter::{Datacenter, PATIENCE, ReservedPort, soon, until},
    service::{ANY_PORT, tonic_server},
    sidecars::Sidecar,
};

const EXCHANGES_PER_SEED: usize = 12;
const EXCHANGES_AT_ONCE: usize = 4;

/// A pause after which the bytes so far have usually reached the peer. No assertion depends on that.
const PAUSE: Duration = Duration::from_millis(5);
/// Number of frames before which a slow reader pauses.
const SLOW_FRAMES: usize = 8;

static CHUNK: [u8; 65_536] = [0; 65_536];

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
enum End {
    #[default]
    Whole,
    Error,
    Panic,
    /// The body ends without an error, but before its `Content-Length`.
    Short,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct BodyPlan {
    chunks: usize,
    chunk_bytes: usize,
    has_length: bool,
    end: End,
    pauses_before_end: bool,
    is_read_slowly: bool,
}

impl BodyPlan {
    fn pick(random: &mut Rng, end: End) -> Self {
        let sizes = [(0, 0), (1, 100), (1, 100), (1, 30_000), (200, 60), (5, 20_000), (24, CHUNK.len())];
        let (chunks, chunk_bytes) = one_of(random, &sizes);
        let [has_length, pauses_before_end, is_read_slowly] = [(); 3].map(|()| random.bool());
        let has_length = has_length || end == End::Short;
        Self { chunks, chunk_bytes, has_length, end, pauses_before_end, is_read_slowly }
    }

    fn bytes(self) -> usize {
        self.chunks * self.chunk_bytes
    }

    fn build(self) -> (HeaderMap, Body) {
        let announced = self.bytes() + usize::from(self.end != End::Whole);
        let headers = HeaderMap::from_iter(self.has_length.then(|| (CONTENT_LENGTH, announced.into())));
        let chunks = (0..self.chunks).map(move |_| Ok(Frame::data(Bytes::from_static(&CHUNK[..self.chunk_bytes]))));
        let end = stream::once(async move {
            if self.pauses_before_end {
                sleep(PAUSE).await;
            }
            match self.end {
                End::Whole | End::Short => None,
                End::Error => Some(Err(io::Error::other("the source of the body has failed"))),
                End::Panic => panic_quietly(),
            }
        });
        (headers, Body::new(StreamBody::new(stream::iter(chunks).chain(end.flat_map(stream::iter)))))
    }

    /// Returns the length of a body that ends without an error.
    async fn read(self, mut body: Body) -> Result<usize> {
        let (mut bytes, mut frames) = (0, 0);
        loop {
            if self.is_read_slowly && frames < SLOW_FRAMES {
                sleep(PAUSE).await;
            }
            let Some(frame) = body.frame().await else { return Ok(bytes) };
            bytes += frame?.data_ref().map_or(0, Bytes::len);
            frames += 1;
        }
    }
}

fn panic_quietly() -> ! {
    resume_unwind(Box::new("the application has a bug"))
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Exchange {
    upload: BodyPlan,
    ignores_upload: bool,
    panics: bool,
    download: BodyPlan,
}

impl Exchange {
    fn pick(random: &mut Rng) -> Self {
        let [upload, download] = [(); 2].map(|()| BodyPlan::pick(random, End::Whole));
        let whole = Self { upload, download, ..Self::default() };
        let cut = |random: &mut Rng, ends: &[End]| {
            let end = one_of(random, ends);
            BodyPlan::pick(random, end)
        };
        match random.u8(..8) {
            0 => Self { panics: true, ignores_upload: random.bool(), ..whole },
            1 => Self { upload: cut(random, &[End::Error, End::Short]), ..whole },
            2 | 3 => Self { download: cut(random, &[End::Error, End::Panic, End::Short]), ..whole },
            4 | 5 => Self { ignores_upload: true, download: BodyPlan { chunks: 1, ..download }, ..whole },
            _ => whole,
        }
    }

    fn fails(self) -> bool {
        self.panics || self.upload.end != End::Whole || self.download.end != End::Whole
    }

    /// Returns the body of a response with a status of success.
    async fn begin(self, caller: &Caller, service: &str) -> Result<Body> {
        let (headers, body) = self.upload.build();
        let head = Request::post(format!("http://{service}/")).header("exchange", json!(self).to_string());
        let mut request = head.body(body)?;
        request.headers_mut().extend(headers);
        let (head, body) = caller.send(request).await?.into_parts();
        if head.status.is_success() { Ok(body) } else { Err(format!("the status is {}", head.status).into()) }
    }

    async fn check(self, response: Result<Body>, context: &str) {
        let result = soon(async { self.download.read(response?).await }).await;
        let expected = (!self.fails()).then_some(self.download.bytes());
        assert!(result.as_ref().ok() == expected.as_ref(), "{context}: the caller gets {result:?} from {self:?}");
    }
}

/// The exchanges whose handlers have taken a cut upload for a whole upload.
type Misread = Arc<Mutex<Vec<Exchange>>>;

async fn handle(request: Request<Body>, misread: Misread) -> std::result::Result<Response<Body>, Infallible> {
    let exchange: Exchange = serde_json::from_slice(request.headers()["exchange"].as_bytes()).unwrap();
    let upload = exchange.upload;
    let reading = async move {
        let bytes = upload.read(request.into_body()).await?;
        if upload.end != End::Whole || bytes != upload.bytes() {
            misread.lock().push(exchange);
        }
        Result::<_>::Ok(())
    };
    // A task sees the end of the upload even if the handler is cancelled.
    if !exchange.ignores_upload && tokio::spawn(reading).await.unwrap().is_err() {
        return Ok(Response::builder().status(400).body(Body::empty()).unwrap());
    }
    if exchange.panics {
        panic_quietly();
    }
    let (headers, body) = exchange.download.build();
    let mut response = Response::new(body);
    *response.headers_mut() = headers;
    Ok(response)
}

/// Makes the exchanges of a seed, and returns the number that had to fail. For some seeds, several large downloads stay
/// unread until the other exchanges have finished.
async fn play(seed: u64, caller: &Caller, service: &str, context: &str) -> usize {
    let random = &mut Rng::with_seed(seed);
    let download = BodyPlan { chunks: 40, chunk_bytes: CHUNK.len(), ..BodyPlan::default() };
    let large = Exchange { download, ..Exchange::default() };
    let paused = join_all((0..one_of(random, &[0, 0, 0, 1, 3])).map(|_| large.begin(caller, service))).await;

    let exchanges = [(); EXCHANGES_PER_SEED].map(|()| Exchange::pick(random));
    let run = async |exchange: Exchange| exchange.check(exchange.begin(caller, service).await, context).await;
    stream::iter(exchanges).for_each_concurrent(EXCHANGES_AT_ONCE, run).await;
    join_all(paused.into_iter().map(|response| large.check(response, context))).await;
    exchanges.into_iter().filter(|exchange| exchange.fails()).count()
}

/// Even seeds have the protocol `http`, and odd seeds `http2`.
async fn judge(protocol: &str, parity: u64) {
    let datacenter = Datacenter::start().await;
    let config = json!({"protocol": protocol, "local_request_timeout_ms": 0, "local_connect_timeout_ms": 100_000});
    datacenter.entry("proxy-defaults", "global", json!({"Config": config})).await;
    datacenter.shop_to("*", "allow").await;
    let misread = Misread::default();
    let application = || {
        let misread = Arc::clone(&misread);
        Server::builder().http(tower::service_fn(move |request| handle(request, Arc::clone(&misread))))
    };
    let proxied = application().bind(ANY_PORT).await.unwrap();
    let _inbound = Sidecar::start(&datacenter, "proxied", proxied.address(), json!([])).await;
    let native = datacenter.join("native").await.register(application()).check_ttl(PATIENCE);
    let _native = native.bind(ANY_PORT).await.unwrap();

    let shop = datacenter.join("shop").await;
    let ports = ["proxied", "native"].map(|service| (service, ReservedPort::new()));
    let (mut upstreams, mut callers) = (Vec::new(), Vec::new());
    for (service, port) in &ports {
        let timeouts = json!({"ConnectTimeout": "100s", "RequestTimeout": "300s"});
        datacenter.entry("service-resolver", service, timeouts).await;
        // The planned failures must not make Envoy eject the only instance.
        let config = json!({"passive_health_check": {"max_failures": 1_000_000}});
        upstreams.push(json!({"DestinationName": service, "LocalBindPort": port.address.port(), "Config": config}));
        callers.push(("the sidecar", *service, through_sidecar(port.address)));
        callers.push(("the HTTP client", *service, Caller::of(shop.http_client())));
    }
    let _outbound = Sidecar::start(&datacenter, "shop", tonic_server(), upstreams.into()).await;
    for (name, service, caller) in &callers {
        let is_served = async || Exchange::default().begin(caller, service).await.is_ok();
        until(&format!("{name} reaches {service}"), is_served).await;
    }

    let (mut exchanges, mut failures) = (0, 0);
    for seed in seeds().filter(|seed| seed % 2 == parity) {
        let plays = callers.iter().map(|(name, service, caller)| async move {
            play(seed, caller, service, &format!("seed {seed}, from {name} to {service}")).await
        });
        failures += join_all(plays).await.into_iter().sum::<usize>();
        exchanges += callers.len() * EXCHANGES_PER_SEED;
        let misread = misread.lock();
        assert!(misread.is_empty(), "seed {seed}: a cut upload has ended without an error: {misread:?}");
    }
    println!("protocol {protocol}: {exchanges} exchanges, of which {failures} had to fail");
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn with_http1() {
    judge("http", 0).await;
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn with_http2() {
    judge("http2", 1).await;
}
