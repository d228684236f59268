//! Settings of the admin interface, which shows connections and metrics. It listens on `ports.admin`, and on a unix socket in `data_dir`.
use std::path::PathBuf;

use proconsul_server::AdminAt;

/// Default admin port, on 127.0.0.1.
pub const ADMIN_PORT_DEFAULT: u16 = 8310;

/// Name of the unix socket in the data directory.
pub const ADMIN_SOCKET: &str = "admin.sock";

/// Settings of the admin listeners from files and flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admin {
    /// `ports.admin`.
    pub port: AdminPort,
    /// `data_dir`.
    pub data_dir: Option<PathBuf>,
}

/// `ports.admin`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminPort {
    /// Not set: [`ADMIN_PORT_DEFAULT`], if it is free.
    #[default]
    Default,
    /// -1: no listener.
    Off,
    /// This port, or the server does not start; 0: the operating system chooses.
    Given(u16),
}

impl AdminPort {
    /// Converts the key's number.
    ///
    /// # Errors
    /// The number is neither a port nor -1. The text continues a sentence that begins with the key.
    pub(crate) fn of(port: i64) -> Result<Self, String> {
        match port {
            -1 => Ok(Self::Off),
            port => u16::try_from(port).map(Self::Given).map_err(|_| {
                format!("is {port}: a port is between 1 and 65535, or 0 to be given one, or -1 for no such listener")
            }),
        }
    }
}

impl Admin {
    /// Addresses of the listeners: the unix socket in `data_dir`, and the TCP port.
    pub fn listeners(&self) -> Vec<AdminAt> {
        let port = match self.port {
            AdminPort::Default => Some(AdminAt::LoopbackIfFree(ADMIN_PORT_DEFAULT)),
            AdminPort::Off => None,
            AdminPort::Given(port) => Some(AdminAt::Loopback(port)),
        };
        let socket = self.data_dir.as_ref().map(|directory| AdminAt::Socket(directory.join(ADMIN_SOCKET)));
        socket.into_iter().chain(port).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_port_may_be_taken_and_one_that_is_asked_for_may_not() {
        let listeners = |port| format!("{:?}", Admin { port, data_dir: None }.listeners());
        assert_eq!(listeners(AdminPort::Default), "[LoopbackIfFree(8310)]");
        assert_eq!(listeners(AdminPort::Given(8310)), "[Loopback(8310)]");
        assert_eq!(listeners(AdminPort::Off), "[]");
    }
}
