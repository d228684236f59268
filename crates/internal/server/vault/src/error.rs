//! Errors of the Vault client. None of them contains a token or a credential.

/// Reason why Vault was not used, or did not do what it was asked. It never contains a token or a credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration, or a file that it names, cannot be used.
    #[error("{0}")]
    Config(String),
    /// No complete response arrived.
    #[error("Vault cannot be reached: {request}: {cause}")]
    Unreachable {
        /// Method and URL.
        request: String,
        /// What went wrong.
        cause: String,
    },
    /// Vault responded with an error status.
    #[error("Vault responded with status {status} to {request}: {text}{}", remedy(*status, text))]
    Status {
        /// Method and URL.
        request: String,
        /// HTTP status.
        status: u16,
        /// Vault's error messages.
        text: String,
    },
    /// A response lacks this field.
    #[error("Vault's response has no usable `{0}`")]
    Missing(&'static str),
    /// Too many requests wait for their turn.
    #[error("too many requests are waiting for Vault; try again later")]
    Busy,
}

impl Error {
    /// Returns the HTTP status with which Vault responded.
    pub fn status(&self) -> Option<u16> {
        if let Self::Status { status, .. } = self { Some(*status) } else { None }
    }

    /// True if the same request may succeed when fewer are sent.
    pub fn is_rate_limit(&self) -> bool {
        *self == Self::Busy || self.status() == Some(429)
    }

    /// True if Vault rejected the content of one request, and will serve other requests.
    pub fn is_bad_request(&self) -> bool {
        matches!(self, Self::Status { status: 400, text, .. } if !text.contains("unknown role"))
    }
}

fn remedy(status: u16, text: &str) -> &'static str {
    match status {
        403 => "; check that the token is valid, and that its Vault policy allows this path",
        503 if text.contains("sealed") => "; signing resumes when Vault is unsealed",
        _ => "",
    }
}
