//! The shop as a service trait of `proconsul-rpc`, with a layer that checks the token.
use anyhow::Result;
use bytes::Bytes;
use echo_peers::shop::{self, Basket, Job, Order, REQUEST_ID_KEY, TIMEOUT};
use proconsul_rpc::{CallOptions, Denied, Incoming, Server, ServerBuilder};
use tokio::sync::OnceCell;
use tower::filter::FilterLayer;

/// A [`Basket`] whose attachment is not copied.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct SharedBasket {
    job: i32,
    orders: Vec<Order>,
    #[serde(with = "proconsul_rpc::shared_bytes")]
    attachment: Bytes,
}

#[proconsul_rpc::service]
pub trait Shop {
    async fn place(&self, basket: Basket) -> proconsul_rpc::Result<Basket>;
    async fn place_shared(&self, basket: SharedBasket) -> proconsul_rpc::Result<Basket>;
}

impl Shop for () {
    async fn place(&self, basket: Basket) -> proconsul_rpc::Result<Basket> {
        Ok(shop::handle(basket, |basket| Box::pin(forward(basket))).await?)
    }

    async fn place_shared(&self, basket: SharedBasket) -> proconsul_rpc::Result<Basket> {
        let SharedBasket { job, orders, attachment } = basket;
        self.place(Basket { job, orders, attachment }).await
    }
}

pub fn server() -> ServerBuilder {
    Server::builder().layer(FilterLayer::new(authenticate)).service(ShopServer::new(()))
}

fn authenticate(call: Incoming) -> Result<Incoming, Denied> {
    let is_admitted = shop::is_admitted(call.context().token(), call.context().metadata(REQUEST_ID_KEY));
    if is_admitted { Ok(call) } else { Err(Denied::new("unknown token")) }
}

async fn forward(basket: Basket) -> Result<Basket> {
    static SECOND: OnceCell<ShopClient> = OnceCell::const_new();
    let address = shop::own_address()?;
    let connect = async || anyhow::Ok(ShopClient::new(&super::builder::connect(address, Some(&shop::TOKEN)).await?));
    place(SECOND.get_or_try_init(connect).await?, basket).await
}

pub async fn place(client: &ShopClient, basket: Basket) -> Result<Basket> {
    let options = CallOptions::new().timeout(TIMEOUT).metadata(REQUEST_ID_KEY, shop::next_request_id());
    let client = client.with_options(options);
    if basket.job() == Job::SharedUpload {
        let Basket { job, orders, attachment } = basket;
        return Ok(client.place_shared(SharedBasket { job, orders, attachment }).await?);
    }
    Ok(client.place(basket).await?)
}
