#![doc = include_str!("../README.md")]

mod common; // pbcommon
mod config_entry; // pbconfigentry
mod connect; // pbconnect
mod events; // pbevents
mod instance; // pbservice: instances, encoded without their message
mod newer; // pbservice: named ports, which the generated types lack
mod proxy; // pbservice: proxies
mod raw; // messages in raw values
mod service; // pbservice: nodes, services, checks

pub mod methods; // the method table of both RPC systems

mod define; // macros that define conversions
mod error; // errors of values without a counterpart
mod mirror; // the conversion trait, with its impls for simple types
mod opaque; // free-form settings

pub use config_entry::narrowed::narrowed;
pub use error::{ConvertError, Reason};
pub use instance::{encode_instance, encode_nested};
pub use mirror::{Mirror, Optional, Part};
pub use newer::{add_ports, read_ports};
