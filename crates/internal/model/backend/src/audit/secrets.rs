//! Finds and hides secrets in a caller's text.
//!
//! A caller must not control what is hidden. Otherwise it could delete a key, and hide the key's name from the log by presenting that
//! name as its token. So a text is hidden in only two cases: this node knows it as a token's secret, or it is in a field where users may
//! put a secret by mistake and is not known to be harmless.
use std::collections::BTreeMap;

use proconsul_structs::Token;
use proconsul_types::internal::is_uuid;

const HIDDEN: &str = "<hidden>";

/// Length from which a secret is searched for in other text. A shorter one would match ordinary words.
pub(crate) const SECRET_BYTES_MIN: usize = 8;

const UUID_BYTES: usize = 36;

/// Bytes of a UUID's first group with its hyphen, which tell sessions apart and are of no use as a secret.
const FIRST_GROUP_BYTES: usize = 9;

/// The well-known secret of the anonymous token.
const ANONYMOUS: &str = "anonymous";

/// What a node knows about a word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Secrecy {
    /// It is the secret of the token with this accessor ID.
    SecretOf(String),
    /// The node has all tokens, and none has this secret.
    NoSecret,
    /// Only the servers could tell.
    Unknown,
}

/// What the UUIDs in a text are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ids {
    /// Parts of names, such as keys.
    #[default]
    Plain,
    /// IDs of records that must exist, such as tokens. Success shows that they are no secrets.
    Checked,
    /// IDs with which a call succeeds even if there is no such record, such as sessions.
    Unchecked,
}

/// A text that a caller chose.
#[derive(PartialEq)]
pub(crate) struct Text {
    pub(crate) text: String,
    pub(crate) ids: Ids,
}

/// The secrets of one call, each with its accessor ID. They are kept for the second event, because the call may delete their tokens.
#[derive(Default)]
pub(crate) struct Secrets {
    own: Option<(String, String)>,
    found: BTreeMap<String, String>,
}

impl Secrets {
    /// Adds the caller's token. Without an accessor ID it is only some text that the caller has sent.
    pub(crate) fn add_own(&mut self, token: &Token, accessor: &str) {
        if let Some(secret) = token.reveal().to_str().filter(|secret| may_be_secret(secret) && !accessor.is_empty()) {
            self.own = Some((secret.to_owned(), accessor.to_owned()));
        }
    }

    /// Returns a text without its secrets. `nameless_token` is the caller's token if it is unknown or not resolved.
    pub(crate) fn hide(
        &mut self,
        text: &str,
        ids: Ids,
        is_accepted: bool,
        nameless_token: Option<&Token>,
        secrecy: &dyn Fn(&str) -> Secrecy,
    ) -> String {
        let mut shown = hide_ids(text, if ids == Ids::Checked && !is_accepted { ids } else { Ids::Plain });
        shown = replace_uuids(shown, |before, uuid| {
            let is_presented = follows_token_parameter(before) || nameless_token.is_some_and(|it| it.reveal() == uuid);
            match self.look_up(uuid, secrecy) {
                Secrecy::SecretOf(accessor) => Some(label(&accessor)),
                _ if is_presented && !is_accepted => Some(HIDDEN.into()),
                Secrecy::Unknown if is_presented || ids == Ids::Unchecked => Some(abbreviated(uuid)),
                _ => None,
            }
        });
        // A recovery token that was set at run time need not be a UUID, and is not among the free-form secrets.
        if ids != Ids::Plain || shown.contains('=') {
            let delimiters = ['/', ' ', '=', '&', '?'];
            let hide_word = |part: &str| {
                let word = part.trim_end_matches(delimiters);
                match self.look_up(word, secrecy) {
                    Secrecy::SecretOf(accessor) => label(&accessor) + &part[word.len()..],
                    _ => part.to_owned(),
                }
            };
            shown = shown.split_inclusive(delimiters).map(hide_word).collect();
        }
        match &self.own {
            Some((secret, accessor)) if shown.contains(secret) => shown.replace(secret, &label(accessor)),
            _ => shown,
        }
    }

    fn look_up(&mut self, word: &str, secrecy: &dyn Fn(&str) -> Secrecy) -> Secrecy {
        if !may_be_secret(word) {
            return Secrecy::NoSecret;
        }
        if let Some(accessor) = self.found.get(word) {
            return Secrecy::SecretOf(accessor.clone());
        }
        let mut known = secrecy(word);
        if !matches!(known, Secrecy::SecretOf(_)) && word.bytes().any(|byte| byte.is_ascii_uppercase()) {
            known = secrecy(&word.to_ascii_lowercase());
        }
        if let Secrecy::SecretOf(accessor) = &known {
            self.found.insert(word.to_owned(), accessor.clone());
        }
        known
    }
}

/// Hides the IDs in a text without asking whether they are secrets. The accessor ID in Consul's text of a denial stays.
pub fn hide_ids(text: &str, ids: Ids) -> String {
    const TOKEN_PATH: &str = "/acl/token/";
    let text = match (ids, text.split_once(TOKEN_PATH)) {
        (Ids::Plain, _) => return text.to_owned(),
        // Here a secret of any form is likely.
        (_, Some((before, rest))) if !["", "self"].contains(&rest) => {
            [before, TOKEN_PATH, HIDDEN, if rest.ends_with("/clone") { "/clone" } else { "" }].concat()
        }
        _ => text.to_owned(),
    };
    replace_uuids(text, |before, uuid| match ids {
        _ if before.ends_with("token with AccessorID '") => None,
        Ids::Unchecked => Some(abbreviated(uuid)),
        _ => Some(HIDDEN.into()),
    })
}

/// Returns an ID for a target. Any other text is the ID of no record, and may be a secret.
pub(crate) fn id_or_hidden(id: &[u8]) -> &[u8] {
    if id.is_empty() || is_uuid(id) { id } else { HIDDEN.as_bytes() }
}

pub(crate) fn may_be_secret(word: &str) -> bool {
    word.len() >= SECRET_BYTES_MIN && !word.eq_ignore_ascii_case(ANONYMOUS)
}

/// The replacement names the token, so that the operator knows which to rotate, and can still work out a key that has a secret in it.
pub(crate) fn label(accessor: &str) -> String {
    format!("<secret of {accessor}>")
}

fn abbreviated(uuid: &str) -> String {
    [&uuid[..FIRST_GROUP_BYTES], HIDDEN].concat()
}

/// True after a mistyped parameter, as in `/v1/kv/a&token=`.
fn follows_token_parameter(before: &str) -> bool {
    let end = before.as_bytes()[before.len().saturating_sub("token%3d".len())..].to_ascii_lowercase();
    end.ends_with(b"token=") || end.ends_with(b"token%3d")
}

/// Replaces each UUID for which `replacement`, given the text before it and the UUID, returns a text.
fn replace_uuids(text: String, mut replacement: impl FnMut(&str, &str) -> Option<String>) -> String {
    let mut shown = String::new();
    let mut copied = 0;
    for (start, window) in text.as_bytes().windows(UUID_BYTES).enumerate() {
        // A UUID is ASCII, so both of its ends are boundaries of characters.
        if start >= copied
            && window[FIRST_GROUP_BYTES - 1] == b'-'
            && is_uuid(window)
            && let Some(replacement) = replacement(&text[..start], &text[start..start + UUID_BYTES])
        {
            shown.extend([&text[copied..start], &replacement]);
            copied = start + UUID_BYTES;
        }
    }
    if copied == 0 { text } else { shown + &text[copied..] }
}

/// Checks the functions of this module on any text, for property tests and fuzzing.
///
/// # Panics
/// A secret within the text is shown, or a text without secrets is changed in the event of a successful call.
pub fn check_hiding(text: &str) {
    const SECRET: &str = "0b1d6c52-7e0f-4a83-b2c9-3f5a8d9e6c17";
    const FREE_FORM: &str = "ab/token=é";
    let free_form = crate::audit::FreeFormSecrets::default();
    free_form.add(FREE_FORM.as_bytes(), "a");
    let shown = free_form.hide([text, FREE_FORM, text].concat().as_bytes()).into_owned();
    assert!(str::from_utf8(&shown).is_ok_and(|shown| !shown.contains(FREE_FORM)), "{shown:?}");

    let secrecy = |word: &str| if word == SECRET { Secrecy::SecretOf("a".into()) } else { Secrecy::NoSecret };
    for ids in [Ids::Plain, Ids::Checked, Ids::Unchecked] {
        for is_accepted in [false, true] {
            let shown = Secrets::default().hide(&[text, SECRET, text].concat(), ids, is_accepted, None, &secrecy);
            assert!(!shown.contains(SECRET), "{shown}");
        }
        assert_eq!(Secrets::default().hide(text, ids, true, Some(&Token::new(text)), &|_| Secrecy::NoSecret), text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "6f1c2a9e-58d4-4b7a-9c3e-0d2b7e41a5f8";

    #[test]
    fn an_id_is_shown_once_the_node_or_the_call_has_ruled_out_a_secret() {
        for (ids, is_accepted, known, expected) in [
            (Ids::Plain, false, Secrecy::Unknown, ID),
            (Ids::Plain, true, Secrecy::SecretOf("a".into()), "<secret of a>"),
            (Ids::Checked, false, Secrecy::NoSecret, HIDDEN),
            (Ids::Checked, true, Secrecy::Unknown, ID),
            (Ids::Unchecked, false, Secrecy::NoSecret, ID),
            (Ids::Unchecked, true, Secrecy::Unknown, "6f1c2a9e-<hidden>"),
        ] {
            assert_eq!(Secrets::default().hide(ID, ids, is_accepted, None, &|_| known.clone()), expected);
        }
    }

    #[test]
    fn no_text_around_a_secret_reveals_it() {
        let parts = ["/", "-", "é", "token=", "/acl/token/", "token with AccessorID '", " ", "ab", ID, &ID[..28]];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..300 {
            check_hiding(&(0..random.usize(..6)).map(|_| parts[random.usize(..parts.len())]).collect::<String>());
        }
    }
}
