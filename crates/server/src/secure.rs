//! TLS of a server: settings, certificate files, and a generated certificate if no file is configured.
use proconsul_mux::alpn_names;
use proconsul_tls::{Automatic, Settings, Tls, internal::TlsExt as _};

use crate::{Config, PortAt, StartError};

/// Reads the files that the configuration names. If it names no certificate for the server port or the gRPC port with TLS, one is
/// generated in memory, as in Consul. Type byte 7 and that gRPC port present it; it verifies no peer.
pub(crate) fn load(config: &Config) -> Result<Tls, StartError> {
    let settings = settings(config);
    let tls = Tls::load(settings.clone())?;
    if lacks_certificate(&settings) {
        tls.set_automatic(automatic(&settings)?)?;
    }
    Ok(tls)
}

/// Applies the `tls` stanza of another configuration to new connections. Names keep their values from the start, as the catalog has them.
pub(crate) fn update(tls: &Tls, config: &Config) -> Result<(), StartError> {
    let before = tls.settings();
    let Settings { internal_rpc, grpc, .. } = settings(config);
    let now = Settings { internal_rpc, grpc, ..before.clone() };
    if lacks_certificate(&now) && !lacks_certificate(&before) {
        // Set before the update, so that there is always a certificate to present.
        tls.set_automatic(automatic(&now)?)?;
    }
    Ok(tls.update_for_new_connections(now)?)
}

/// Returns true if a port that presents a certificate has no certificate file.
fn lacks_certificate(settings: &Settings) -> bool {
    let Settings { internal_rpc, grpc, .. } = settings;
    internal_rpc.cert_file.is_none() || grpc.use_auto_cert && grpc.cert_file.is_none()
}

fn automatic(settings: &Settings) -> Result<Automatic, StartError> {
    Automatic::generate(&settings.datacenter, &settings.domain, &settings.node_name)
        .map_err(|source| StartError::Certificate { source })
}

/// TLS settings of the configuration, with the names and ALPN protocols that follow from its other keys.
fn settings(config: &Config) -> Settings {
    let mut settings = Settings {
        datacenter: config.datacenter.clone(),
        node_name: config.node_name.clone(),
        domain: config.domain.clone(),
        alpn: alpn_names(config.http2_preface).collect(),
        ..config.tls.clone()
    };
    // Consul's gRPC port presents a certificate even if use_auto_cert is off.
    settings.grpc.use_auto_cert |= config.grpc_tls != PortAt::Off;
    settings
}
