//! The section "Other protocols".
use proconsul_mesh::{Instance, Mesh};
use proconsul_rpc::{OwnProtocol, Result, Server};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The first byte of a connection, by which the server recognizes this protocol.
const DOUBLE: u8 = 42;

async fn serve(doubler: &Mesh) -> Result<Instance> {
    let server = Server::builder().protocol(OwnProtocol::TypeByte(DOUBLE), async |mut connection| {
        let number = connection.read_u8().await?;
        connection.write_u16(2 * u16::from(number)).await?;
        connection.flush().await
    });
    Ok(doubler.register(server).bind("127.0.0.1:0").await?)
}

async fn call(shop: &Mesh) -> Result<u16> {
    let mut stream = shop.connect("doubler").await?;
    stream.write_all(&[DOUBLE, 21]).await?;
    stream.flush().await?;
    Ok(stream.read_u16().await?)
}

#[tokio::test]
async fn it_runs() {
    let datacenter = crate::datacenter::Datacenter::start().await;
    datacenter.shop_to("doubler", "allow").await;
    let _instance = serve(&datacenter.join("doubler").await).await.unwrap();
    assert_eq!(call(&datacenter.join("shop").await).await.unwrap(), 42);
}
