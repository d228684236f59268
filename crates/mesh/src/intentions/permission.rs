//! The calls that a layer 7 permission selects, by the rules of Envoy's RBAC filter as the agent configures it.
//!
//! Envoy joins repeated headers before it decides. Here the handler gets the request as it was sent, and may read any
//! value of a header. So a condition is tested on every value, and is [`Match::Unknown`] if the results disagree:
//! `role: guest` followed by `role: admin` escapes no denial, and gains no permission.
use std::{borrow::Cow, collections::BTreeMap};

use proconsul_bexpr::GoRegex;
use proconsul_rpc::guard::CallHead;
use serde::{Deserialize, de::IgnoredAny};

use super::path::Reading;
use crate::agent::or_default;

/// Most work of one search, as the size of the compiled pattern times the length of the caller's text.
const REGEX_WORK_MAX: usize = 8 << 20;

/// Headers that Envoy writes, changes or removes before it decides, beside those that begin with [`PROXY_HEADER_PREFIXES`]. What a caller
/// has sent in them is not what a sidecar would see, so a condition on them cannot be evaluated.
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

/// The result of a condition. The result of several conditions together is their minimum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Match {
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

/// A call, as the conditions of permissions read it.
pub(super) struct Call<'c> {
    pub(super) head: &'c dyn CallHead,
    pub(super) reading: Reading,
    /// The path in that reading.
    pub(super) path: &'c [u8],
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

    /// Returns true if a condition on the path has escapes, so that it has several readings too.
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
    /// A condition counts both as it is written and in the call's reading, so `/a%20b` selects its own decoded form.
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

    /// Returns the condition with its escapes resolved, unless the result is not UTF-8.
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
            // Leaving a header out escapes no "deny unless", and meets no "allow unless".
            [] => return (self.invert && !allows).into(),
            [path] if self.has_escaped_path() => {
                self.in_reading(call.reading).map_or(Match::Unknown, |read| read.matches(path)).max(self.matches(path))
            }
            [only] => self.matches(only),
            several => {
                // HTTP/2 joins the parts of a cookie with semicolons.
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
        // The pattern is checked alone too, because `a)|(b` is valid inside the group.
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
