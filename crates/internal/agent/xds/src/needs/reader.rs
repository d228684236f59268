//! Supplies the current results of queries to the code that builds a snapshot, and records which queries that code has read.
use std::{
    any::{Any, TypeId},
    collections::BTreeMap,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use proconsul_agent::leaves::LeafSubject;
use proconsul_backend::Callable;
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    HasCaller, HasQueryMeta, HasQueryOptions, Method, RpcInfo, Shared,
    connect_ca::IssuedCert,
    intention::{IndexedIntentionMatches, Intention, IntentionQueryRequest},
    methods::intention::Match,
};
use prost::Message;

use super::{
    Environment, Intentions,
    fetch::{Fetch, GrpcQuery, IntentionsWithDefault, LeafQuery, RpcPoll, RpcQuery},
    principal::Credentials,
    table::{Key, Listener, Reads, Table},
};

/// What decides the reply to a query, and so which proxies can share it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visibility {
    /// The query needs no permission.
    Public,
    /// The reply is the same for all tokens that may read every service and every node.
    Catalog,
    /// The reply is the same for all tokens with equal permissions in this datacenter.
    Permissions,
    /// Another datacenter takes part, in which tokens with equal permissions here may differ.
    Token,
}

/// The source of data for a gathering, which is a plain function from a registration to its part of a snapshot.
///
/// Every method returns at once. It returns `None` if the query has not answered yet, has failed or is denied, and the reader records
/// which. The gathering runs again whenever a value that it has read changes, and its result is used only if no query is still
/// awaited. So a gathering does two things with `None`:
///
/// - It leaves out what the proxy can do without, such as one upstream.
/// - It returns `None` itself if the proxy cannot do without the value. It reads everything else first, so that the queries run at the
///   same time.
///
/// A query that the next run does not repeat is cancelled. Requests need no token and no query options, and an empty `datacenter` is
/// this datacenter. `subject` is the name by which `proconsul explain proxy` reports the query, after the name of the method.
pub(crate) struct Reader<'a> {
    table: &'a Arc<Table>,
    environment: &'a Environment,
    credentials: &'a Credentials,
    listener: &'a Arc<Listener>,
    /// The reads of the previous run that this run has not repeated yet.
    previous: Reads,
    reads: Reads,
    needs_own_token: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        table: &'a Arc<Table>,
        environment: &'a Environment,
        credentials: &'a Credentials,
        listener: &'a Arc<Listener>,
        previous: Reads,
    ) -> Self {
        Self { table, environment, credentials, listener, previous, reads: BTreeMap::new(), needs_own_token: false }
    }

    /// Returns the reads of this run, and whether it has made a query that proxies with different tokens cannot share.
    pub(super) fn finish(self) -> (Reads, bool) {
        (self.reads, self.needs_own_token)
    }

    /// Facts about this process.
    pub(crate) fn environment(&self) -> &'a Environment {
        self.environment
    }

    /// Follows a blocking query. The reply's query metadata is cleared.
    pub(crate) fn get<M>(&mut self, subject: &[u8], request: M::Request) -> Option<Arc<M::Reply>>
    where
        M: Callable<Request: HasQueryOptions + HasCaller, Reply: HasQueryMeta + PartialEq + Sync>,
    {
        self.query::<M, _>(Visibility::Permissions, subject, request, |reply| reply)
    }

    /// Follows a blocking query, and keeps only a part of its reply. Two calls with the same request and the same `T` must keep the
    /// same part.
    pub(super) fn query<M, T>(
        &mut self,
        visibility: Visibility,
        subject: &[u8],
        mut request: M::Request,
        keep: fn(M::Reply) -> T,
    ) -> Option<Arc<T>>
    where
        M: Callable<Request: HasQueryOptions + HasCaller, Reply: HasQueryMeta>,
        T: PartialEq + Send + Sync + 'static,
    {
        if request.datacenter().is_empty() {
            *request.datacenter_mut() = self.environment.datacenter.clone();
        }
        let query = self.describe(M::ROW.name, subject, request.datacenter(), visibility);
        let encoded = proconsul_msgpack::to_vec(&request).unwrap_or_default();
        self.read(query, encoded, &|| Box::new(RpcQuery::<M, T> { request: request.clone(), keep }))
    }

    /// Follows the intentions that a request matches, together with the servers' default.
    pub(super) fn intentions_with_default(
        &mut self,
        subject: &[u8],
        request: IntentionQueryRequest,
        keep: fn(IndexedIntentionMatches) -> Vec<Shared<Intention>>,
    ) -> Option<Arc<(Intentions, bool)>> {
        let query = self.describe(Match::ROW.name, subject, &request.datacenter, Visibility::Permissions);
        let encoded = proconsul_msgpack::to_vec(&request).unwrap_or_default();
        self.read(query, encoded, &|| {
            let matching = RpcQuery { request: request.clone(), keep };
            Box::new(IntentionsWithDefault { matching, last_default: None.into() })
        })
    }

    /// Repeats a call that cannot block, such as `Catalog.ListDatacenters`, with this pause between calls.
    pub(crate) fn poll<M>(&mut self, subject: &[u8], request: M::Request, interval: Duration) -> Option<Arc<M::Reply>>
    where
        M: Callable<Request: HasQueryOptions, Reply: PartialEq + Sync>,
    {
        self.poll_part::<M, _>(Visibility::Permissions, subject, request, interval, |reply| reply)
    }

    /// As [`poll`](Self::poll), and keeps only a part of the reply.
    pub(super) fn poll_part<M, T>(
        &mut self,
        visibility: Visibility,
        subject: &[u8],
        request: M::Request,
        interval: Duration,
        keep: fn(M::Reply) -> T,
    ) -> Option<Arc<T>>
    where
        M: Callable<Request: HasQueryOptions>,
        T: PartialEq + Send + Sync + 'static,
    {
        let query = self.describe(M::ROW.name, subject, request.datacenter(), visibility);
        let encoded = proconsul_msgpack::to_vec(&request).unwrap_or_default();
        self.read(query, encoded, &|| Box::new(RpcPoll::<M, T> { request: request.clone(), interval, keep }))
    }

    /// Follows a blocking query of the peering service, by the path of its gRPC method, and keeps a part of its reply. With peering
    /// disabled the reply is empty.
    pub(crate) fn grpc<Reply, T>(
        &mut self,
        path: &'static str,
        subject: &[u8],
        request: &impl Message,
        keep: fn(Reply) -> T,
    ) -> Option<Arc<T>>
    where
        Reply: Message + Default + 'static,
        T: PartialEq + Send + Sync + 'static,
    {
        let method = path.rsplit('.').next().unwrap_or(path);
        let query = self.describe(method, subject, &GoStr::EMPTY, Visibility::Permissions);
        self.read(query, request.encode_to_vec(), &|| {
            Box::new(GrpcQuery { path, request: request.encode_to_vec().into(), keep })
        })
    }

    /// Follows the leaf of a service, which has these DNS names besides its SPIFFE ID. It needs `service:write`.
    pub(crate) fn leaf(&mut self, service: &GoStr, mut dns_names: Vec<String>) -> Option<Arc<IssuedCert>> {
        dns_names.sort();
        dns_names.dedup();
        let encoded = format!("{service:?} {dns_names:?}");
        self.leaf_of(service, encoded.into(), &LeafSubject::Service { name: service.clone(), dns_names })
    }

    /// Follows the leaf of this datacenter's mesh gateways. It needs `mesh:write`.
    pub(crate) fn mesh_gateway_leaf(&mut self) -> Option<Arc<IssuedCert>> {
        self.leaf_of(b"mesh gateway", Vec::new(), &LeafSubject::MeshGateway)
    }

    fn leaf_of(&mut self, name: &[u8], encoded: Vec<u8>, subject: &LeafSubject) -> Option<Arc<IssuedCert>> {
        let query = self.describe("ConnectCA.Sign", name, &GoStr::EMPTY, Visibility::Permissions);
        self.read(query, encoded, &|| Box::new(LeafQuery(subject.clone())))
    }

    fn describe(&self, method: &'static str, subject: &[u8], datacenter: &GoStr, visibility: Visibility) -> Query {
        let is_local = datacenter.is_empty() || *datacenter == self.environment.datacenter;
        let (remote, visibility) =
            if is_local { (GoStr::EMPTY, visibility) } else { (datacenter.clone(), Visibility::Token) };
        Query { method, subject: subject.into(), remote, visibility }
    }

    fn read<T: Send + Sync + 'static>(&mut self, query: Query, request: Vec<u8>, start: Start<'_>) -> Option<Arc<T>> {
        self.read_erased(query, request, TypeId::of::<T>(), start)?.downcast().ok()
    }

    fn read_erased(
        &mut self,
        Query { method, subject, remote, visibility }: Query,
        request: Vec<u8>,
        kept: TypeId,
        start: Start<'_>,
    ) -> Option<Arc<dyn Any + Send + Sync>> {
        let Some(principal) = self.credentials.principal_for(visibility) else {
            self.needs_own_token = true;
            return None;
        };
        let key = Key { method, subject, remote, principal: principal.id(), request: Bytes::from(request), kept };
        if let Some(read) = self.reads.get(&key) {
            return read.value();
        }
        let mut read = self.previous.remove(&key).unwrap_or_else(|| {
            let may_lag = visibility == Visibility::Token;
            self.table.follow(&key, principal, may_lag, self.listener, start)
        });
        read.refresh();
        let value = read.value();
        self.reads.insert(read.key().clone(), read);
        value
    }
}

/// Creates a query. It is called only if no proxy follows that query yet.
type Start<'a> = &'a dyn Fn() -> Box<dyn Fetch>;

struct Query {
    method: &'static str,
    subject: GoStr,
    /// The datacenter; empty: this datacenter.
    remote: GoStr,
    visibility: Visibility,
}
