//! The guides of the manual. Begin with [`own_rpc_system`]. A path such as `docs/metrics.md` names a file of the repository.

// In Markdown, the first definition of a link label wins. Including `links.md` first therefore makes links point to these modules, and
// overrides each page's own definitions, which point to files.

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
#[doc = include_str!("../guide/wire-formats.md")]
pub mod wire_formats {}

// This page's code is taken from the program in `tests/queue`, whose test checks that the two match.
#[cfg(not(doctest))]
#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/replicated.md")]
pub mod replicated {}

#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/from-tarpc.md")]
pub mod from_tarpc {}

// This page's code is not run as doctests. It is taken from the example `from_tonic`, whose test checks that the two match.
#[cfg(not(doctest))]
#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/from-tonic.md")]
pub mod from_tonic {}

// This page's code is not run as doctests. It is taken from the example `prometheus`, whose test checks that the two match.
#[cfg(not(doctest))]
#[doc = include_str!("../guide/links.md")]
#[doc = include_str!("../guide/metrics.md")]
pub mod metrics {}
