//! Validates URLs with the rules and error texts of Go's `net/url`, which accepts many URLs that browsers reject.
use proconsul_types::internal::GoQuoted;

use crate::refusal::{Verdict, Within, quoted, refusal, require};

/// Checks an absolute URL or an absolute path.
pub(crate) fn of_request(url: &str) -> Verdict {
    check(url, false).within(format_args!("parse {}: ", GoQuoted(url)))
}

/// Checks a URL that may be relative, and may have a fragment.
pub(crate) fn reference(whole: &str) -> Verdict {
    let (url, fragment) = whole.split_once('#').unwrap_or((whole, ""));
    check(url, true).within(format_args!("parse {}: ", GoQuoted(url)))?;
    escapes(fragment, |_| true).within(format_args!("parse {}: ", GoQuoted(whole)))
}

fn check(url: &str, may_be_relative: bool) -> Verdict {
    require!(!url.bytes().any(|byte| byte.is_ascii_control()), "net/url: invalid control character in URL");
    require!(!url.starts_with(':'), "missing protocol scheme");
    let after_scheme = url.split_once(':').filter(|(scheme, _)| is_scheme(scheme)).map(|(_, rest)| rest);
    let rest = before(after_scheme.unwrap_or(url), '?');
    if !rest.starts_with('/') {
        if after_scheme.is_some() || url == "*" {
            return Ok(());
        }
        require!(may_be_relative, "invalid URI for request");
        require!(!before(rest, '/').contains(':'), "first path segment in URL cannot contain colon");
    }
    if let Some(rest) = rest.strip_prefix("//").filter(|_| may_be_relative || after_scheme.is_some()) {
        authority(before(rest, '/'))?;
    }
    escapes(rest, |_| true)
}

fn authority(authority: &str) -> Verdict {
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let port = match host.starts_with('[') {
        true => host.rsplit_once(']').ok_or_else(|| refusal!("missing ']' in host"))?.1,
        false => host.rfind(':').map_or("", |at| &host[at..]),
    };
    let is_number = port.strip_prefix(':').is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    require!(port.is_empty() || is_number, "invalid port {} after host", GoQuoted(port));
    if let Some(bad) = host.matches([' ', '#', '\\', '^', '`', '{', '|', '}']).next() {
        return Err(refusal!("invalid character {} in host name", GoQuoted(bad)));
    }
    escapes(host, |escape| escape == b"%25" || escape >= b"%80".as_slice())?;
    require!(is_made_of(user, "-._:~!$&'()*+,;=%@"), "net/url: invalid userinfo");
    escapes(user, |_| true)
}

fn escapes(text: &str, is_allowed: impl Fn(&[u8]) -> bool) -> Verdict {
    for (at, _) in text.match_indices('%') {
        let escape = &text.as_bytes()[at..text.len().min(at + 3)];
        let is_whole = matches!(escape, [_, high, low] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit());
        require!(is_whole && is_allowed(escape), "invalid URL escape {}", quoted(escape));
    }
    Ok(())
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic()) && is_made_of(text, "+-.")
}

/// True for letters, digits and these signs.
fn is_made_of(text: &str, signs: &str) -> bool {
    text.chars().all(|one| one.is_ascii_alphanumeric() || signs.contains(one))
}

fn before(text: &str, end: char) -> &str {
    text.split_once(end).map_or(text, |(start, _)| start)
}
