//! An entry's `key=value` pairs, and the table of providers.
use std::{
    collections::{BTreeMap, HashSet},
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use proconsul_types::internal::key_text::is_file_content;

use crate::{Environment, Error, Result, aws, azure, gce, k8s, srv};

/// Time limit of a lookup, with its credentials and all pages.
pub const LOOKUP_TIME_MAX: Duration = Duration::from_secs(120);

/// Most addresses that a lookup returns. One member that responds is enough to join.
pub const ADDRESSES_MAX: usize = 1024;

/// Longest name of an unknown provider that an error repeats.
const NAME_BYTES_MAX: usize = 20;

/// Keys whose values may be shown. Every other value is hidden, so that a misspelt key reveals no secret.
const PUBLIC_KEYS: &str = "provider addr_type credentials_file domain ecs_cluster ecs_family field_selector host_network kubeconfig \
    label_key label_selector label_value namespace project_name proto region resource_group service tag_key tag_name tag_value \
    vm_scale_set zone_pattern";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Provider {
    Aws,
    Azure,
    Gce,
    K8s,
    Srv,
}

/// Checks a provider's arguments without asking anybody.
type Check = fn(&Arguments) -> Result<()>;

const PROVIDERS: [(&str, Provider, Check); 5] = [
    ("aws", Provider::Aws, aws::check),
    ("azure", Provider::Azure, azure::check),
    ("gce", Provider::Gce, gce::check),
    ("k8s", Provider::K8s, k8s::check),
    ("srv", Provider::Srv, srv::check),
];

/// A valid cloud auto-join entry. `Display` and `Debug` hide its secrets.
#[derive(Clone)]
pub struct Entry {
    name: &'static str,
    provider: Provider,
    arguments: Arguments,
}

/// The pairs of an entry.
#[derive(Clone)]
pub(crate) struct Arguments(BTreeMap<String, String>);

impl Arguments {
    /// Returns a value; an empty one counts as missing.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }
}

impl Entry {
    /// Returns true if a member to join is meant as a cloud auto-join entry, valid or not.
    pub fn is_meant(text: &str) -> bool {
        text.contains("provider=") && !text.starts_with("exec=")
    }

    /// Parses pairs such as `provider=aws tag_key=role tag_value="consul server"`. Unknown keys are ignored.
    ///
    /// # Errors
    /// The syntax is wrong, a key is repeated, the provider is not supported, or it lacks an argument.
    pub fn parse(text: &str) -> std::result::Result<Self, Error> {
        let arguments = pairs(text)?;
        let wanted = arguments.get("provider").ok_or_else(|| Error::new("it has no key provider"))?;
        let (name, provider, check) =
            PROVIDERS.into_iter().find(|(name, ..)| *name == wanted).ok_or_else(|| unsupported(wanted))?;
        check(&arguments)?;
        Ok(Self { name, provider, arguments })
    }

    /// Name of the provider, such as `aws`.
    pub fn provider(&self) -> &'static str {
        self.name
    }

    /// Asks the provider for addresses, each once. They are IP addresses, some with a port, or host names with a port for `srv`.
    ///
    /// # Errors
    /// There are no credentials, a request has failed, or a limit was reached.
    pub async fn addresses(&self, environment: &Environment) -> std::result::Result<Vec<String>, Error> {
        let arguments = &self.arguments;
        let lookup = async {
            match self.provider {
                Provider::Aws => Box::pin(aws::addresses(arguments, environment)).await,
                Provider::Azure => Box::pin(azure::addresses(arguments, environment)).await,
                Provider::Gce => Box::pin(gce::addresses(arguments, environment)).await,
                Provider::K8s => Box::pin(k8s::addresses(arguments, environment)).await,
                Provider::Srv => Box::pin(srv::addresses(arguments, environment)).await,
            }
        };
        let too_slow = |_| Error::new(format!("the lookup did not finish within {LOOKUP_TIME_MAX:?}"));
        let mut found = tokio::time::timeout(LOOKUP_TIME_MAX, lookup).await.map_err(too_slow)??;
        let is_address = |text: &str| text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok();
        let mut seen = HashSet::new();
        found.retain(|text| (self.provider == Provider::Srv || is_address(text)) && seen.insert(text.clone()));
        found.truncate(ADDRESSES_MAX);
        Ok(found)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "provider={}", self.name)?;
        for (key, value) in self.arguments.0.iter().filter(|(key, _)| *key != "provider") {
            if !PUBLIC_KEYS.split(' ').any(|public| public == key) || is_file_content(value.as_ref()) {
                write!(f, " {key}=hidden")?;
            } else if value.is_empty() || value.contains([' ', '=', '"', '\\']) {
                write!(f, " {key}={value:?}")?;
            } else {
                write!(f, " {key}={value}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn unsupported(name: &str) -> Error {
    let is_name = name.len() <= NAME_BYTES_MAX && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let supported = PROVIDERS.map(|(name, ..)| name).join(", ");
    Error::new(format!(
        "{} is not supported: use one of {supported}, or write \"exec=COMMAND\" with a discovery tool that prints the addresses",
        if is_name { format!("the provider {name}") } else { "its provider".to_owned() }
    ))
}

/// Splits an entry into pairs. An error gives the number of the pair, because a misplaced word may be a part of a secret.
fn pairs(text: &str) -> Result<Arguments> {
    const QUOTE_IT: &str = "write key=value, and put a value with spaces or = in double quotes";
    let mut all = BTreeMap::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let number = all.len() + 1;
        let fault = |text: &str| Error::new(format!("pair {number} {text}"));
        let malformed = || fault(&format!("is malformed: {QUOTE_IT}"));
        let (key, after_key) = word(rest).ok_or_else(malformed)?;
        let after_sign = after_key.strip_prefix('=').ok_or_else(malformed)?;
        let (value, after_value) = word(after_sign.trim_start()).ok_or_else(malformed)?;
        if after_value.starts_with('=') {
            return Err(malformed());
        }
        if all.insert(key, value).is_some() {
            return Err(fault("repeats a key: remove one of them"));
        }
        rest = after_value;
    }
    Ok(Arguments(all))
}

/// Reads a bare word or a quoted text, and returns it with the rest, whose leading spaces are removed.
fn word(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let (word, rest) = text.split_at(text.find([' ', '=']).unwrap_or(text.len()));
        return (!word.is_empty()).then(|| (word.trim().to_owned(), rest.trim_start()));
    };
    let mut bytes = Vec::new();
    loop {
        let (plain, special) = rest.split_at(rest.find(['"', '\\'])?);
        bytes.extend_from_slice(plain.as_bytes());
        match special.strip_prefix('"') {
            Some(after) => return Some((String::from_utf8(bytes).ok()?, after.trim_start())),
            None => rest = unescape(special.get(1..)?, &mut bytes)?,
        }
    }
}

/// Appends the value of one of Go's escapes, whose backslash has been removed, and returns the rest of the text.
fn unescape<'t>(text: &'t str, bytes: &mut Vec<u8>) -> Option<&'t str> {
    const SIMPLE: [(u8, u8); 9] =
        [(b'a', 7), (b'b', 8), (b't', 9), (b'n', 10), (b'v', 11), (b'f', 12), (b'r', 13), (b'"', 34), (b'\\', 92)];
    let letter = *text.as_bytes().first()?;
    let (digits, radix) = match letter {
        b'0'..=b'3' => (0..3, 8),
        b'x' => (1..3, 16),
        b'u' => (1..5, 16),
        b'U' => (1..9, 16),
        _ => {
            bytes.push(SIMPLE.into_iter().find(|(name, _)| *name == letter)?.1);
            return text.get(1..);
        }
    };
    let number = u32::from_str_radix(text.get(digits.clone())?, radix).ok()?;
    if letter.eq_ignore_ascii_case(&b'u') {
        bytes.extend_from_slice(char::from_u32(number)?.encode_utf8(&mut [0; 4]).as_bytes());
    } else {
        bytes.push(u8::try_from(number).ok()?);
    }
    text.get(digits.end..)
}
