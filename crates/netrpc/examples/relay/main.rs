//! Logs each call, and forwards it to a Consul server: `relay 127.0.0.1:9300 127.0.0.1:8300`.
use proconsul_netrpc::{BoxError, MultiplexedClient, Server};
use tokio::net::{TcpListener, TcpStream};
use tower::limit::ConcurrencyLimitLayer;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let [_, address, consul] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: relay ADDRESS CONSUL_SERVER".into());
    };
    relay(TcpListener::bind(address).await?, TcpStream::connect(consul).await?).await
}

async fn relay(listener: TcpListener, consul: TcpStream) -> Result<(), BoxError> {
    consul.set_nodelay(true)?;
    let consul = MultiplexedClient::handshake(consul).await?; // all calls share this connection
    let mut lost = std::pin::pin!(consul.closed());
    let server = Server::builder()
        .method("Relay.Hello", async |_, name: String| Ok(format!("hello {name}")))
        .fallback(async move |request| {
            println!("{} calls {:?}", request.peer(), request.method());
            Ok(consul.forward(&request).await?)
        })
        .layer(ConcurrencyLimitLayer::new(1000))
        .build();
    loop {
        let (tcp, peer) = tokio::select! {
            accepted = listener.accept() => accepted?,
            () = &mut lost => return Err("the connection to the Consul server has closed".into()),
        };
        tcp.set_nodelay(true)?;
        tokio::spawn(server.serve(tcp, peer));
    }
}

#[cfg(test)]
mod tests;
