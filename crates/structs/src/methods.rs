//! The table that describes each of Consul's net/rpc methods, and a marker type for each method.
//!
//! [`METHODS`] has one row for each net/rpc method of Consul. A handler is registered for a [`Method`], a marker type that ties a row to
//! its request and reply types. So a handler without a row does not compile.

mod draft; // builder of a row
mod table; // the rows, and nothing else

pub mod acl; // ACL methods
pub mod auto_config; // an agent's initial configuration
pub mod auto_encrypt; // an agent's initial certificate
pub mod catalog; // nodes and services
pub mod config_entry; // settings of the mesh
pub mod connect_ca; // the authority of the mesh
pub mod coordinate; // network coordinates
pub mod discovery_chain; // compiled discovery chains
pub mod federation_state; // mesh gateways of each datacenter
pub mod health; // checks
pub mod intention; // allowed and denied calls between services
pub mod internal; // methods that agents call for the UI, operators and the mesh
pub mod kvs; // keys and values
pub mod operator; // Raft, autopilot and usage counts
pub mod prepared_query; // prepared queries
pub mod session; // sessions, which lock keys
pub mod status; // leader, peers, liveness
pub mod txn; // transactions

use proconsul_msgpack::Shape;
use proconsul_types::{MethodRow, internal::same_text};

use crate::{
    RpcInfo,
    internal::{KeyringOp, KeyringRequest},
};

pub use table::{METHOD_COUNT, METHODS};

/// A net/rpc method with the types it carries.
pub trait Method {
    /// Request that a client sends.
    type Request: RpcInfo;
    /// Reply that the client receives when the call succeeds.
    type Reply;
    /// The method's position in [`METHODS`].
    const INDEX: u16;
    /// The method's row in [`METHODS`], which describes its properties.
    const ROW: &'static MethodRow;
}

/// Position of the method with this full name (`KVS.Get`) in [`METHODS`]; `None` when Consul has no such method.
pub fn find(name: impl AsRef<[u8]>) -> Option<u16> {
    let name = name.as_ref();
    METHODS.binary_search_by(|row| row.name.as_bytes().cmp(name)).ok().map(|index| index as u16)
}

/// Returns true if a request may run twice, even at the same time, so that a client may retry and hedge it. `body` is its encoded
/// argument. An unknown method is not repeatable.
///
/// The repeatable requests are reads and session renewals. Consul classifies all gossip keyring operations as reads, but only listing the
/// keys is repeatable.
///
/// ```
/// use proconsul_structs::is_repeatable;
///
/// assert!(is_repeatable("KVS.Get", &[0x80]) && !is_repeatable("KVS.Apply", &[0x80]));
/// ```
pub fn is_repeatable(method: &str, body: &[u8]) -> bool {
    match find(method) {
        Some(internal::KeyringOperation::INDEX) => {
            proconsul_msgpack::from_slice(body).is_ok_and(|it: KeyringRequest| it.operation == KeyringOp::List)
        }
        Some(session::Renew::INDEX) => true,
        index => index.is_some_and(|index| METHODS[usize::from(index)].changes_nothing()),
    }
}

/// True if any method belongs to this service (`KVS`).
pub fn has_service(service: impl AsRef<[u8]>) -> bool {
    METHODS.iter().any(|row| row.service().as_bytes() == service.as_ref())
}

/// Returns a method's position in `METHODS` like [`find`], but at compile time. An unknown method name is a compile error.
const fn index_of(service: &str, method: &str) -> u16 {
    let mut index = 0;
    while index < METHOD_COUNT {
        let row = &METHODS[index];
        if same_text(row.service(), service) && same_text(row.method(), method) {
            return index as u16;
        }
        index += 1;
    }
    panic!("no row of METHODS has this name");
}

/// Describes one RPC method and its request and reply types as a value, for tools that choose the method at run time.
#[derive(Clone, Copy, Debug)]
pub struct Marker {
    /// The method's position in [`METHODS`].
    pub index: u16,
    /// Purpose of the method, in a line.
    pub meaning: &'static str,
    /// Returns the run-time description of the request type.
    pub request: fn() -> Shape,
    /// Returns the run-time description of the reply type.
    pub reply: fn() -> Shape,
}

/// Returns the description of every RPC method, grouped by service.
pub fn markers() -> impl Iterator<Item = &'static Marker> {
    SERVICES.iter().copied().flatten()
}

/// Purpose of the method at this position in [`METHODS`], in a line; empty where there is no such method.
pub fn meaning(index: u16) -> &'static str {
    markers().find(|marker| marker.index == index).map(|marker| marker.meaning).unwrap_or_default()
}

/// Declares a marker type for each method of one RPC service. The service must also be listed in [`SERVICES`].
///
/// The first line of each method's doc comment is also its description at run time, so it must be a complete sentence.
macro_rules! methods {
    ($service:literal {
        $(#[doc = $meaning:literal] $(#[$method_doc:meta])* $method:ident($request:ty) -> $reply:ty;)*
    }) => {
        /// The run-time descriptions of this RPC service's methods.
        pub(super) const MARKERS: &[super::Marker] = &[$(super::Marker {
            index: <$method as super::Method>::INDEX,
            meaning: $meaning.trim_ascii(),
            request: <$request as proconsul_msgpack::Shaped>::shape,
            reply: <$reply as proconsul_msgpack::Shaped>::shape,
        },)*];

        $(
            #[doc = $meaning]
            $(#[$method_doc])*
            #[derive(Clone, Copy, Debug)]
            pub enum $method {}

            impl super::Method for $method {
                type Request = $request;
                type Reply = $reply;
                const INDEX: u16 = super::index_of($service, stringify!($method));
                const ROW: &'static proconsul_types::MethodRow = &super::METHODS[Self::INDEX as usize];
            }

            impl proconsul_types::RpcMethod for $method {
                type Request = $request;
                type Reply = $reply;
                const NAME: &'static str = <Self as super::Method>::ROW.name;
                // Consul classifies `Internal.KeyringOperation` as a read, but it can change the gossip keys, which are not in the state
                // store.
                const IS_READ_ONLY: bool = <Self as super::Method>::ROW.changes_nothing()
                    && !proconsul_types::internal::same_text(Self::NAME, "Internal.KeyringOperation");
            }
        )*
    };
}
pub(crate) use methods;

/// The run-time descriptions of the methods of each RPC service.
const SERVICES: &[&[Marker]] = &[
    acl::MARKERS,
    auto_config::MARKERS,
    auto_encrypt::MARKERS,
    catalog::MARKERS,
    config_entry::MARKERS,
    connect_ca::MARKERS,
    coordinate::MARKERS,
    discovery_chain::MARKERS,
    federation_state::MARKERS,
    health::MARKERS,
    intention::MARKERS,
    internal::MARKERS,
    kvs::MARKERS,
    operator::MARKERS,
    prepared_query::MARKERS,
    session::MARKERS,
    status::MARKERS,
    txn::MARKERS,
];
