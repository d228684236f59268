//! What a lookup reads besides its entry: variables, files, and the output of helper programs.
use std::{
    collections::BTreeMap,
    fmt,
    fs::File,
    io::{self, Read},
    net::IpAddr,
    path::{Path, PathBuf},
    process::Stdio,
};

use serde_json::Value;
use tokio::{io::AsyncReadExt, process::Command, task::spawn_blocking};

use crate::{Error, Result};

/// Largest file, and longest output of a helper program.
const INPUT_BYTES_MAX: u64 = 4 << 20;

/// The variables and system files that lookups use. `Debug` hides the variables.
#[derive(Clone)]
pub struct Environment {
    variables: BTreeMap<String, String>,
    /// Directory below which system files such as `etc/resolv.conf` are found.
    root: PathBuf,
    /// Only loopback addresses may be called.
    is_confined: bool,
}

impl Environment {
    /// The variables of this process, and the files of this machine.
    pub fn of_process() -> Self {
        let texts =
            std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Self { variables: texts.collect(), root: "/".into(), is_confined: false }
    }

    /// An environment for tests. It has only these variables, and a request to anything but a loopback address fails before a name is
    /// resolved or a socket is opened.
    #[cfg(test)]
    pub(crate) fn confined(root: &Path, variables: BTreeMap<String, String>) -> Self {
        Self { variables, root: root.to_owned(), is_confined: true }
    }

    /// Returns a variable; an empty one counts as missing.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = (String, String)> {
        self.variables.clone().into_iter()
    }

    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn in_home(&self, path: &str) -> Option<PathBuf> {
        // A service manager may set no `HOME`; the user's entry in the password database has it then.
        let of_user = || if self.is_confined { None } else { std::env::home_dir() };
        Some(self.get("HOME").map(PathBuf::from).or_else(of_user)?.join(path))
    }

    pub(crate) fn system_file(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    /// Returns true if a host may be called; `None` stands for a host name.
    pub(crate) fn permits(&self, host: Option<IpAddr>) -> bool {
        !self.is_confined || host.is_some_and(|ip| ip.is_loopback())
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment").finish_non_exhaustive()
    }
}

/// Remedy for a text with an invalid byte.
pub(crate) const NOT_UTF8: &str = "is not UTF-8: save the file in that encoding";

/// Reads a text file, without the white space at its end.
pub(crate) async fn read(path: impl AsRef<Path>) -> Result<String> {
    let text = read_commented(&path).await?;
    match text.contains(char::REPLACEMENT_CHARACTER) {
        true => Err(Error::new(format!("{} {NOT_UTF8}", path.as_ref().display()))),
        false => Ok(text),
    }
}

/// Like [`read`], for a format with comments. An invalid byte becomes U+FFFD, which the caller must not accept in a value.
pub(crate) async fn read_commented(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref();
    let owned = path.to_owned();
    let read = move || {
        let mut bytes = Vec::new();
        File::open(owned)?.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        within_limit(&bytes)
    };
    let text = spawn_blocking(read).await.map_err(io::Error::other).and_then(|text| text);
    text.map_err(|cause| Error::new(format!("{} cannot be read: {cause}", path.display())))
}

/// Runs a program that prints credentials as JSON. It is killed if the lookup ends first.
pub(crate) async fn run(program: &str, arguments: &[&str], variables: &[(&str, &str)]) -> Result<Value> {
    let mut command = Command::from(proconsul_os::child::command(program.as_ref()));
    command.args(arguments).envs(variables.iter().copied()).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let output = async {
        let mut child = command.spawn()?;
        let mut bytes = Vec::new();
        if let Some(stdout) = child.stdout.take() {
            stdout.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes).await?;
        }
        let text = within_limit(&bytes)?;
        match child.wait().await? {
            _ if text.contains(char::REPLACEMENT_CHARACTER) => Err(io::Error::other("its output is not UTF-8")),
            status if status.success() => {
                serde_json::from_str(&text).map_err(|_| io::Error::other("it printed no JSON"))
            }
            status => Err(io::Error::other(format!("{status}; run it by hand to see its error output"))),
        }
    };
    output.await.map_err(|cause: io::Error| Error::new(format!("the program {program} failed: {cause}")))
}

fn within_limit(bytes: &[u8]) -> io::Result<String> {
    if bytes.len() as u64 > INPUT_BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {INPUT_BYTES_MAX} bytes")));
    }
    Ok(encoding_rs::UTF_8.decode(bytes).0.trim_end().to_owned())
}
