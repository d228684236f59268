//! Starts Envoy in place of this process.
use std::{ffi::OsString, fs::File, io::Write, os::fd::AsRawFd, os::unix::process::CommandExt, process::Command};

use anyhow::{Context, Result, ensure};

use super::{Arguments, flags::given};

/// Oldest Envoy that the xDS service accepts.
const OLDEST: (u32, u32) = (1, 31);
/// Newest Envoy that is known to accept its configuration without a deprecated field.
const NEWEST: (u32, u32) = (1, 39);

/// Options of Envoy that show that its user wants hot restarts. Without them two Envoys on one host would collide.
const HOT_RESTART: [&str; 4] =
    ["--restart-epoch", "--hot-restart-version", "--drain-time-s", "--parent-shutdown-time-s"];

/// Replaces this process with Envoy. It returns only with an error.
pub(super) fn envoy(flags: &Arguments, bootstrap: &str) -> Result<()> {
    let program = given(&flags.envoy_binary).unwrap_or("envoy");
    let missing = || format!("Couldn't start {program}: install Envoy, or name it with -envoy-binary");
    if !flags.ignore_envoy_compatibility {
        let output = Command::new(program).arg("--version").output().with_context(missing)?;
        let (major, minor) = version(&String::from_utf8_lossy(&output.stdout)).with_context(|| {
            format!("{program} --version prints no version; -ignore-envoy-compatibility skips this check")
        })?;
        ensure!(
            (major, minor) >= OLDEST,
            "Envoy version {major}.{minor}.x is not supported: use {}.{} or newer",
            OLDEST.0,
            OLDEST.1
        );
        if (major, minor) > NEWEST {
            eprintln!(
                "Envoy {major}.{minor} is newer than {}.{}, the newest that proconsul supports. If it rejects its configuration, `proconsul proxies` shows why.",
                NEWEST.0, NEWEST.1
            );
        }
    }
    let mut file = in_memory()?;
    file.write_all(bootstrap.as_bytes())?;
    let mut envoy = Command::new(program);
    envoy.arg("--config-path").arg(format!("/dev/fd/{}", file.as_raw_fd()));
    if !flags.for_envoy.iter().any(is_hot_restart) {
        envoy.arg("--disable-hot-restart");
    }
    Err(envoy.args(&flags.for_envoy).exec()).with_context(missing)
}

/// Creates a file that Envoy inherits. The bootstrap contains the token, so it never reaches a disk or a command line.
#[cfg(target_os = "linux")]
fn in_memory() -> Result<File> {
    Ok(rustix::fs::memfd_create("envoy-bootstrap.json", rustix::fs::MemfdFlags::empty())?.into())
}

#[cfg(not(target_os = "linux"))]
fn in_memory() -> Result<File> {
    anyhow::bail!("proconsul starts Envoy only on Linux: write a file with -bootstrap, and give it to Envoy")
}

fn is_hot_restart(argument: &OsString) -> bool {
    argument.to_str().and_then(|text| text.split('=').next()).is_some_and(|name| HOT_RESTART.contains(&name))
}

/// Reads the version from a line such as `/opt/3.11.7/envoy  version: 0a1b/1.34.1/Clean/RELEASE/BoringSSL`. Envoy prints the path that it
/// was started with, which may contain any numbers, so only the text after the last `version:` counts.
fn version(text: &str) -> Option<(u32, u32)> {
    let build = text.rsplit_once("version:").map_or(text, |(_, build)| build);
    build.split(|letter: char| !letter.is_ascii_digit() && letter != '.').find_map(|word| {
        let mut numbers = word.split('.').map(|number| number.parse().ok());
        let (major, minor, _patch) = (numbers.next()??, numbers.next()??, numbers.next()??);
        Some((major, minor))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_the_builds_and_no_number_in_the_path() {
        assert_eq!(version("/python/3.11.7/bin/envoy  version: 7b3a1/1.36.2/Clean/RELEASE/BoringSSL"), Some((1, 36)));
        assert_eq!(version("\nenvoy  version: 7b3a1/1.34.1-dev/Clean/RELEASE/BoringSSL\n"), Some((1, 34)));
        assert_eq!(version("envoy 1.34"), None);
    }
}
