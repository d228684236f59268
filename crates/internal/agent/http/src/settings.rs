//! Settings of the HTTP API and its listeners. The defaults are Consul's.
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

const HEAD_TIME_DEFAULT: Duration = Duration::from_secs(30);

/// A timeout of this length or more is no limit, so that a deadline cannot overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(u32::MAX as u64);

/// Settings of the HTTP API. [`Http::reload`](crate::Http::reload) applies `max_conns_per_client`, `tls` and
/// `tls_ecdh_curves`; the other fields take effect at start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// `addresses.http` with `ports.http`, and `addresses.https` with `ports.https`. Empty by default.
    pub endpoints: Vec<Endpoint>,
    /// `unix_sockets`.
    pub unix_sockets: UnixSocketPermissions,
    /// `tls.https`, with `tls.defaults` merged into it.
    pub tls: proconsul_tls::Policy,
    /// `tls.https.tls_ecdh_curves`. Empty: all.
    pub tls_ecdh_curves: Vec<proconsul_tls::Curve>,
    /// Interval at which the files of `tls` are checked for changes. With `None`, only a reload reads them again.
    pub tls_watch_interval: Option<Duration>,
    /// Indents all JSON, as in development mode.
    pub always_pretty: bool,
    /// `http_config.block_endpoints`: prefixes of paths.
    pub block_endpoints: Vec<String>,
    /// `http_config.allow_write_http_from`. If it is empty, every client may write.
    pub allow_write_from: Vec<Network>,
    /// `http_config.response_headers`: names and values.
    pub response_headers: Vec<(String, String)>,
    /// `http_config.use_cache`: false ignores `?cached`, and does not cache the CA roots.
    pub use_cache: bool,
    /// `http_config.max_header_bytes`. Zero means 1 MiB.
    pub max_header_bytes: usize,
    /// `http_config.read_header_timeout`: time from the first byte of an HTTP/1 request to the end of its head. Zero means 30 s.
    pub read_header_timeout: Duration,
    /// `http_config.read_timeout`: time for the head of a request, and then for its body. Zero, the default, means no limit.
    pub read_timeout: Duration,
    /// `http_config.write_timeout`: time from the head of a request until a read has its response, or a stream is cut off. It also ends
    /// blocking queries. Zero, the default, means no limit.
    pub write_timeout: Duration,
    /// `http_config.idle_timeout`: time after which a connection without a request is closed. Zero, the default, means no limit.
    pub idle_timeout: Duration,
    /// `limits.http_max_conns_per_client`. Zero means no limit.
    pub max_conns_per_client: usize,
    /// `limits.https_handshake_timeout`: time from accepting an HTTPS connection to the first byte of its first request.
    pub https_handshake_timeout: Duration,
    /// `limits.kv_max_value_size`, in bytes.
    pub kv_max_value_size: u64,
    /// `limits.txn_max_req_len`, in bytes.
    pub txn_max_req_len: u64,
    /// `disable_http_unprintable_char_filter`.
    pub disable_unprintable_char_filter: bool,
    /// `disable_kv_key_validation`. The default is true, as Consul 1.21 validates no keys.
    pub disable_kv_key_validation: bool,
    /// `enable_debug`: serves `/debug/pprof/` although ACLs are off. Reloadable.
    pub enable_debug: bool,
    /// `translate_wan_addrs`.
    pub translate_wan_addrs: bool,
    /// `discovery_max_stale`. Zero turns it off.
    pub discovery_max_stale: Duration,
    /// `use_streaming_backend`. It selects the value of `X-Consul-Query-Backend` for health queries.
    pub use_streaming_backend: bool,
    /// `domain`, and `alt_domain` if it is set. The UI's summaries name the services of an ingress gateway in these domains.
    pub dns_domains: Vec<String>,
    /// `ui_config.enabled`: serves the built-in web UI.
    pub ui_enabled: bool,
    /// `ui_config.dir`: serves the files of this directory as the web UI, whatever `ui_enabled` is.
    pub ui_dir: Option<PathBuf>,
    /// `ui_config.content_path`. It begins and ends with a slash.
    pub ui_content_path: String,
    /// `ui_config.dashboard_url_templates`: `http` or `https` URLs by name. The web UI uses `service`.
    pub ui_dashboard_url_templates: BTreeMap<String, String>,
}

impl Settings {
    pub(crate) fn serves_ui(&self) -> bool {
        self.ui_enabled || self.ui_dir.is_some()
    }

    /// Time from the first byte of a request to the end of its head.
    pub(crate) fn head_time_max(&self) -> Duration {
        let own = limit(self.read_header_timeout).unwrap_or(HEAD_TIME_DEFAULT);
        limit(self.read_timeout).map_or(own, |whole| whole.min(own))
    }
}

/// Returns a timeout of the settings, unless it is turned off.
pub(crate) fn limit(timeout: Duration) -> Option<Duration> {
    Some(timeout).filter(|timeout| !timeout.is_zero() && *timeout < TIMEOUT_MAX)
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            unix_sockets: UnixSocketPermissions::default(),
            tls: proconsul_tls::Policy::default(),
            tls_ecdh_curves: Vec::new(),
            tls_watch_interval: None,
            always_pretty: false,
            block_endpoints: Vec::new(),
            allow_write_from: Vec::new(),
            response_headers: Vec::new(),
            use_cache: true,
            max_header_bytes: 0,
            read_header_timeout: HEAD_TIME_DEFAULT,
            read_timeout: Duration::ZERO,
            write_timeout: Duration::ZERO,
            idle_timeout: Duration::ZERO,
            max_conns_per_client: 200,
            https_handshake_timeout: Duration::from_secs(5),
            kv_max_value_size: 512 * 1024,
            txn_max_req_len: 512 * 1024,
            disable_unprintable_char_filter: false,
            disable_kv_key_validation: true,
            enable_debug: false,
            translate_wan_addrs: false,
            discovery_max_stale: Duration::ZERO,
            use_streaming_backend: true,
            dns_domains: vec!["consul.".into()],
            ui_enabled: false,
            ui_dir: None,
            ui_content_path: "/ui/".into(),
            ui_dashboard_url_templates: BTreeMap::new(),
        }
    }
}

/// One listener.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// Address to listen on. Port 0 asks the operating system for a free one.
    pub address: Address,
    /// True for HTTPS.
    pub is_tls: bool,
}

impl Endpoint {
    /// A listener for plain HTTP.
    pub fn http(address: Address) -> Self {
        Self { address, is_tls: false }
    }

    /// A listener for HTTPS.
    pub fn https(address: Address) -> Self {
        Self { address, is_tls: true }
    }
}

/// Address of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Address {
    /// A TCP port.
    Tcp(SocketAddr),
    /// Path of a Unix socket.
    Unix(PathBuf),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
        }
    }
}

/// `unix_sockets`: owner and mode of the sockets. An empty field leaves the default of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnixSocketPermissions {
    /// Numeric ID or name of the owner.
    pub user: String,
    /// Numeric ID of the group.
    pub group: String,
    /// Permission bits, in octal.
    pub mode: String,
}

/// A block of IP addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    prefix_bits: u8,
}

impl Network {
    /// Parses CIDR notation, such as `10.0.0.0/8`.
    pub fn parse(cidr: &str) -> Option<Self> {
        let (address, bits) = cidr.split_once('/')?;
        let (address, prefix_bits): (IpAddr, u8) = (address.parse().ok()?, bits.parse().ok()?);
        let bits_max = if address.is_ipv4() { 32 } else { 128 };
        (prefix_bits <= bits_max && !bits.starts_with('+')).then_some(Self { address, prefix_bits })
    }

    /// True if the address is in this block. An IPv4 address that is mapped into IPv6 counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        let shared_bits = match (self.address, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        shared_bits >= u32::from(self.prefix_bits)
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_bits)
    }
}
