//! A macro that implements a generated service trait with a type's own `async fn`s.
use std::pin::Pin;

use tonic::{Response, Status};

/// Implements a service trait with the type's own `async fn`s of the same names. Each line gives a method's messages:
/// `fn sign(SignRequest) -> SignResponse;` calls `async fn sign(&self, Request<SignRequest>) -> Result<Response<SignResponse>, Status>`.
///
/// `#[async_trait]` would do the same, but would triple the time that this crate takes to compile. It gives each method lifetime
/// bounds that name the service, and the compiler caches its proof that a future is `Send` only for equal bounds. That proof visits
/// every type of the server. Here the future is boxed by a function without bounds, so all methods share one proof.
macro_rules! implement {
    (impl $service:ident for $name:ident {
        $(type $stream:ident = $stream_type:ty;)*
        $(fn $method:ident($request:ty) -> $response:ty;)*
    }) => {
        impl $service for $name {
            $(type $stream = $stream_type;)*
            $(
                fn $method<'this: 'call, 'call>(
                    &'this self,
                    request: tonic::Request<$request>,
                ) -> $crate::implement::Call<'call, $response> {
                    fn boxed(this: &$name, request: tonic::Request<$request>) -> $crate::implement::Call<'_, $response> {
                        Box::pin(this.$method(request))
                    }
                    boxed(self, request)
                }
            )*
        }
    };
}
pub(crate) use implement;

/// A call in flight that answers with `T`.
pub(crate) type Call<'call, T> = Pin<Box<dyn Future<Output = Result<Response<T>, Status>> + Send + 'call>>;
