//! The shop as a gRPC service with an interceptor, on any [`Transport`].
use std::{
    convert::Infallible,
    sync::{Arc, LazyLock},
    task::{Context, Poll},
};

use anyhow::{Context as _, Result};
use tokio::sync::OnceCell;
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{BoxFuture, Service, http, http::uri::PathAndQuery},
    metadata::AsciiMetadataValue,
    server::{Grpc, NamedService, UnaryService},
    service::interceptor::InterceptedService,
};
use tonic_prost::ProstCodec;

use super::{Client, Transport};
use crate::shop::{self, Basket, REQUEST_ID_KEY, TIMEOUT, TOKEN};

const PATH: &str = "/shop.Shop/Place";

#[derive(Clone)]
pub struct ShopServer<T: Transport>(Arc<OnceCell<Client<T>>>);

type Interceptor = fn(Request<()>) -> Result<Request<()>, Status>;

pub fn service<T: Transport>() -> InterceptedService<ShopServer<T>, Interceptor> {
    InterceptedService::new(ShopServer(Arc::default()), |request| {
        let text = |key| request.metadata().get(key)?.to_str().ok();
        let token = text("authorization").and_then(|header| header.strip_prefix("Bearer "));
        if shop::is_admitted(token, text(REQUEST_ID_KEY)) { Ok(request) } else { Err(Status::unauthenticated("")) }
    })
}

impl<T: Transport> NamedService for ShopServer<T> {
    const NAME: &str = "shop.Shop";
}

impl<T: Transport> Service<http::Request<Body>> for ShopServer<T> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let handler = self.clone();
        Box::pin(async { Ok(Grpc::new(ProstCodec::<Basket, Basket>::default()).unary(handler, request).await) })
    }
}

impl<T: Transport> UnaryService<Basket> for ShopServer<T> {
    type Response = Basket;
    type Future = BoxFuture<Response<Basket>, Status>;

    fn call(&mut self, request: Request<Basket>) -> Self::Future {
        let second = Arc::clone(&self.0);
        Box::pin(async move {
            let handled = shop::handle(request.into_inner(), |basket| Box::pin(forward(second, basket))).await;
            handled.map(Response::new).map_err(|error| Status::internal(error.to_string()))
        })
    }
}

async fn forward<T: Transport>(second: Arc<OnceCell<Client<T>>>, basket: Basket) -> Result<Basket> {
    let address = shop::own_address()?;
    let mut client = second.get_or_try_init(|| Client::to(address)).await?.clone();
    place(&mut client, basket).await
}

pub(super) async fn place<T: Transport>(client: &mut Client<T>, basket: Basket) -> Result<Basket> {
    static BEARER: LazyLock<Option<AsciiMetadataValue>> = LazyLock::new(|| format!("Bearer {}", *TOKEN).parse().ok());
    let mut request = Request::new(basket);
    request.metadata_mut().insert("authorization", BEARER.clone().context("the token is no header")?);
    request.metadata_mut().insert(REQUEST_ID_KEY, shop::next_request_id().parse()?);
    request.set_timeout(TIMEOUT);
    client.ready().await?;
    Ok(client.0.unary(request, PathAndQuery::from_static(PATH), ProstCodec::default()).await?.into_inner())
}
