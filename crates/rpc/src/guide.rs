//! The guides of the manual. Begin with [`own_rpc_system`]. A path such as `docs/metrics.md` names a file of the repository.

// The first definition of a link's label counts. So `links.md` leads to modules, where a page's own definitions lead to files.

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/own-rpc-system.md")]
pub mod own_rpc_system {}

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/calls.md")]
pub mod calls {}

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/production.md")]
pub mod production {}

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/streams.md")]
pub mod streams {}

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/versions.md")]
pub mod versions {}

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/reference.md")]
pub mod reference {}

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/from-tarpc.md")]
pub mod from_tarpc {}

// Its code is a part of the example `from_tonic`, whose test compares the two.
#[cfg(not(doctest))]
#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/from-tonic.md")]
pub mod from_tonic {}

// Its code is a part of the example `prometheus`, whose test compares the two.
#[cfg(not(doctest))]
#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/metrics.md")]
pub mod metrics {}
