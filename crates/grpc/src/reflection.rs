//! Reflection: names and descriptors of the services. Consul has it on the external surface, this server on the internal one too.
use std::{
    convert::Infallible,
    future::ready,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use http::{Request, Response};
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, Service},
    server::NamedService,
};
use tonic_reflection::{
    pb::{v1, v1alpha},
    server::{Builder, Error},
};

use crate::{Handler, Surface};

/// Both versions of the reflection service, which lists itself as well, as in grpc-go.
const OWN_NAMES: [&str; 2] = ["grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"];

/// Adds reflection of the services registered so far, so it comes last.
pub(crate) fn with(surface: Surface) -> Surface {
    let mut names = surface.services();
    names.extend(OWN_NAMES);
    names.sort_unstable();
    surface
        .with(LazyReflection::new(&names, Builder::build_v1))
        .with(LazyReflection::new(&names, Builder::build_v1alpha))
}

/// One version of the reflection service, built by its first call. Building decodes and indexes all descriptors, which would be the
/// largest part of a server's start, and most servers never get such a call. Clones share the service.
#[derive(Clone)]
struct LazyReflection<S> {
    names: Arc<[&'static str]>,
    build: fn(Builder<'static>) -> Result<S, Error>,
    service: Arc<OnceLock<Result<S, Error>>>,
}

impl<S> LazyReflection<S> {
    fn new(names: &[&'static str], build: fn(Builder<'static>) -> Result<S, Error>) -> Self {
        Self { names: names.into(), build, service: Arc::default() }
    }
}

impl<S: NamedService> NamedService for LazyReflection<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Handler> Service<Request<Body>> for LazyReflection<S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.service.get_or_init(|| (self.build)(builder(&self.names))) {
            Ok(service) => Handler::call(service, request),
            Err(error) => Box::pin(ready(Ok(Status::internal(error.to_string()).into_http()))),
        }
    }
}

/// Returns a builder that has all descriptors and lists the services `names`.
fn builder(names: &[&str]) -> Builder<'static> {
    let sets = [
        proconsul_proto::FDS,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        v1::FILE_DESCRIPTOR_SET,
        v1alpha::FILE_DESCRIPTOR_SET,
    ];
    let builder = Builder::configure().include_reflection_service(false);
    let builder = sets.into_iter().fold(builder, Builder::register_encoded_file_descriptor_set);
    names.iter().fold(builder, |builder, name| builder.with_service_name(*name))
}
