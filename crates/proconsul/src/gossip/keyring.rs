//! `proconsul keygen` and `keyring`.
use std::iter;

use anyhow::{Result, anyhow};
use base64::{Engine, engine::general_purpose::STANDARD};
use proconsul_admin::view::{GossipAnswer, KeyringOperation, KeyringView};
use serde_json::json;

use super::{answer::printable, arguments::KeyringArguments, request::Failure};
use crate::print;

/// Length of a new key: AES-256.
const KEY_BYTES: usize = 32;

pub(super) fn generate(json: bool) -> Result<()> {
    let mut key = [0; KEY_BYTES];
    let random = proconsul_tls::provider().secure_random.fill(&mut key);
    random.map_err(|_| anyhow!("the operating system gives no random bytes"))?;
    let key = STANDARD.encode(key);
    if json {
        print::value(&json!({"key": key}), true);
    } else {
        print::line(&key);
    }
    Ok(())
}

/// Keys that a listing shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shown {
    /// Installed keys.
    Installed,
    /// Keys that encrypt.
    Primary,
    /// No keys, after a change: only what members have to say.
    Messages,
}

pub(super) fn run(arguments: &KeyringArguments, json: bool) -> Result<()> {
    let request = arguments.request()?;
    let (progress, shown) = match arguments.operation() {
        KeyringOperation::List if arguments.list_primary => {
            ("Gathering installed primary encryption keys...", Shown::Primary)
        }
        KeyringOperation::List => ("Gathering installed encryption keys...", Shown::Installed),
        KeyringOperation::Install => ("Installing new gossip encryption key...", Shown::Messages),
        KeyringOperation::Use => ("Changing primary gossip encryption key...", Shown::Messages),
        KeyringOperation::Remove => ("Removing gossip encryption key...", Shown::Messages),
    };
    if !json {
        print::line(&format!("==> {progress}"));
    }
    let answer = arguments.access.ask(&request)?;
    let GossipAnswer::Keyring { pools } = &answer else { return super::print(&answer, false, json) };
    if json {
        super::print(&answer, false, json)?;
    } else {
        pools.iter().filter_map(|pool| listing(pool, shown)).for_each(|text| print::line(&text));
    }
    errors(pools).map_or(Ok(()), |errors| Err(Failure::NotDone(errors).into()))
}

/// A pool with what its members said, and the number of members that have each key; `None`: there is nothing to say.
pub(super) fn listing(pool: &KeyringView, shown: Shown) -> Option<String> {
    let keys = match shown {
        Shown::Installed => Some(&pool.keys),
        Shown::Primary => Some(&pool.primary_keys),
        Shown::Messages if pool.messages.is_empty() => return None,
        Shown::Messages => None,
    };
    let messages = pool.messages.iter().map(|(from, text)| format!("  ===> {}: {}", printable(from), printable(text)));
    let keys =
        keys.into_iter().flatten().map(|(key, count)| format!("  {} [{count}/{}]", printable(key), pool.num_nodes));
    let lines: Vec<String> = iter::once(format!("\n{}:", name(pool))).chain(messages).chain(keys).collect();
    Some(lines.join("\n"))
}

/// Errors of all pools in one line; `None`: there was none.
fn errors(pools: &[KeyringView]) -> Option<String> {
    let failed = pools.iter().filter(|pool| !pool.error.is_empty());
    let errors: Vec<String> = failed.map(|pool| format!("{}: {}", name(pool), printable(&pool.error))).collect();
    (!errors.is_empty()).then(|| errors.join("; "))
}

fn name(pool: &KeyringView) -> String {
    let segment = if pool.segment.is_empty() { String::new() } else { format!(" [{}]", printable(&pool.segment)) };
    if pool.wan { format!("WAN{segment}") } else { format!("{} (LAN){segment}", printable(&pool.datacenter)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool() -> KeyringView {
        KeyringView {
            datacenter: "dc1".into(),
            keys: [("a=".to_owned(), 3), ("b=".to_owned(), 1)].into(),
            primary_keys: [("a=".to_owned(), 3)].into(),
            num_nodes: 3,
            ..KeyringView::default()
        }
    }

    #[test]
    fn a_pool_is_listed_with_its_keys_and_who_has_them() {
        let trouble = KeyringView { messages: [("web".to_owned(), "no keyring".to_owned())].into(), ..pool() };
        let wan = KeyringView { wan: true, segment: "alpha".into(), ..pool() };
        for (pool, shown, expected) in [
            (&pool(), Shown::Installed, Some("\ndc1 (LAN):\n  a= [3/3]\n  b= [1/3]")),
            (&pool(), Shown::Primary, Some("\ndc1 (LAN):\n  a= [3/3]")),
            (&pool(), Shown::Messages, None),
            (&trouble, Shown::Messages, Some("\ndc1 (LAN):\n  ===> web: no keyring")),
            (&trouble, Shown::Primary, Some("\ndc1 (LAN):\n  ===> web: no keyring\n  a= [3/3]")),
            (&wan, Shown::Primary, Some("\nWAN [alpha]:\n  a= [3/3]")),
        ] {
            assert_eq!(listing(pool, shown).as_deref(), expected);
        }
    }

    #[test]
    fn one_pool_that_fails_is_an_error() {
        let failed = KeyringView { wan: true, error: "1/3 nodes reported failure".into(), ..pool() };
        assert_eq!(errors(&[pool(), pool()]), None);
        assert_eq!(errors(&[pool(), failed]).as_deref(), Some("WAN: 1/3 nodes reported failure"));
    }
}
