//! The parameters and headers that many routes share.
use std::{net::IpAddr, time::Duration};

use proconsul_agent::host::{Rights, TokenKind};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    GoDuration, HasCaller, HasQueryOptions, Map, Token,
    query::{QueryOptions, QuerySource},
};
use proconsul_types::internal::GoQuoted;

use super::Request;
use crate::error::{Error, Result};

impl Request {
    /// The caller's token: `?token`, `X-Consul-Token`, a bearer token, or else the agent's default token.
    pub(crate) fn token(&self) -> Token {
        let own = self.own_token();
        let token = if own.is_anonymous() { self.host().token(TokenKind::Default) } else { own };
        // The default token may have been replaced since the request began.
        self.record.iter().for_each(|record| record.note_token(&token));
        token
    }

    /// The permissions of the caller's [token](Request::token), for routes that check them themselves.
    pub(crate) async fn rights(&self) -> Result<Rights> {
        Ok(self.host().rights(&self.token()).await?)
    }

    /// The token that the request itself carries, without the agent's default.
    pub(crate) fn own_token(&self) -> Token {
        let secret = (self.param("token").map(GoStr::as_bytes))
            .or_else(|| self.header("x-consul-token"))
            .or_else(|| self.header("authorization").and_then(bearer_token));
        Token::new(secret.unwrap_or_default())
    }

    /// The datacenter that the request is for: `?datacenter`, `?dc`, or else the agent's.
    pub(crate) fn datacenter(&self) -> GoStr {
        self.named_datacenter().unwrap_or(self.local_datacenter()).clone()
    }

    /// Sets a datacenter from the query. If the query names none, a value from the body stays, and an empty one becomes the agent's.
    pub(crate) fn parse_datacenter(&self, datacenter: &mut GoStr) {
        if datacenter.is_empty() || self.named_datacenter().is_some() {
            *datacenter = self.datacenter();
        }
    }

    fn named_datacenter(&self) -> Option<&GoStr> {
        self.param("datacenter").or_else(|| self.param("dc"))
    }

    /// Sets the datacenter and the token of a write.
    pub(crate) fn parse_caller(&self, args: &mut dyn HasCaller) {
        self.parse_datacenter(args.datacenter_mut());
        *args.token_mut() = self.token();
    }

    /// Sets the datacenter and the [options](Request::query_options) of a read.
    pub(crate) fn parse_query(&self, args: &mut (impl HasCaller + HasQueryOptions)) -> Result<()> {
        self.parse_datacenter(args.datacenter_mut());
        *args.options_mut() = self.query_options()?;
        Ok(())
    }

    /// The options of a read: token, filter, consistency, `Cache-Control`, `?index` and `?wait`.
    pub(crate) fn query_options(&self) -> Result<QueryOptions> {
        let mut options =
            QueryOptions { token: self.token(), filter: self.param_or_empty("filter"), ..QueryOptions::default() };
        self.parse_consistency(&mut options)?;
        if let Some(header) = self.header("cache-control") {
            parse_cache_control(header, &mut options)?;
        }
        self.parse_wait(&mut options)?;
        Ok(options)
    }

    /// Reads `?wait` and `?index`.
    pub(crate) fn parse_wait(&self, options: &mut QueryOptions) -> Result<()> {
        if let Some(wait) = self.param("wait") {
            options.max_query_time = duration(wait).ok_or_else(|| Error::bad_request("Invalid wait time"))?;
        }
        if let Some(index) = self.param("index") {
            options.min_query_index = parse_uint(index).map_err(|_| Error::bad_request("Invalid index"))?;
        }
        Ok(())
    }

    /// Reads `?stale`, `?consistent`, `?leader`, `?cached` and `?max_stale`, and applies `discovery_max_stale` if the request has none of
    /// these parameters.
    pub(crate) fn parse_consistency(&self, options: &mut QueryOptions) -> Result<()> {
        let settings = self.settings();
        options.allow_stale |= self.has("stale");
        options.require_consistent |= self.has("consistent");
        options.use_cache |= settings.use_cache && self.has("cached");
        if let Some(text) = self.param("max_stale") {
            let invalid = || Error::bad_request(format!("Invalid max_stale value {}", GoQuoted(&text.to_str_lossy())));
            options.max_stale_duration = duration(text).ok_or_else(invalid)?;
            options.allow_stale |= options.max_stale_duration.0 > 0;
        }
        let has_mode = options.allow_stale || options.require_consistent || options.use_cache || self.has("leader");
        let is_discovery = self.path.starts_with(b"/v1/catalog") || self.path.starts_with(b"/v1/health");
        if !has_mode && is_discovery && settings.discovery_max_stale > Duration::ZERO {
            options.max_stale_duration = settings.discovery_max_stale.into();
            options.allow_stale = true;
        }
        match (options.require_consistent, options.allow_stale, options.use_cache) {
            (true, true, _) => {
                Err(Error::bad_request("Cannot specify ?stale with ?consistent, conflicting semantics."))
            }
            (true, _, true) => {
                Err(Error::bad_request("Cannot specify ?cached with ?consistent, conflicting semantics."))
            }
            _ => Ok(()),
        }
    }

    /// The origin by which results are sorted: `?near`, the datacenter, and the client's IP address.
    pub(crate) fn source(&self) -> QuerySource {
        let node = match self.param("near") {
            Some(near) if *near == "_agent" => self.node_name().clone(),
            near => near.cloned().unwrap_or_default(),
        };
        let forwarded_for = self.header("x-forwarded-for").and_then(first_ip_address);
        let ip = forwarded_for.or(self.peer.map(|peer| peer.ip()));
        let ip = ip.map(|ip| ip.to_canonical().to_string().into()).unwrap_or_default();
        QuerySource { datacenter: self.datacenter(), node, ip, ..QuerySource::default() }
    }

    /// The pairs of `?node-meta=key:value`; `None` if there is none.
    pub(crate) fn node_meta(&self) -> Map<GoStr> {
        let pair = |text: &GoStr| {
            let mut parts = text.splitn(2, |&byte| byte == b':').map(GoStr::from);
            (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
        };
        self.has("node-meta").then(|| self.params("node-meta").map(pair).collect())
    }

    /// `?peer`, or an empty name.
    pub(crate) fn peer_name(&self) -> GoStr {
        self.param_or_empty("peer")
    }

    /// `?sameness-group` or `?sg`, or an empty name.
    pub(crate) fn sameness_group(&self) -> GoStr {
        self.param("sameness-group").or_else(|| self.param("sg")).cloned().unwrap_or_default()
    }

    /// Rejects a request that names a namespace or a partition.
    pub(crate) fn reject_enterprise(&self) -> Result<()> {
        self.reject_feature("Namespaces", ("x-consul-namespace", "X-Consul-Namespace"), "ns")?;
        self.reject_partition()
    }

    /// Rejects a request that names a partition.
    pub(crate) fn reject_partition(&self) -> Result<()> {
        self.reject_feature("Partitions", ("x-consul-partition", "X-Consul-Partition"), "partition")
    }

    fn reject_feature(&self, feature: &str, (header, spelling): (&'static str, &str), param: &str) -> Result<()> {
        let (kind, name) = match (self.header(header), self.param(param)) {
            (Some(_), _) => ("header", spelling),
            (None, Some(_)) => ("query parameter", param),
            (None, None) => return Ok(()),
        };
        Err(Error::bad_request(format!("Invalid {kind}: \"{name}\" - {feature} are a Consul Enterprise feature")))
    }

    /// Parses a parameter as a decimal number; `None` if it is absent. An invalid or empty value gives status 500 with Go's text,
    /// `strconv.ParseUint: parsing "x": invalid syntax`.
    pub(crate) fn uint_param(&self, name: &str) -> Result<Option<u64>> {
        let Some(text) = self.params(name).next() else { return Ok(None) };
        parse_uint(text).map(Some).map_err(|why| {
            let text = format!("strconv.ParseUint: parsing {}: {why}", GoQuoted(&text.to_str_lossy()));
            Error::new(http::StatusCode::INTERNAL_SERVER_ERROR, text)
        })
    }

    /// True if addresses of this datacenter's nodes and services are to be replaced by their WAN addresses.
    pub(crate) fn translates_addresses_of(&self, datacenter: &GoStr) -> bool {
        self.settings().translate_wan_addrs && datacenter != self.local_datacenter()
    }
}

/// Parses digits as Go's `strconv.ParseUint` does. The error is the last part of Go's text.
fn parse_uint(text: &[u8]) -> Result<u64, &'static str> {
    if text.is_empty() {
        return Err("invalid syntax");
    }
    text.iter().try_fold(0_u64, |number, &byte| {
        let digit = char::from(byte).to_digit(10).ok_or("invalid syntax")?;
        number.checked_mul(10).and_then(|tens| tens.checked_add(digit.into())).ok_or("value out of range")
    })
}

fn duration(text: &GoStr) -> Option<GoDuration> {
    text.to_str()?.parse().ok()
}

/// Returns the first word after the scheme `Bearer`.
fn bearer_token(authorization: &[u8]) -> Option<&[u8]> {
    let (scheme, rest) = authorization.split_at_checked("Bearer ".len())?;
    let word = rest.trim_ascii().split(|&byte| byte == b' ').next()?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then_some(word.trim_ascii())
}

fn first_ip_address(list: &[u8]) -> Option<IpAddr> {
    str::from_utf8(list.split(|&byte| byte == b',').next()?).ok()?.trim().parse().ok()
}

fn parse_cache_control(header: &[u8], options: &mut QueryOptions) -> Result<()> {
    let seconds = |text: &str| match text.parse::<i64>() {
        Ok(seconds) => Ok(GoDuration(seconds.saturating_mul(1_000_000_000))),
        Err(_) => Err(Error::bad_request("Invalid Cache-Control header.")),
    };
    for directive in String::from_utf8_lossy(header).to_ascii_lowercase().split(',').map(str::trim) {
        match directive.split_once('=') {
            Some(("max-age", text)) => {
                options.max_age = seconds(text)?;
                // On the wire, an age of zero means that none was given.
                options.must_revalidate |= options.max_age == GoDuration::ZERO;
            }
            Some(("stale-if-error", text)) => options.stale_if_error = seconds(text)?,
            _ => options.must_revalidate |= directive == "must-revalidate",
        }
    }
    Ok(())
}
