//! The echo service in each Rust system.
mod bare;
pub mod builder;
mod raw_tcp;
mod with_tarpc;
pub mod with_tonic;

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Result, bail};
use tokio::net::{TcpListener, TcpStream};

use crate::{System, load::follow_commands};

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Starts a server in the background, and returns its address.
pub async fn serve(system: System) -> Result<SocketAddr> {
    match system {
        System::ProconsulRpc => builder::serve().await,
        System::BareCrates => bare::serve(),
        System::Tonic => with_tonic::serve(),
        System::Tarpc => accept(with_tarpc::serve).await,
        System::RawTcp => accept(raw_tcp::serve).await,
        System::GrpcGo | System::GoNetrpc => bail!("{system} is in the Go program"),
    }
}

pub fn load(system: System, address: SocketAddr, in_flight: usize, bytes: usize) -> Result<()> {
    match system {
        System::ProconsulRpc => follow_commands::<builder::Client>(address, in_flight, 1, bytes),
        System::BareCrates => follow_commands::<bare::Client>(address, in_flight, 1, bytes),
        System::Tonic => follow_commands::<with_tonic::Client>(address, in_flight, 1, bytes),
        System::Tarpc => follow_commands::<with_tarpc::EchoClient>(address, in_flight, 1, bytes),
        // Without framing, one task sends all the calls in flight as one batch.
        System::RawTcp => follow_commands::<raw_tcp::Client>(address, 1, in_flight, bytes),
        System::GrpcGo | System::GoNetrpc => bail!("{system} is in the Go program"),
    }
}

/// Serves each connection in a task of its own.
async fn accept<F: Future<Output: Send> + Send + 'static>(serve: fn(TcpStream) -> F) -> Result<SocketAddr> {
    let listener = TcpListener::bind(ANY_PORT).await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok(stream) = listener.accept().await.and_then(|(stream, _)| without_delay(stream)) {
            tokio::spawn(serve(stream));
        }
    });
    Ok(address)
}

fn without_delay(stream: TcpStream) -> std::io::Result<TcpStream> {
    stream.set_nodelay(true).map(|()| stream)
}
