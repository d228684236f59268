//! The crates below `proconsul-rpc`, as their READMEs use them.
use std::{future::pending, net::SocketAddr, sync::LazyLock};

use anyhow::{Result, bail};
use bytes::Bytes;
use echo_peers::{
    load::{EchoClient, Load},
    message::Record,
    net::{self, ANY_PORT, Io, SERVER_NAME},
    raw_tcp,
};
use proconsul_mux::{Dialler, Match, Port};
use proconsul_netrpc::{MultiplexedClient, Server};
use tokio::{net::TcpListener, runtime::Runtime};

const METHOD: &str = "Echo.Record";
const ROUTE: Match = Match::Byte(1);

pub fn serve_netrpc(runtime: &Runtime) -> Result<SocketAddr> {
    static SERVER: LazyLock<Server> =
        LazyLock::new(|| Server::builder().method(METHOD, async |_, record: Record| Ok(record)).build());
    net::accept(runtime, |connection| SERVER.serve(connection, ANY_PORT).into_future())
}

#[derive(Clone)]
pub enum Client<const IS_ROUTER: bool> {
    Netrpc(MultiplexedClient),
    Router(proconsul_router::Client),
}

impl<const IS_ROUTER: bool> EchoClient for Client<IS_ROUTER> {
    type Record = Record;

    async fn connect(load: Load) -> Result<Self> {
        if IS_ROUTER {
            return Ok(Self::Router(proconsul_router::Client::builder().servers([load.address]).build()?));
        }
        Ok(Self::Netrpc(MultiplexedClient::handshake(net::connect(load.address).await?).await?))
    }

    async fn echo(&mut self, _: Bytes) -> Result<Bytes> {
        bail!("this system has only records")
    }

    async fn echo_record(&mut self, record: Record) -> Result<Record> {
        Ok(match self {
            Self::Netrpc(client) => client.call(METHOD, &record).await?,
            Self::Router(client) => client.write(METHOD, &record).await?,
        })
    }
}

pub async fn serve_port() -> Result<SocketAddr> {
    let listener = TcpListener::bind(ANY_PORT).await?;
    let address = listener.local_addr()?;
    let mut port = net::server_config()?.into_iter().fold(Port::new(listener), Port::tls);
    tokio::spawn(port.route("echo", [ROUTE]).serve(|connection| raw_tcp::serve_connection(Box::new(connection))));
    tokio::spawn(port.run(pending::<()>()));
    Ok(address)
}

#[derive(Clone)]
pub struct ToPort;

impl raw_tcp::Dial for ToPort {
    async fn connect(address: SocketAddr) -> Result<Box<dyn Io>> {
        let mut dialler = Dialler::new(ROUTE);
        if let Some(config) = net::client_config()? {
            dialler = dialler.tls(config, SERVER_NAME.try_into()?);
        }
        Ok(Box::new(dialler.connect(address).await?))
    }
}
