//! A service as applications write it, for every system.
//!
//! Each call has a bearer token that is checked before the handler, a request ID and a deadline. The handler awaits another task, as it
//! would a database driver, and the messages are nested records.
use std::{
    env,
    hint::black_box,
    net::SocketAddr,
    sync::{
        LazyLock, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

/// The deadline of each call.
pub const TIMEOUT: Duration = Duration::from_secs(10);
pub const REQUEST_ID_KEY: &str = "x-request-id";
/// A server with this environment variable serves the shop in place of the echo.
pub const VARIABLE: &str = "ECHO_SHOP";

/// 700 bytes of base64, as a JWT has.
pub static TOKEN: LazyLock<String> = LazyLock::new(|| {
    let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    (0..700).map(|position| char::from(letters[position * 37 % letters.len()])).collect()
});

/// The address of this process's server, which is its own second service.
pub static OWN_ADDRESS: OnceLock<SocketAddr> = OnceLock::new();

const LISTED_ORDERS: u64 = 200;
const MIB: usize = 1 << 20;
const COMPUTING: Duration = Duration::from_micros(400);
const LONG_COMPUTING: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, prost::Enumeration)]
pub enum Job {
    /// An order with three lines, there and back.
    Order = 0,
    /// A reply of 200 orders.
    Orders = 1,
    /// A request with 1 MiB in a field.
    Upload = 2,
    /// An order that costs the handler 0.4 ms of computing.
    Compute = 3,
    /// An order that the handler passes to a second service.
    Chain = 4,
    /// An upload whose field has the adapter `shared_bytes` on net/rpc. The other systems run it as `upload`.
    SharedUpload = 5,
    /// A handler that computes for 50 ms. The figures describe the orders that a second caller places beside it.
    Beside = 6,
    /// An order after a pause of 10 ms, in which all threads fall asleep.
    Quiet = 7,
    /// A request with 64 KiB in a field.
    #[value(name = "upload-64k")]
    SmallUpload = 8,
    /// A request with 8 MiB in a field.
    #[value(name = "upload-8m")]
    LargeUpload = 9,
    /// A request with 1 MiB in a `String`.
    UploadText = 10,
    /// A reply with 64 KiB in a field.
    #[value(name = "download-64k")]
    SmallDownload = 11,
    /// A reply with 1 MiB in a field.
    Download = 12,
    /// A reply with 8 MiB in a field.
    #[value(name = "download-8m")]
    LargeDownload = 13,
    /// Orders that all begin at once, each in a new task. The next burst begins when the last reply has arrived.
    Burst = 14,
    /// The same, with 20 kB in a field of each request.
    #[value(name = "burst-20k")]
    UploadBurst = 15,
}

/// The request and the reply of every job.
#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
pub struct Basket {
    #[prost(enumeration = "Job", tag = "1")]
    pub job: i32,
    #[prost(message, repeated, tag = "2")]
    pub orders: Vec<Order>,
    #[prost(bytes = "bytes", tag = "3")]
    pub attachment: Bytes,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
pub struct Order {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub customer: String,
    #[prost(message, repeated, tag = "3")]
    pub lines: Vec<Line>,
    #[prost(string, optional, tag = "4")]
    pub note: Option<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
pub struct Line {
    #[prost(string, tag = "1")]
    pub article: String,
    #[prost(uint32, tag = "2")]
    pub quantity: u32,
    #[prost(int64, tag = "3")]
    pub price_cents: i64,
}

impl Job {
    /// Returns the calls in flight with which the job is measured.
    pub fn in_flight(self) -> &'static [usize] {
        match self {
            Self::Order => &[1, 32],
            Self::Orders | Self::SharedUpload | Self::UploadText | Self::Chain => &[8],
            Self::SmallUpload | Self::Upload | Self::LargeUpload => &[1, 8],
            Self::SmallDownload | Self::Download | Self::LargeDownload => &[1, 8],
            Self::Beside | Self::Quiet => &[1],
            Self::Compute => &[16],
            Self::Burst => &[1000, 10_000],
            Self::UploadBurst => &[300, 3000],
        }
    }

    /// Returns true if the handler spins for a time of the clock, so that its CPU and its instructions say nothing about the system.
    pub fn computes(self) -> bool {
        matches!(self, Self::Compute | Self::Beside)
    }

    pub fn is_burst(self) -> bool {
        matches!(self, Self::Burst | Self::UploadBurst)
    }

    /// Returns true if the job only compares bursts or large messages on net/rpc with tarpc's.
    pub fn is_for_netrpc(self) -> bool {
        matches!(self, Self::UploadText | Self::Burst)
            || (self.attachment_bytes() != [0, 0] && !matches!(self, Self::Upload | Self::SharedUpload))
    }

    /// Returns the length of the attachment in the request and in the reply.
    fn attachment_bytes(self) -> [usize; 2] {
        match self {
            Self::UploadBurst => [20_000, 0],
            Self::SmallUpload => [MIB / 16, 0],
            Self::Upload | Self::SharedUpload => [MIB, 0],
            Self::LargeUpload => [8 * MIB, 0],
            Self::SmallDownload => [0, MIB / 16],
            Self::Download => [0, MIB],
            Self::LargeDownload => [0, 8 * MIB],
            _ => [0, 0],
        }
    }

    pub fn request(self) -> Basket {
        let note = (self == Self::UploadText).then(|| "n".repeat(MIB));
        let [sent, _] = self.attachment_bytes();
        Basket { job: self.into(), orders: vec![Order { note, ..Order::sample(1) }], attachment: attachment(sent) }
    }

    pub fn check(self, reply: &Basket) -> Result<()> {
        let expected = if self == Self::Orders { LISTED_ORDERS } else { 1 };
        ensure!(reply.orders.len() as u64 == expected && reply.orders[0].lines.len() == 3, "the reply lacks orders");
        let [_, returned] = self.attachment_bytes();
        ensure!(reply.attachment.len() == returned, "the download is cut");
        Ok(())
    }
}

/// Returns an attachment without allocating or copying it.
fn attachment(bytes: usize) -> Bytes {
    static CONTENT: LazyLock<Bytes> = LazyLock::new(|| (0..8 * MIB).map(|at| (at % 251) as u8).collect());
    if bytes == 0 { Bytes::new() } else { CONTENT.slice(..bytes) }
}

impl Order {
    fn sample(id: u64) -> Self {
        let line = |quantity| Line { article: "SKU-20417-blue".to_owned(), quantity, price_cents: 1299 };
        Self {
            id: 7_000_000 + id,
            customer: "customer-0001234".to_owned(),
            lines: (1..=3).map(line).collect(),
            note: None,
        }
    }
}

pub fn is_served() -> bool {
    env::var_os(VARIABLE).is_some()
}

pub fn own_address() -> Result<SocketAddr> {
    OWN_ADDRESS.get().copied().context("the server has no address yet")
}

pub fn next_request_id() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{:032x}", NEXT.fetch_add(1, Relaxed))
}

/// The check that every system makes before its handler.
pub fn is_admitted(token: Option<&str>, request_id: Option<&str>) -> bool {
    token == Some(&TOKEN) && request_id.is_some_and(|id| !id.is_empty())
}

/// The body of every system's handler. `second_service` makes a call of the same system.
pub async fn handle(
    mut basket: Basket,
    second_service: impl FnOnce(Basket) -> BoxFuture<'static, Result<Basket>>,
) -> Result<Basket> {
    ask_database().await?;
    match basket.job() {
        Job::Order | Job::Quiet | Job::Burst => {}
        Job::Orders => basket.orders = (0..LISTED_ORDERS).map(Order::sample).collect(),
        Job::UploadText => {
            let note = basket.orders.first_mut().and_then(|order| order.note.take());
            ensure!(note.is_some_and(|note| note.len() == MIB), "the text is cut");
        }
        job @ (Job::UploadBurst
        | Job::SmallUpload
        | Job::Upload
        | Job::LargeUpload
        | Job::SharedUpload
        | Job::SmallDownload
        | Job::Download
        | Job::LargeDownload) => {
            let [sent, returned] = job.attachment_bytes();
            ensure!(basket.attachment.len() == sent, "the upload is cut");
            basket.attachment = attachment(returned);
        }
        job @ (Job::Compute | Job::Beside) => {
            let length = if job == Job::Compute { COMPUTING } else { LONG_COMPUTING };
            let began = Instant::now();
            while black_box(began.elapsed()) < length {}
        }
        Job::Chain => return second_service(Basket { job: Job::Order.into(), ..basket }).await,
    }
    Ok(basket)
}

async fn ask_database() -> Result<()> {
    static DATABASE: LazyLock<mpsc::Sender<oneshot::Sender<()>>> = LazyLock::new(|| {
        let (database, mut queries) = mpsc::channel::<oneshot::Sender<()>>(1024);
        tokio::spawn(async move {
            while let Some(query) = queries.recv().await {
                _ = query.send(());
            }
        });
        database
    });
    let (query, result) = oneshot::channel();
    DATABASE.send(query).await.ok().context("the database has stopped")?;
    Ok(result.await?)
}
