//! The gRPC reflection service, which gives clients the names and descriptors of the services. It needs the feature
//! `reflection`.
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
};
use tonic_reflection::{
    pb::{v1, v1alpha},
    server::{Builder, Error},
};

use crate::Handler;

/// The names of both versions of the reflection service. As in grpc-go, the service includes them in its list of
/// services.
const OWN_NAMES: [&str; 2] = ["grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"];

/// Returns both versions of the gRPC reflection service with their names, for [`Surface::with_named`](crate::Surface::with_named).
///
/// The server's method table must include [`BUILTIN_METHODS`](crate::BUILTIN_METHODS), which describes their methods.
///
/// Both versions list `services`. They serve the descriptors in `descriptors`, which are encoded `FileDescriptorSet`s,
/// and the descriptors of the health and reflection services.
pub fn reflection(services: &[&'static str], descriptors: &[&'static [u8]]) -> [(&'static str, Arc<dyn Handler>); 2] {
    let mut names = [services, &OWN_NAMES].concat();
    names.sort_unstable();
    let described = Arc::new(Described { names, descriptors: descriptors.to_vec() });
    [
        (OWN_NAMES[0], Arc::new(LazyReflection::new(&described, Builder::build_v1))),
        (OWN_NAMES[1], Arc::new(LazyReflection::new(&described, Builder::build_v1alpha))),
    ]
}

struct Described {
    names: Vec<&'static str>,
    descriptors: Vec<&'static [u8]>,
}

/// One version of the reflection service, built by its first call. Building decodes and indexes all descriptors, which would be the
/// largest part of a server's start, and most servers never get such a call. Clones share the service.
#[derive(Clone)]
struct LazyReflection<S> {
    described: Arc<Described>,
    build: fn(Builder<'static>) -> Result<S, Error>,
    service: Arc<OnceLock<Result<S, Error>>>,
}

impl<S> LazyReflection<S> {
    fn new(described: &Arc<Described>, build: fn(Builder<'static>) -> Result<S, Error>) -> Self {
        Self { described: Arc::clone(described), build, service: Arc::default() }
    }
}

impl<S: Handler> Service<Request<Body>> for LazyReflection<S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.service.get_or_init(|| (self.build)(self.described.builder())) {
            Ok(service) => Handler::call(service, request),
            Err(error) => Box::pin(ready(Ok(Status::internal(error.to_string()).into_http()))),
        }
    }
}

impl Described {
    fn builder(&self) -> Builder<'static> {
        let builtin = [tonic_health::pb::FILE_DESCRIPTOR_SET, v1::FILE_DESCRIPTOR_SET, v1alpha::FILE_DESCRIPTOR_SET];
        let sets = self.descriptors.iter().copied().chain(builtin);
        let builder = Builder::configure().include_reflection_service(false);
        let builder = sets.fold(builder, Builder::register_encoded_file_descriptor_set);
        self.names.iter().fold(builder, |builder, name| builder.with_service_name(*name))
    }
}
