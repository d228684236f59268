//! The path of a call, whichever listener it came from.
//!
//! [`Methods`] holds one [`Handler`] for each method. Every call takes the same steps in front of its handler: choose the server by the
//! method's row, confirm leadership for a consistent read, resolve the token. The result is a reply or a [`Failure`], whose type says
//! whether the call must be forwarded. Typed requests enter through [`ServerBackend`], and requests in msgpack through
//! [`Methods::attempt`].
mod admission; // the steps in front of every handler
pub(crate) mod backend; // the `Backend` of a server
pub(crate) mod context; // server state, and the traits that services depend on
mod decode; // decodes requests
pub(crate) mod echo; // errors that repeat the caller's input
mod endpoint; // the part of a call that knows its method's types
pub(crate) mod faults; // error texts of handlers
pub(crate) mod features; // settings of ACLs and of the service mesh
mod handler; // the forms of a handler
mod methods; // handlers by method
mod outcome; // typed results of a call and of a log entry
pub(crate) mod own_calls; // calls that a server makes itself
pub(crate) mod read_waiters; // tasks that wait for a change in the state store
mod record; // notes a call's kind and denial in its record
mod recorded_log; // log entries in the record of their call
mod routing; // choice of the server
pub(crate) mod services; // the context of every handler

pub use backend::{DatacenterCache, Forwarding, ServerBackend};
pub(crate) use handler::{Admitted, Form, Response, write_with};
pub use handler::{Handler, Refused, Route, Servable, future, immediate, write};
pub use methods::Methods;
pub use outcome::{Attempt, Failure, ForwardTarget};
pub use routing::Consistency;
pub(crate) use routing::to_primary;

pub use crate::blocking::query;
