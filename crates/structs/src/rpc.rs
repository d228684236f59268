//! Traits for the fields that many requests and replies share, such as the datacenter, the token and the query options.

use proconsul_msgpack::GoStr;

use crate::{
    Token,
    query::{QueryMeta, QueryOptions},
};

/// Access to the request fields that a server needs for any method: to forward the request, check its ACL token, and run it as a blocking
/// query.
pub trait RpcInfo {
    /// Datacenter that handles the request; empty for the local datacenter.
    fn datacenter(&self) -> &GoStr;

    /// The caller's token; `None` where the request cannot carry one.
    fn token(&self) -> Option<&Token>;

    /// The options of a query; `None` for writes, and for requests without options.
    fn query_options(&self) -> Option<&QueryOptions> {
        None
    }
}

/// A request whose datacenter and ACL token a client can fill in.
pub trait HasCaller {
    /// Datacenter that handles the request; empty for the local datacenter.
    fn datacenter_mut(&mut self) -> &mut GoStr;

    /// The caller's token.
    fn token_mut(&mut self) -> &mut Token;
}

/// A request that embeds `QueryOptions`.
pub trait HasQueryOptions {
    /// Returns the request's query options.
    fn options(&self) -> &QueryOptions;

    /// Returns the request's query options for modification.
    fn options_mut(&mut self) -> &mut QueryOptions;
}

/// A reply that embeds `QueryMeta`, the metadata of a read such as its index.
pub trait HasQueryMeta {
    /// Returns the reply's query metadata.
    fn meta(&self) -> &QueryMeta;

    /// Returns the reply's query metadata for modification.
    fn meta_mut(&mut self) -> &mut QueryMeta;
}

/// An empty string to return by reference, for example as the datacenter of a request that has no such field.
pub(crate) static NO_TEXT: GoStr = GoStr::EMPTY;

/// Implements [`RpcInfo`], `HasCaller` and (for reads) `HasQueryOptions` for request types.
///
/// The keyword says where a request keeps its options: `query` in `query_options`, `write` in `write_request`, and `dc` in `dc_specific`.
macro_rules! rpc_info {
    (query: $($query:ty),* $(,)?) => {
        $crate::rpc::rpc_info!(query in datacenter: $($query),*);
    };
    (query in $datacenter:ident: $($query:ty),*) => {
        $(impl $crate::RpcInfo for $query {
            #[allow(clippy::misnamed_getters, reason = "one request names its destination in another field")]
            fn datacenter(&self) -> &proconsul_msgpack::GoStr { &self.$datacenter }
            fn token(&self) -> Option<&$crate::Token> { Some(&self.query_options.token) }
            fn query_options(&self) -> Option<&$crate::query::QueryOptions> { Some(&self.query_options) }
        }
        impl $crate::HasQueryOptions for $query {
            fn options(&self) -> &$crate::query::QueryOptions { &self.query_options }
            fn options_mut(&mut self) -> &mut $crate::query::QueryOptions { &mut self.query_options }
        }
        impl $crate::HasCaller for $query {
            #[allow(clippy::misnamed_getters, reason = "one request names its destination in another field")]
            fn datacenter_mut(&mut self) -> &mut proconsul_msgpack::GoStr { &mut self.$datacenter }
            fn token_mut(&mut self) -> &mut $crate::Token { &mut self.query_options.token }
        })*
    };
    (write: $($write:ty),* $(,)?) => {
        $(impl $crate::RpcInfo for $write {
            fn datacenter(&self) -> &proconsul_msgpack::GoStr { &self.datacenter }
            fn token(&self) -> Option<&$crate::Token> { Some(&self.write_request.token) }
        }
        impl $crate::HasCaller for $write {
            fn datacenter_mut(&mut self) -> &mut proconsul_msgpack::GoStr { &mut self.datacenter }
            fn token_mut(&mut self) -> &mut $crate::Token { &mut self.write_request.token }
        })*
    };
    (dc: $($query:ty),* $(,)?) => {
        $(impl $crate::RpcInfo for $query {
            fn datacenter(&self) -> &proconsul_msgpack::GoStr { &self.dc_specific.datacenter }
            fn token(&self) -> Option<&$crate::Token> { Some(&self.dc_specific.query_options.token) }
            fn query_options(&self) -> Option<&$crate::query::QueryOptions> { Some(&self.dc_specific.query_options) }
        }
        impl $crate::HasQueryOptions for $query {
            fn options(&self) -> &$crate::query::QueryOptions { &self.dc_specific.query_options }
            fn options_mut(&mut self) -> &mut $crate::query::QueryOptions { &mut self.dc_specific.query_options }
        }
        impl $crate::HasCaller for $query {
            fn datacenter_mut(&mut self) -> &mut proconsul_msgpack::GoStr { &mut self.dc_specific.datacenter }
            fn token_mut(&mut self) -> &mut $crate::Token { &mut self.dc_specific.query_options.token }
        })*
    };
}
pub(crate) use rpc_info;

/// Implements [`HasQueryMeta`] for replies with a `query_meta`.
macro_rules! has_query_meta {
    ($($reply:ty),* $(,)?) => {
        $(impl $crate::HasQueryMeta for $reply {
            fn meta(&self) -> &$crate::query::QueryMeta { &self.query_meta }
            fn meta_mut(&mut self) -> &mut $crate::query::QueryMeta { &mut self.query_meta }
        })*
    };
}
pub(crate) use has_query_meta;
