//! The TLS protocol versions that config entries can set as the minimum or maximum for proxies and gateways.

use crate::text_set::text_set;

text_set! {
    /// A TLS protocol version, used as the minimum or maximum version of a proxy or gateway.
    pub enum TlsVersion {
        /// No version is set. An ingress listener then inherits its gateway's setting, and otherwise the proxy's default applies.
        Unspecified = "",
        /// Uses the proxy's default version. Unlike an unset version, it does not inherit the gateway's setting.
        Auto = "TLS_AUTO",
        /// TLS 1.0.
        Tls1_0 = "TLSv1_0",
        /// TLS 1.1.
        Tls1_1 = "TLSv1_1",
        /// TLS 1.2.
        Tls1_2 = "TLSv1_2",
        /// TLS 1.3.
        Tls1_3 = "TLSv1_3",
        /// A placeholder for an invalid TLS version. A config entry that contains it is rejected.
        Invalid = "TLS_INVALID",
    }
}
