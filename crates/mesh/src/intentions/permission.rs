//! The calls that a layer 7 permission selects, by the rules of Envoy's RBAC filter as the agent configures it.
//!
//! Envoy rewrites a path before it decides, and joins repeated headers. Here the handler gets the request as it was sent, and may read
//! either spelling of a path, or any value of a header. So a condition is tested on every reading, and is [`Match::Unknown`] if they
//! disagree: `role: guest` followed by `role: admin` escapes no denial, and gains no permission.
use std::{borrow::Cow, collections::BTreeMap};

use percent_encoding::percent_decode_str;
use proconsul_bexpr::GoRegex;
use proconsul_rpc::guard::CallHead;
use serde::{Deserialize, de::IgnoredAny};

use crate::agent::or_default;

/// Most work of one search, as the size of the compiled pattern times the length of the caller's text.
const REGEX_WORK_MAX: usize = 8 << 20;

/// Headers that Envoy writes, changes or removes before it decides, beside those that begin with [`PROXY_HEADER_PREFIXES`]. What a caller
/// has sent in them is not what a sidecar would see, so a condition on them cannot be evaluated.
const PROXY_HEADERS: [&str; 20] = [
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
const PROXY_HEADER_PREFIXES: [&str; 3] = ["x-b3-", "x-datadog-", "x-envoy-"];

/// The result of a condition. The result of several conditions together is their minimum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    No,
    /// The condition cannot be evaluated. The call is denied, unless another condition rules the permission out.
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

/// A path as it was sent, and with its escapes resolved.
pub(super) struct CallPath<'p> {
    sent: &'p str,
    decoded: Cow<'p, [u8]>,
}

impl<'p> CallPath<'p> {
    /// Returns `None` for a path that a router may resolve to another one, such as `/public/../admin`, `//admin` or `/admin;x`.
    pub(super) fn new(sent: &'p str) -> Option<Self> {
        let decoded = decode(sent);
        let segments = || decoded.split(|byte| *byte == b'/');
        let is_normal = sent.starts_with('/')
            && !sent.contains("//")
            && segments().count() == sent.split('/').count()
            && !segments().any(|segment| matches!(segment, b"." | b".."))
            && !decoded.iter().any(|byte| byte.is_ascii_control() || b"\\;%".contains(byte));
        is_normal.then_some(Self { sent, decoded })
    }
}

/// A call, as the conditions of permissions read it.
pub(super) struct Call<'c> {
    pub(super) head: &'c dyn CallHead,
    pub(super) path: CallPath<'c>,
    /// The `mesh` entry lets sidecars drop or reject headers with an underscore in their names.
    pub(super) bans_underscores: bool,
}

impl Call<'_> {
    /// Returns the values of a header, whose name is in lower case; `None`: a sidecar might see others.
    fn header(&self, name: &str) -> Option<Vec<Cow<'_, [u8]>>> {
        // A proxy removes the headers that `Connection` names.
        let names_it = |list: &Cow<'_, [u8]>| {
            list.split(|byte| *byte == b',').any(|item| item.trim_ascii().eq_ignore_ascii_case(name.as_bytes()))
        };
        let is_rewritten = PROXY_HEADERS.contains(&name)
            || PROXY_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || (self.bans_underscores && name.contains('_'))
            || (name == ":path" && self.path.sent.contains('%'))
            || self.head.header("connection").iter().any(names_it);
        (!is_rewritten).then(|| self.head.header(name))
    }
}

fn decode(text: &str) -> Cow<'_, [u8]> {
    percent_decode_str(text).into()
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

/// The fields of a newer agent, which may be further conditions.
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

    pub(super) fn selects(&self, call: &Call<'_>) -> Match {
        let http = &self.http;
        let is_understood = self.newer.is_empty() && http.newer.is_empty();
        let has_verb = http.methods.is_empty() || http.methods.iter().any(|verb| verb == call.head.verb());
        let headers = http.header.iter().map(|header| header.selects(call, self.allows()));
        let conditions = headers.chain([has_verb.into(), http.selects_path(&call.path)]);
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
    fn selects_path(&self, CallPath { sent, decoded }: &CallPath<'_>) -> Match {
        let Self { path_exact: exact, path_prefix: prefix, path_regex: regex, .. } = self;
        if !exact.is_empty() {
            Match::from(sent == exact).if_same((*decoded == decode(exact)).into())
        } else if !prefix.is_empty() {
            Match::from(sent.starts_with(prefix)).if_same(decoded.starts_with(&decode(prefix)).into())
        } else if sent.contains('%') {
            regex.matches(sent.as_bytes()).if_same(regex.matches(decoded))
        } else {
            regex.matches(decoded)
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HeaderCondition {
    name: String,
    present: bool,
    exact: String,
    prefix: String,
    suffix: String,
    contains: String,
    regex: Pattern,
    invert: bool,
    ignore_case: bool,
    #[serde(flatten)]
    newer: NewerFields,
}

impl HeaderCondition {
    fn selects(&self, call: &Call<'_>, allows: bool) -> Match {
        let Some(values) = call.header(&self.name.to_ascii_lowercase()) else { return Match::Unknown };
        let found = match &values[..] {
            _ if !self.newer.is_empty() => Match::Unknown,
            _ if self.present => (!values.is_empty()).into(),
            // Leaving a header out escapes no "deny unless", and meets no "allow unless".
            [] => return (self.invert && !allows).into(),
            [only] => self.matches(only),
            several => {
                // HTTP/2 joins the parts of a cookie with semicolons.
                let joined = self.matches(&several.join(&b',')).if_same(self.matches(&several.join(&b"; "[..])));
                several.iter().map(|value| self.matches(value)).fold(joined, Match::if_same)
            }
        };
        found.inverted_if(self.invert)
    }

    fn matches(&self, value: &[u8]) -> Match {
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
enum Pattern {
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
        // The pattern is checked alone too, because `a)|(b` is valid inside the group.
        let anchored =
            GoRegex::check(pattern.as_bytes()).and_then(|()| GoRegex::new(format!("^(?:{pattern})$").as_bytes()));
        anchored.map_or(Self::Invalid, Self::Valid)
    }
}

impl Pattern {
    fn matches(&self, text: &[u8]) -> Match {
        match (self, str::from_utf8(text)) {
            (Self::Absent, _) => Match::Yes,
            (Self::Valid(regex), Ok(text)) if regex.compiled_bytes().saturating_mul(text.len()) <= REGEX_WORK_MAX => {
                regex.is_match(text).into()
            }
            _ => Match::Unknown,
        }
    }
}
