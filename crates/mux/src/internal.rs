//! Items that only proconsul's own crates need. They may change in any release.
#[cfg(feature = "listen")]
pub mod listen; // binds the sockets of every port of a node

#[cfg(all(feature = "tls", feature = "tonic"))]
pub use crate::driver::peer_certs::tls_connect_info;
#[cfg(feature = "driver")]
pub use crate::driver::{
    accept::{configure_tcp, send_promptly, serve_from},
    admission::{Admission, Admit, Admitted, Arrival, Multiplexed, MultiplexedConnections},
    consul_rules::ConsulRules,
    detect::{Choice, begins_http1},
    dial::{tcp::connect_from, user_timeout::UserTimeout},
    entry::EntryExt,
    lingering_close::{LINGERING_CLOSE_MAX, close as close_lingering},
    log::Quiet,
    own::is_unserved,
    peer_alert::{PeerAlert, is_peer_alert},
    registry::RegistryExt,
    reserve::Reserve,
    rules::PortRules,
    stream::AttachmentExt,
    transport::Transport,
};
#[cfg(feature = "tls")]
pub use crate::driver::{dial::reloads::DialledExt, in_words::InWords, tls::servable, tls_stream::connect_tls};
pub use crate::{
    routes::{H2, HTTP2_PREFACE, LAST_TYPE_BYTE, TLS_BYTE, row_of, row_of_alpn, row_of_byte},
    unserved::Unserved,
};
