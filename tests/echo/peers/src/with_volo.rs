//! volo-thrift with its unchecked codec, and the framed transport without headers. Server and client do what its generated code does.
//! It multiplexes only where a connection has several calls in flight, as its default mode is the cheaper one.
mod thrift; // the encoding of the messages

use std::net::SocketAddr;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use tokio::{net::TcpListener, runtime::Runtime};
use volo::{Service, client::MkClient, net::incoming::DefaultIncoming, service::BoxCloneService};
use volo_thrift::{
    ClientError, ServerError,
    client::ClientBuilder,
    codec::DefaultMakeCodec,
    context::{CLIENT_CONTEXT_CACHE, ClientContext, ServerContext},
    server::Server,
};

use self::thrift::{Body, Record};
use crate::{
    load::{EchoClient, Load, follow_commands},
    net::ANY_PORT,
};

struct Mirror;

impl Service<ServerContext, Body> for Mirror {
    type Response = Body;
    type Error = ServerError;

    async fn call(&self, _: &mut ServerContext, body: Body) -> Result<Body, ServerError> {
        Ok(body)
    }
}

pub fn serve(runtime: &Runtime, in_flight: usize) -> Result<SocketAddr> {
    let listener = runtime.block_on(TcpListener::bind(ANY_PORT))?;
    let address = listener.local_addr()?;
    let server = Server::new(Mirror).make_codec(DefaultMakeCodec::framed()).multiplex(in_flight > 1);
    runtime.spawn(server.run(DefaultIncoming::from(listener)));
    Ok(address)
}

pub fn load(load: Load) -> Result<()> {
    follow_commands::<Client>(load, 1)
}

type Transport = volo_thrift::Client<BoxCloneService<ClientContext, Body, Option<Body>, ClientError>>;

#[derive(Clone)]
struct Client(Transport);

struct MakeClient;

impl MkClient<Transport> for MakeClient {
    type Target = Client;

    fn mk_client(&self, transport: Transport) -> Client {
        Client(transport)
    }
}

impl Client {
    async fn call(&self, body: Body) -> Result<Body> {
        let mut context = self.0.make_cx("echo", false);
        let reply = self.0.call(&mut context, body).await?;
        CLIENT_CONTEXT_CACHE.with_borrow_mut(|cache| {
            if cache.len() < cache.capacity() {
                cache.push(context);
            }
        });
        reply.context("no reply")
    }
}

impl EchoClient for Client {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        let builder = ClientBuilder::<_, _, _, Body, Body, _, _, _>::new("echo", MakeClient)
            .address(load.address)
            .rpc_timeout(None);
        Ok(builder.make_codec(DefaultMakeCodec::framed()).multiplex(load.in_flight > 1).build())
    }

    async fn echo(&mut self, payload: Bytes) -> Result<Bytes> {
        let Body::Bytes(reply) = self.call(Body::Bytes(payload)).await? else { bail!("the reply is a record") };
        Ok(reply)
    }

    async fn echo_record(&mut self, record: Record) -> Result<Record> {
        let Body::Record(reply) = self.call(Body::Record(record)).await? else { bail!("the reply is no record") };
        Ok(reply)
    }
}
