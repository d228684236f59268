//! Decides whether a call matches a layer 7 permission of an intention, which is an authorization rule on the HTTP path, method and
//! headers.
//!
//! It follows the rules of Envoy's RBAC filter, as Consul configures that filter.
//!
//! Envoy joins the values of a repeated header before it decides. Without a proxy, the handler gets the request as it was sent, and may
//! read any of the values. So a condition is tested on every value, and its result is [`Match::Unknown`] if they disagree. Sending `role:
//! guest` followed by `role: admin` thus neither evades a deny rule nor satisfies an allow rule.
use std::{borrow::Cow, collections::BTreeMap};

use proconsul_bexpr::GoRegex;
use proconsul_rpc::guard::CallHead;
use serde::{Deserialize, de::IgnoredAny};

use super::path::Reading;
use crate::agent::or_default;

/// The maximum cost of one regular expression match, measured as the compiled pattern's size in bytes times the length of the input. A more
/// expensive match is not run, and its result is unknown.
const REGEX_WORK_MAX: usize = 8 << 20;

/// Headers that Envoy adds, changes or removes before it authorizes a request, in addition to the headers that begin with
/// [`PROXY_HEADER_PREFIXES`].
///
/// A sidecar would not see the values that the caller has sent in them, so a condition on such a header cannot be evaluated.
pub(crate) const PROXY_HEADERS: [&str; 20] = [
    ":protocol",
    ":scheme",
    "b3",
    "connection",
    "content-length",
    "expect",
    "http2-settings",
    "keep-alive",
    "proxy-connection",
    "te",
    "traceparent",
    "tracestate",
    "transfer-encoding",
    "upgrade",
    "x-client-trace-id",
    "x-forwarded-client-cert",
    "x-forwarded-port",
    "x-forwarded-proto",
    "x-ot-span-context",
    "x-request-id",
];
pub(crate) const PROXY_HEADER_PREFIXES: [&str; 3] = ["x-b3-", "x-datadog-", "x-envoy-"];

/// The pseudo-header with the path and the query.
const PATH_HEADER: &str = ":path";

/// The three-valued result of testing a condition on a call. The variants are ordered so that the logical AND of several results is their
/// minimum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Match {
    No,
    /// The condition cannot be evaluated. The call is then denied, unless another condition of the same permission definitely does not
    /// match.
    Unknown,
    Yes,
}

impl From<bool> for Match {
    fn from(is_met: bool) -> Self {
        if is_met { Self::Yes } else { Self::No }
    }
}

impl Match {
    fn if_same(self, other: Self) -> Self {
        if self == other { self } else { Self::Unknown }
    }

    fn inverted_if(self, invert: bool) -> Self {
        if invert && self != Self::Unknown { (self == Self::No).into() } else { self }
    }
}

/// An incoming call with one percent-decoding of its path, against which the conditions of a permission are tested.
pub(super) struct Call<'c> {
    pub(super) head: &'c dyn CallHead,
    pub(super) reading: Reading,
    /// The request path after percent-decoding. Servers differ in which escapes they decode, and `reading` is the variant that was used.
    pub(super) path: &'c [u8],
    /// True if the `mesh` config entry tells sidecar proxies to drop or reject headers that have an underscore in their names.
    pub(super) bans_underscores: bool,
}

impl Call<'_> {
    /// Returns the values of the header `name`, which must be in lower case. Returns `None` if a sidecar proxy might have changed or
    /// removed the header, so that conditions on it cannot be evaluated.
    fn header(&self, name: &str) -> Option<Vec<Cow<'_, [u8]>>> {
        // A proxy removes the headers that `Connection` names.
        let names_it = |list: &Cow<'_, [u8]>| {
            list.split(|byte| *byte == b',').any(|item| item.trim_ascii().eq_ignore_ascii_case(name.as_bytes()))
        };
        let is_rewritten = PROXY_HEADERS.contains(&name)
            || PROXY_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || (self.bans_underscores && name.contains('_'))
            || self.head.header("connection").iter().any(names_it);
        let mut values = (!is_rewritten).then(|| self.head.header(name))?;
        if name == PATH_HEADER {
            values.iter_mut().for_each(|value| *value = self.reading.of(value).into_owned().into());
        }
        Some(values)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct JwtRequirement {
    #[serde(deserialize_with = "or_default")]
    providers: Vec<IgnoredAny>,
}

impl JwtRequirement {
    pub(super) fn is_set(&self) -> bool {
        !self.providers.is_empty()
    }
}

/// Collects JSON fields that this crate does not know. A newer agent may use them for additional conditions, so a permission that has any
/// cannot be fully evaluated.
type NewerFields = BTreeMap<String, IgnoredAny>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Permission {
    action: String,
    #[serde(rename = "HTTP", deserialize_with = "or_default")]
    http: HttpConditions,
    #[serde(rename = "JWT", deserialize_with = "or_default")]
    pub(super) jwt: JwtRequirement,
    #[serde(flatten)]
    newer: NewerFields,
}

impl Permission {
    pub(super) fn allows(&self) -> bool {
        self.action == "allow"
    }

    /// Returns true if one of the permission's conditions on the path contains a percent sign, so that the condition itself can be
    /// percent-decoded in several ways.
    pub(super) fn has_escapes(&self) -> bool {
        let HttpConditions { path_exact, path_prefix, header, .. } = &self.http;
        path_exact.contains('%') || path_prefix.contains('%') || header.iter().any(HeaderCondition::has_escaped_path)
    }

    pub(super) fn selects(&self, call: &Call<'_>) -> Match {
        let http = &self.http;
        let is_understood = self.newer.is_empty() && http.newer.is_empty();
        let has_verb = http.methods.is_empty() || http.methods.iter().any(|verb| verb == call.head.verb());
        let headers = http.header.iter().map(|header| header.selects(call, self.allows()));
        let conditions = headers.chain([has_verb.into(), http.selects_path(call)]);
        conditions.fold(if is_understood { Match::Yes } else { Match::Unknown }, Match::min)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HttpConditions {
    path_exact: String,
    path_prefix: String,
    path_regex: Pattern,
    #[serde(deserialize_with = "or_default")]
    header: Vec<HeaderCondition>,
    #[serde(deserialize_with = "or_default")]
    methods: Vec<String>,
    #[serde(flatten)]
    newer: NewerFields,
}

impl HttpConditions {
    /// Tests the call's path against the path condition. An exact path or a prefix is compared both as written and percent-decoded in the
    /// same way as the call's path, so `/a%20b` also matches `/a b`.
    fn selects_path(&self, &Call { reading, path, .. }: &Call<'_>) -> Match {
        let (exact, prefix) = (self.path_exact.as_bytes(), self.path_prefix.as_bytes());
        if !exact.is_empty() {
            (path == exact || *path == *reading.of(exact)).into()
        } else if !prefix.is_empty() {
            (path.starts_with(prefix) || path.starts_with(&reading.of(prefix))).into()
        } else {
            self.path_regex.matches(path)
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct HeaderCondition {
    pub(crate) name: String,
    pub(crate) present: bool,
    exact: String,
    prefix: String,
    suffix: String,
    contains: String,
    regex: Pattern,
    pub(crate) invert: bool,
    ignore_case: bool,
    #[serde(flatten)]
    newer: NewerFields,
}

impl HeaderCondition {
    fn texts(&self) -> [&str; 4] {
        [&self.exact, &self.prefix, &self.suffix, &self.contains]
    }

    fn has_escaped_path(&self) -> bool {
        self.name.eq_ignore_ascii_case(PATH_HEADER) && self.texts().iter().any(|text| text.contains('%'))
    }

    /// Returns a copy of the condition whose strings are percent-decoded as `reading` specifies, or `None` if a decoded string is not
    /// UTF-8.
    fn in_reading(&self, reading: Reading) -> Option<Self> {
        let [exact, prefix, suffix, contains] =
            self.texts().map(|text| String::from_utf8(reading.of(text.as_bytes()).into_owned()).ok());
        let ignore_case = self.ignore_case;
        Some(Self {
            exact: exact?,
            prefix: prefix?,
            suffix: suffix?,
            contains: contains?,
            ignore_case,
            ..Self::default()
        })
    }

    fn selects(&self, call: &Call<'_>, allows: bool) -> Match {
        let Some(values) = call.header(&self.name.to_ascii_lowercase()) else { return Match::Unknown };
        let found = match &values[..] {
            _ if !self.newer.is_empty() => Match::Unknown,
            _ if self.present => (!values.is_empty()).into(),
            // The header is missing. That matches only a deny rule with `invert` set, and never an allow rule, so a caller cannot pass an
            // inverted condition by omitting the header.
            [] => return (self.invert && !allows).into(),
            [path] if self.has_escaped_path() => {
                self.in_reading(call.reading).map_or(Match::Unknown, |read| read.matches(path)).max(self.matches(path))
            }
            [only] => self.matches(only),
            several => {
                // Test the joined value with both separators, because the values of `cookie` are joined with semicolons and other headers
                // with commas.
                let joined = self.matches(&several.join(&b',')).if_same(self.matches(&several.join(&b"; "[..])));
                several.iter().map(|value| self.matches(value)).fold(joined, Match::if_same)
            }
        };
        found.inverted_if(self.invert)
    }

    pub(crate) fn matches(&self, value: &[u8]) -> Match {
        let equals = |part: &[u8], text: &str| {
            if self.ignore_case { part.eq_ignore_ascii_case(text.as_bytes()) } else { part == text.as_bytes() }
        };
        let at_each_place = |text| value.windows(str::len(text)).map(move |part| equals(part, text));
        if !self.exact.is_empty() {
            equals(value, &self.exact).into()
        } else if !matches!(self.regex, Pattern::Absent) {
            self.regex.matches(value)
        } else if !self.prefix.is_empty() {
            (at_each_place(&self.prefix).next() == Some(true)).into()
        } else if !self.suffix.is_empty() {
            (at_each_place(&self.suffix).next_back() == Some(true)).into()
        } else if !self.contains.is_empty() {
            at_each_place(&self.contains).any(|is_equal| is_equal).into()
        } else {
            Match::Unknown
        }
    }
}

/// A regular expression in RE2's syntax, which has to match a whole text.
#[derive(Default, Deserialize)]
#[serde(from = "String")]
pub(crate) enum Pattern {
    #[default]
    Absent,
    Invalid,
    Valid(GoRegex),
}

impl From<String> for Pattern {
    fn from(pattern: String) -> Self {
        if pattern.is_empty() {
            return Self::Absent;
        }
        // Validate the pattern by itself first, because an invalid pattern such as `a)|(b` becomes valid inside the anchoring group.
        let anchored =
            GoRegex::check(pattern.as_bytes()).and_then(|()| GoRegex::new(format!("^(?:{pattern})$").as_bytes()));
        anchored.map_or(Self::Invalid, Self::Valid)
    }
}

impl Pattern {
    pub(crate) fn matches(&self, text: &[u8]) -> Match {
        match (self, str::from_utf8(text)) {
            (Self::Absent, _) => Match::Yes,
            (Self::Valid(regex), Ok(text)) if regex.compiled_bytes().saturating_mul(text.len()) <= REGEX_WORK_MAX => {
                regex.is_match(text).into()
            }
            _ => Match::Unknown,
        }
    }
}
