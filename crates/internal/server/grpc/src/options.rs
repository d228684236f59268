//! Token and query options in a call's metadata.
use proconsul_backend::ErrorKind;
use proconsul_netrpc::Fault;
use proconsul_services::{Access, Context, Rights};
use proconsul_structs::{GoDuration, Token};
use proconsul_types::WireText;
use tonic::{Status, metadata::MetadataMap};

/// Metadata key of the token: Consul's.
pub(crate) const TOKEN_KEY: &str = "x-consul-token";

/// Options of a blocking query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Asked {
    /// Newest index that the caller knows. The query waits for a later one. Zero: it does not wait.
    pub(crate) min_query_index: u64,
    /// Longest wait.
    pub(crate) max_query_time: GoDuration,
}

/// Keys with Boolean values, durations and an index.
const BOOLS: [&str; 5] =
    ["allow-not-modified-response", "allow-stale", "must-revalidate", "require-consistent", "use-cache"];
const DURATIONS: [&str; 4] = ["max-age", MAX_QUERY_TIME_KEY, "max-stale-duration", "stale-if-error"];
const MAX_QUERY_TIME_KEY: &str = "max-query-time";
pub(crate) const MIN_QUERY_INDEX_KEY: &str = "min-query-index";

/// Decodes the query options. Like Consul, it also checks those that it does not use. Of a repeated key the first value counts.
///
/// # Errors
/// Some options are malformed. The text lists them all, in the words of Go's `mapstructure`, by which Consul decodes them.
pub(crate) fn asked(metadata: &MetadataMap) -> Result<Asked, Status> {
    let mut asked = Asked::default();
    let mut faults = Vec::new();
    for key in BOOLS {
        match value(metadata, key) {
            None | Some(b"") => {}
            Some(value) => {
                if let Err(why) = proconsul_bexpr::go_bool(value) {
                    faults.push(format!("cannot parse '{key}' as bool: {why}"));
                }
            }
        }
    }
    for key in DURATIONS {
        let Some(value) = value(metadata, key) else { continue };
        match GoDuration::parse_as_go(value) {
            Ok(time) if key == MAX_QUERY_TIME_KEY => asked.max_query_time = time,
            Ok(_) => {}
            Err(why) => faults.push(format!("error decoding '{key}': {why}")),
        }
    }
    match value(metadata, MIN_QUERY_INDEX_KEY) {
        None | Some(b"") => {}
        Some(value) => match proconsul_bexpr::go_uint(value) {
            Ok(index) => asked.min_query_index = index,
            Err(why) => faults.push(format!("cannot parse '{MIN_QUERY_INDEX_KEY}' as uint: {why}")),
        },
    }
    if faults.is_empty() {
        return Ok(asked);
    }
    faults.sort();
    let count = faults.len();
    Err(Status::unknown(format!("{count} error(s) decoding:\n\n* {}", faults.join("\n* "))))
}

fn value<'m>(metadata: &'m MetadataMap, key: &str) -> Option<&'m [u8]> {
    metadata.get(key).map(|value| value.as_bytes())
}

/// Token in the metadata.
pub(crate) fn token(metadata: &MetadataMap) -> Option<Token> {
    value(metadata, TOKEN_KEY).map(Token::new)
}

/// Returns the permissions of the token in the metadata.
///
/// # Errors
/// The authorizer does not know the token.
pub(crate) async fn rights(context: &Context, metadata: &MetadataMap) -> Result<Rights, Fault> {
    context.rights(token(metadata).as_ref()).await
}

/// Status of a server that has no current data, and no leader to ask. It sends clients to another server.
pub(crate) fn no_leader() -> Status {
    Status::unavailable(WireText::NO_LEADER.as_str())
}

/// Checks that a stream may read the state store. Call it after the stream has registered for changes, and when it is ended.
///
/// # Errors
/// This follower is behind its leader.
pub(crate) fn refuse_if_behind_leader(context: &Context) -> Result<(), Status> {
    if context.leadership.is_behind_leader() { Err(no_leader()) } else { Ok(()) }
}

/// Status for a token that was not resolved. `rejected` makes the service's own status, unless the token could not be looked up.
pub(crate) fn token_status(fault: &Fault, rejected: impl FnOnce(String) -> Status) -> Status {
    if ErrorKind::of(&fault.text) == ErrorKind::NoLeader { no_leader() } else { rejected(text(fault)) }
}

/// Checks a right of the caller and returns its query options.
///
/// # Errors
/// The options are malformed, the token is unknown, or it lacks the right.
pub(crate) async fn demand(context: &Context, metadata: &MetadataMap, access: Access<'_>) -> Result<Asked, Status> {
    let asked = asked(metadata)?;
    rights(context, metadata).await.and_then(|rights| rights.demand(access)).map_err(|fault| unknown(&fault))?;
    Ok(asked)
}

/// Checks that the caller has a token, with whatever permissions: Consul's rule for the calls of every data plane.
///
/// # Errors
/// There is no token in the metadata, or it is unknown.
pub(crate) async fn any_token(context: &Context, metadata: &MetadataMap) -> Result<Rights, Status> {
    asked(metadata)?;
    let rights = rights(context, metadata).await.map_err(|fault| token_status(&fault, Status::unauthenticated))?;
    if rights.is_anonymous() {
        return Err(Status::unauthenticated(
            "An ACL token must be provided (via the `x-consul-token` metadata field) to call this endpoint",
        ));
    }
    Ok(rights)
}

/// Status `UNKNOWN`, which grpc-go makes of an error that is no status.
pub(crate) fn unknown(fault: &Fault) -> Status {
    Status::unknown(text(fault))
}

pub(crate) fn text(fault: &Fault) -> String {
    fault.text.to_str_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&'static str, &'static str)]) -> Result<Asked, String> {
        let mut metadata = MetadataMap::new();
        for (key, value) in pairs {
            metadata.append(*key, value.parse().expect("a value"));
        }
        asked(&metadata).map_err(|status| status.message().to_owned())
    }

    #[test]
    fn options_are_read_as_consul_writes_them_and_more() {
        let index = |min_query_index| Ok(Asked { min_query_index, ..Asked::default() });
        assert_eq!(read(&[]), index(0));
        assert_eq!(read(&[("min-query-index", "")]), index(0));
        assert_eq!(read(&[("min-query-index", "0x10"), ("min-query-index", "7")]), index(16));
        let waits = Asked { min_query_index: 7, max_query_time: GoDuration(1_500_000_000) };
        assert_eq!(read(&[("min-query-index", "7"), ("max-query-time", "1.5s"), ("allow-stale", "true")]), Ok(waits));
    }

    /// As `mapstructure` 1.5.0 was seen to put it.
    #[test]
    fn what_cannot_be_read_is_said_in_the_librarys_words() {
        assert_eq!(
            read(&[("min-query-index", "-1")]),
            Err(
                "1 error(s) decoding:\n\n* cannot parse 'min-query-index' as uint: strconv.ParseUint: parsing \"-1\": \
                 invalid syntax"
                    .to_owned()
            )
        );
        assert_eq!(
            read(&[("allow-stale", "maybe"), ("max-query-time", "5")]),
            Err("2 error(s) decoding:\n\n* cannot parse 'allow-stale' as bool: strconv.ParseBool: parsing \"maybe\": \
                 invalid syntax\n* error decoding 'max-query-time': time: missing unit in duration \"5\""
                .to_owned())
        );
        assert_eq!(
            read(&[("max-age", "")]),
            Err("1 error(s) decoding:\n\n* error decoding 'max-age': time: invalid duration \"\"".to_owned())
        );
    }
}
