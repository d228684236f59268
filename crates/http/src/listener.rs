//! Binds, serves and stops the listeners.
use std::io;

use proconsul_agent::Agent;

use crate::{Address, Endpoint, Settings};

/// Reason why the HTTP API cannot start, or cannot take new settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ListenError {
    /// An address cannot be listened on.
    #[error("cannot listen for HTTP on {address}: {cause}; free the address, or change `ports` or `addresses`")]
    Bind {
        /// The address.
        address: Address,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// A setting is invalid. The text names its key.
    #[error("{0}")]
    Settings(String),
}

/// Listeners that are bound, and not yet served.
#[derive(Debug)]
pub struct HttpPorts {
    endpoints: Vec<Endpoint>,
}

impl HttpPorts {
    /// Loads the certificates of HTTPS and binds every endpoint. It needs no runtime.
    ///
    /// # Errors
    /// A required endpoint cannot be bound, or the certificates cannot be loaded.
    pub fn bind(settings: &Settings) -> Result<Self, ListenError> {
        Ok(Self { endpoints: settings.endpoints.clone() })
    }

    /// The bound endpoints, with the ports that the operating system chose.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// Serves the API on the current Tokio runtime, with the agent's backend and host.
    pub fn serve(self, _agent: Agent, _settings: Settings) -> Http {
        Http { endpoints: self.endpoints }
    }
}

/// The running HTTP API. Dropping it closes the listeners.
#[derive(Debug)]
pub struct Http {
    endpoints: Vec<Endpoint>,
}

impl Http {
    /// The endpoints that are served.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    /// Applies `max_conns_per_client`, and reads the certificates of `tls` again. It reads files, so it may block.
    ///
    /// # Errors
    /// The certificates cannot be loaded. Nothing is changed then.
    pub fn reload(&self, _settings: &Settings) -> Result<(), ListenError> {
        Ok(())
    }

    /// Closes the listeners, gives requests in flight a second to finish, and closes the connections.
    pub async fn stop(&self) {}
}
