//! Defines the method table, which resolves the method name in a request to an index. The table holds the methods that a listener offers,
//! and not their handlers.
use std::collections::{HashMap, HashSet};

use foldhash::fast::RandomState;
use proconsul_msgpack::GoStr;
use proconsul_types::{Listener, MethodRow};

/// The methods that a listener offers, by name.
#[derive(Debug)]
pub struct MethodTable {
    rows: &'static [MethodRow],
    by_name: HashMap<&'static [u8], u16, RandomState>,
    services: HashSet<&'static [u8], RandomState>,
    pub(crate) mode: Mode,
}

/// The kind of methods that a server hosts. It determines how the server parses requests, and how closely it imitates Consul.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Consul's own methods. Bodies are in Consul's dialect of MessagePack, and the server behaves as Go's does.
    Consul,
    /// The services of `proconsul-rpc`. A body is in the compact encoding or in standard MessagePack, and has at most `body_bytes_max`
    /// bytes.
    OwnServices { body_bytes_max: usize },
    /// Every method name resolves to the first entry of the table, and the user's service routes calls by name itself.
    AnyName,
}

impl Mode {
    /// Returns true if the server hosts an application's own services, defined with `proconsul-rpc`. Its responses then need not be
    /// identical to a Consul server's.
    #[inline]
    pub(crate) fn has_own_services(self) -> bool {
        matches!(self, Self::OwnServices { .. })
    }

    /// Returns the configured maximum size of a request body. Only a `proconsul-rpc` server has this setting.
    #[inline]
    pub(crate) fn body_bytes_max(self) -> Option<usize> {
        match self {
            Self::OwnServices { body_bytes_max } => Some(body_bytes_max),
            Self::Consul | Self::AnyName => None,
        }
    }
}

impl MethodTable {
    /// Builds the table of those methods in `rows` that belong to `listener`. A method's index is its position in `rows`, so it is the same
    /// for every listener.
    pub fn new(rows: &'static [MethodRow], listener: Listener) -> Self {
        let offered = || rows.iter().enumerate().filter(|(_, row)| row.listener == listener);
        let by_name =
            offered().filter_map(|(index, row)| Some((row.name.as_bytes(), u16::try_from(index).ok()?))).collect();
        let services = offered().map(|(_, row)| row.service().as_bytes()).collect();
        Self { rows, by_name, services, mode: Mode::Consul }
    }

    /// Returns the entries of all methods in the table, including the methods that this listener does not offer.
    pub fn rows(&self) -> &'static [MethodRow] {
        self.rows
    }

    /// Returns the table entry of the method with this index.
    pub fn row(&self, index: u16) -> Option<&'static MethodRow> {
        self.rows.get(usize::from(index))
    }

    /// Finds a method by the name a client sent.
    ///
    /// # Errors
    /// The name is unknown. The error distinguishes the same cases as Go: the name has no dot, the service (the part before the last dot)
    /// does not exist, or the service has no such method.
    pub fn find(&self, name: &[u8]) -> Result<u16, Unknown> {
        if let Some(index) = self.by_name.get(name) {
            return Ok(*index);
        }
        if self.mode == Mode::AnyName {
            return Ok(0);
        }
        Err(match name.iter().rposition(|byte| *byte == b'.') {
            None => Unknown::IllFormed,
            Some(dot) if self.services.contains(&name[..dot]) => Unknown::Method,
            Some(_) => Unknown::Service,
        })
    }
}

/// Reason why a method name was not found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// The name has no dot.
    IllFormed,
    /// There is no such service.
    Service,
    /// The service has no such method.
    Method,
}

impl Unknown {
    /// Returns the error text for the caller, byte for byte as Consul sends it. The text includes `name` unchanged, even if it is not valid
    /// UTF-8.
    pub fn text(self, name: &[u8]) -> GoStr {
        let what: &[u8] = match self {
            Self::IllFormed => b"rpc: service/method request ill-formed: ",
            Self::Service => b"rpc: can't find service ",
            Self::Method => b"rpc: can't find method ",
        };
        GoStr::from([what, name].concat())
    }
}
