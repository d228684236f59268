//! The Rust servers and clients of `cargo xtask faults proxies`, on proconsul-rpc or on tonic's transport, with default settings.
//!
//! `proxy_peer STACK server` prints its port. `proxy_peer STACK client` reads orders. `STACK` is `proconsul` or `tonic`.
//! tests/faults/proxies/peers.py describes the orders and the messages.
use std::{
    collections::HashMap,
    rc::Rc,
    time::{Duration, Instant},
};

use futures_util::{
    Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use proconsul_rpc::{Balance, BoxError, Client, GrpcClientSettings, Server};
use proconsul_tonic_tests::echo::{
    Text,
    echo_client::EchoClient,
    echo_server::{Echo, EchoServer},
};
use tokio::{
    net::TcpListener,
    task::{LocalSet, spawn_blocking, spawn_local},
};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    transport::{self, server::TcpIncoming},
};
use tower::{ServiceExt, util::BoxCloneSyncService};

type Channel = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;
type Texts = BoxStream<'static, Result<Text, Status>>;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [stack @ ("proconsul" | "tonic"), "server"] => serve(stack).await,
        [stack @ ("proconsul" | "tonic"), "client"] => LocalSet::new().run_until(take_orders(stack)).await,
        _ => Err("usage: proxy_peer proconsul|tonic server|client".into()),
    }
}

async fn serve(stack: &str) -> Result<(), BoxError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?.port());
    if stack == "tonic" {
        // `serve` would turn Nagle's algorithm off too.
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        return Ok(transport::Server::builder().serve_with_incoming(EchoServer::new(Obliging), incoming).await?);
    }
    let _server = Server::builder().grpc(EchoServer::new(Obliging)).listen(listener).await?;
    std::future::pending().await
}

/// Replies as each request asks.
struct Obliging;

#[derive(Clone, Copy)]
struct Wish {
    reply_bytes: u64,
    delay_ms: u64,
    replies: u64,
}

impl Wish {
    fn of(request: &Text) -> Self {
        let mut words = request.text.splitn(4, ' ');
        let mut next = || words.next().and_then(|word| word.parse().ok()).unwrap_or(0);
        Self { reply_bytes: next(), delay_ms: next(), replies: next() }
    }

    async fn reply(self) -> Result<Text, Status> {
        pause(self.delay_ms).await;
        Ok(padded("rust 1 ".into(), self.reply_bytes))
    }
}

#[tonic::async_trait]
impl Echo for Obliging {
    type SplitStream = Texts;
    type ChatStream = Texts;

    async fn say(&self, request: Request<Text>) -> Result<Response<Text>, Status> {
        Ok(Wish::of(request.get_ref()).reply().await?.into())
    }

    async fn split(&self, request: Request<Text>) -> Result<Response<Texts>, Status> {
        let wish = Wish::of(request.get_ref());
        Ok(stream::iter(0..wish.replies).then(move |_| wish.reply()).boxed().into())
    }

    async fn join(&self, request: Request<Streaming<Text>>) -> Result<Response<Text>, Status> {
        let mut requests = request.into_inner();
        let wish = Wish::of(&requests.message().await?.unwrap_or_default());
        pause(wish.delay_ms).await;
        let count = requests.try_fold(1, async |count, _| Ok(count + 1)).await?;
        Ok(padded(format!("rust {count} "), wish.reply_bytes).into())
    }

    async fn chat(&self, request: Request<Streaming<Text>>) -> Result<Response<Texts>, Status> {
        Ok(request.into_inner().and_then(|request| Wish::of(&request).reply()).boxed().into())
    }
}

/// The words `key=value` of one line of input.
struct Order(HashMap<String, String>);

impl Order {
    fn parse(line: &str) -> Self {
        let pairs = line.split(' ').filter_map(|word| word.split_once('='));
        Self(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    fn number(&self, key: &str) -> u64 {
        self.text(key).parse().unwrap_or(0)
    }

    fn request<T>(&self, body: T) -> Request<T> {
        let mut request = Request::new(body);
        if let timeout @ 1.. = self.number("timeout_ms") {
            request.set_timeout(Duration::from_millis(timeout));
        }
        request
    }

    fn message(&self) -> Text {
        let [bytes, delay, count] = ["reply_bytes", "delay_ms", "messages"].map(|key| self.number(key));
        padded(format!("{bytes} {delay} {count} "), self.number("request_bytes"))
    }

    fn messages(&self) -> impl Stream<Item = Text> + use<> {
        let (message, gap) = (self.message(), self.number("send_gap_ms"));
        stream::iter(0..self.number("messages"))
            .then(move |sent| pause(if sent == 0 { 0 } else { gap }))
            .map(move |()| message.clone())
    }
}

async fn take_orders(stack: &str) -> Result<(), BoxError> {
    let mut channels: HashMap<String, Channel> = HashMap::new();
    while let Some(line) = spawn_blocking(|| std::io::stdin().lines().next()).await? {
        let order = Rc::new(Order::parse(&line?));
        let channel = match channels.get(order.text("channel")) {
            Some(channel) => channel.clone(),
            None => connect(stack, &order).await?,
        };
        channels.insert(order.text("channel").to_owned(), channel.clone());
        for _ in 0..order.number("callers") {
            spawn_local(caller(channel.clone(), Rc::clone(&order)));
        }
    }
    Ok(())
}

async fn connect(stack: &str, order: &Order) -> Result<Channel, BoxError> {
    let urls: Vec<_> = order.text("ports").split(',').map(|port| format!("http://127.0.0.1:{port}")).collect();
    if stack == "tonic" {
        let endpoints = urls.into_iter().map(transport::Endpoint::from_shared).collect::<Result<Vec<_>, _>>()?;
        let channel = match &endpoints[..] {
            [only] => only.connect_lazy(),
            _ => transport::Channel::balance_list(endpoints.into_iter()),
        };
        return Ok(Channel::new(channel.map_err(|error| Status::from_error(error.into()))));
    }
    let mut builder = Client::builder();
    if urls.len() > 1 {
        builder = builder.balance(Balance::RoundRobin);
    }
    if order.number("watch_health") == 1 {
        builder = builder.grpc_settings(GrpcClientSettings::default().watch_health(true));
    }
    Ok(Channel::new(builder.servers(urls).build().await?.channel()))
}

async fn caller(channel: Channel, order: Rc<Order>) {
    let (id, began) = (order.text("id"), Instant::now());
    let mut calls = 0;
    while calls < order.number("calls") || began.elapsed().as_secs() < order.number("seconds") {
        calls += 1;
        match call(EchoClient::new(channel.clone()), &order).await {
            Ok(server) => println!("{id} OK {server}"),
            Err(status) => println!("{id} {:?} {:?}", status.code(), status.message()),
        }
        pause(order.number("call_gap_ms")).await;
    }
    println!("{id} done");
}

/// Makes one call, checks that no message is missing, and returns the name of the server.
async fn call(mut client: EchoClient<Channel>, order: &Order) -> Result<String, Status> {
    let single = |reply: Response<Text>| stream::iter([Ok(reply.into_inner())]).boxed();
    let mut replies: Texts = match order.text("method") {
        "Say" => single(client.say(order.request(order.message())).await?),
        "Split" => client.split(order.request(order.message())).await?.into_inner().boxed(),
        "Join" => single(client.join(order.request(order.messages().boxed())).await?),
        _ => client.chat(order.request(order.messages().boxed())).await?.into_inner().boxed(),
    };
    let (mut server, mut messages) = (String::new(), 0);
    while let Some(reply) = replies.try_next().await? {
        let mut words = reply.text.splitn(3, ' ');
        server = words.next().unwrap_or_default().to_owned();
        if reply.text.len() as u64 >= order.number("reply_bytes") {
            messages += words.next().and_then(|count| count.parse().ok()).unwrap_or(0);
        }
        if messages < order.number("slow_reads") {
            pause(order.number("read_gap_ms")).await;
        }
    }
    if messages == order.number("messages") { Ok(server) } else { Err(Status::data_loss("messages are missing")) }
}

fn padded(mut text: String, bytes: u64) -> Text {
    text += &"x".repeat((bytes as usize).saturating_sub(text.len()));
    Text { text }
}

async fn pause(milliseconds: u64) {
    if milliseconds > 0 {
        tokio::time::sleep(Duration::from_millis(milliseconds)).await;
    }
}
