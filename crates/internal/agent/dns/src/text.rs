//! Error texts for messages that cannot be read. Peers see them: they are the same as in `miekg/dns` 1.1.50, which Consul uses.
use std::{borrow::Cow, fmt};

/// Reason why a message cannot be read, in the words of Go's library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable(Cow<'static, str>);

impl Unreadable {
    /// A name, or the data of an option, goes beyond its end.
    pub(crate) const BUFFER: Self = Self(Cow::Borrowed("dns: buffer size too small"));
    /// A number of two bytes is cut.
    pub(crate) const UINT16: Self = Self(Cow::Borrowed("dns: overflow unpacking uint16"));
    /// A number of four bytes is cut.
    pub(crate) const UINT32: Self = Self(Cow::Borrowed("dns: overflow unpacking uint32"));
    /// Options are cut.
    pub(crate) const OPT: Self = Self(Cow::Borrowed("dns: overflow unpacking opt"));
    /// A record says that it is longer than the message.
    pub const RECORD: Self = Self(Cow::Borrowed("dns: overflowing header size"));
    /// A label's length has undefined type bits.
    pub(crate) const LABEL: Self = Self(Cow::Borrowed("dns: bad rdata"));
    /// A name is longer than 255 bytes.
    pub const LONG_NAME: Self = Self(Cow::Borrowed("dns: domain name exceeded 255 wire-format octets"));
    /// A name has too many pointers.
    pub(crate) const POINTERS: Self = Self(Cow::Borrowed("dns: too many compression pointers"));
    /// A client's network has an unknown address family.
    pub(crate) const FAMILY: Self = Self(Cow::Borrowed("dns: bad address family"));
    /// The prefix of a client's network is longer than an address.
    pub(crate) const NETMASK: Self = Self(Cow::Borrowed("dns: bad netmask"));

    /// The keepalive option has data that is no number of two bytes.
    pub(crate) fn keepalive(len: usize) -> Self {
        Self(Cow::Owned(format!("dns: length mismatch, want 0/2 but got {len}")))
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unreadable {}
