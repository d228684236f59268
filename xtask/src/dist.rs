//! `cargo xtask dist`: an archive and a Debian package of the release binary.
use std::{
    env::consts::{ARCH, OS},
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    interop::servers::{Profile, build_proconsul, workspace_root},
    pgo,
    run::succeed,
};

const USAGE: &str = "\
cargo xtask dist [--pgo | --binary PATH] [--out DIR]

Builds the stripped release binary, and writes a .tar.gz and a .deb with it, its systemd unit, manual page and shell completions.
Needs tar, gzip, readelf and dpkg-deb.

  --pgo          optimize the binary by a profile of short benchmarks, and leave it in target/pgo/proconsul too; this compiles everything
                 twice, and needs Linux on x86-64, Go and `rustup component add llvm-tools`
  --binary PATH  pack this binary, do not build one
  --out DIR      where to write; default: target/dist";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Maintainer scripts in `dist/debian`.
const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];

/// Script that tests a package in a virtual machine.
const SYSTEMD_TEST: &str = "dist/systemd-test/run";

/// Files that the binary prints: their places below `usr`, and the arguments that print them.
const GENERATED: [(&str, &[&str]); 4] = [
    ("share/man/man1/proconsul.1", &["manual-page"]),
    ("share/bash-completion/completions/proconsul", &["completion", "bash"]),
    ("share/zsh/vendor-completions/_proconsul", &["completion", "zsh"]),
    ("share/fish/vendor_completions.d/proconsul.fish", &["completion", "fish"]),
];

/// Files of the repository, and their places below `usr`.
const COPIED: [(&str, &str); 4] = [
    ("dist/proconsul.service", "lib/systemd/system/proconsul.service"),
    ("README.md", "share/doc/proconsul/README.md"),
    ("LICENSE-MIT", "share/doc/proconsul/LICENSE-MIT"),
    ("LICENSE-APACHE", "share/doc/proconsul/LICENSE-APACHE"),
];

/// Origin of the binary that is packed.
enum Source {
    Plain,
    Profiled,
    Given(PathBuf),
}

/// Runs the command with the arguments that follow `cargo xtask dist`.
///
/// # Errors
/// A wrong argument, or a build or a tool that fails.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let mut source = Source::Plain;
    let mut out = workspace_root().join("target/dist");
    let mut args = args.iter();
    while let Some(flag) = args.next() {
        let mut path = || args.next().map(PathBuf::from).with_context(|| format!("{flag} needs a path\n\n{USAGE}"));
        match (flag.as_str(), &source) {
            ("--pgo", Source::Given(_)) | ("--binary", Source::Profiled) => {
                bail!("--pgo builds a binary, so it excludes --binary")
            }
            ("--pgo", _) => source = Source::Profiled,
            ("--binary", _) => source = Source::Given(path()?),
            ("--out", _) => out = path()?,
            ("-h" | "--help", _) => {
                println!("{USAGE}");
                return Ok(());
            }
            _ => bail!("{flag}: no such argument\n\n{USAGE}"),
        }
    }
    let binary = match source {
        Source::Plain => build_proconsul(Profile::Release)?,
        Source::Profiled => pgo::build()?,
        Source::Given(binary) => binary,
    };
    fs::create_dir_all(&out)?;
    let root = tempfile::tempdir()?;
    stage(&binary, &root.path().join("usr"))?;
    println!("{}", debian_package(root.path(), &out, 9)?.display());
    println!("{}", archive(root.path(), &out)?.display());
    Ok(())
}

fn stage(binary: &Path, usr: &Path) -> Result<()> {
    write(&usr.join("bin/proconsul"), &fs::read(binary)?, 0o755)?;
    for (place, arguments) in GENERATED {
        let output = Command::new(binary).args(arguments).output()?;
        ensure!(output.status.success(), "proconsul {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        write(&usr.join(place), &output.stdout, 0o644)?;
    }
    for (source, place) in COPIED {
        write(&usr.join(place), &fs::read(workspace_root().join(source)).context(source)?, 0o644)?;
    }
    succeed(Command::new("gzip").arg("-9n").arg(usr.join(GENERATED[0].0)))
}

/// The package has no link named `consul`, so that it can be installed beside HashiCorp's.
fn debian_package(root: &Path, out: &Path, gzip_level: u8) -> Result<PathBuf> {
    let architecture = match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let template = fs::read_to_string(workspace_root().join("dist/debian/control"))?;
    let control = template.replace("@VERSION@", VERSION).replace("@ARCHITECTURE@", architecture);
    let control = control.replace("@LIBC@", &libc_version(&root.join("usr/bin/proconsul"))?);
    write(&root.join("DEBIAN/control"), control.as_bytes(), 0o644)?;
    for script in SCRIPTS {
        write(&root.join("DEBIAN").join(script), &fs::read(workspace_root().join("dist/debian").join(script))?, 0o755)?;
    }
    succeed(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(root))?;
    let package = out.join(format!("proconsul_{VERSION}_{architecture}.deb"));
    let level = format!("-z{gzip_level}");
    succeed(
        Command::new("dpkg-deb").args(["--root-owner-group", "-Zgzip", &level, "--build"]).arg(root).arg(&package),
    )?;
    Ok(package)
}

/// Returns the oldest glibc with which a binary starts.
fn libc_version(binary: &Path) -> Result<String> {
    let output = Command::new("readelf").args(["--version-info", "--wide"]).arg(binary).output().context("readelf")?;
    ensure!(output.status.success(), "readelf: {}", String::from_utf8_lossy(&output.stderr));
    // A static binary needs none.
    Ok(newest_glibc(&String::from_utf8_lossy(&output.stdout)).unwrap_or("2").to_owned())
}

fn newest_glibc(symbols: &str) -> Option<&str> {
    let numbers = |version: &str| version.split('.').map(|number| number.parse().ok()).collect::<Option<Vec<u32>>>();
    let versions = symbols.split_whitespace().filter_map(|word| word.strip_prefix("GLIBC_"));
    versions.filter_map(|version| Some((numbers(version)?, version))).max().map(|(_, version)| version)
}

fn archive(root: &Path, out: &Path) -> Result<PathBuf> {
    let name = format!("proconsul-{VERSION}-{ARCH}-{OS}");
    fs::rename(root.join("usr"), root.join(&name))?;
    symlink("proconsul", root.join(&name).join("bin/consul"))?;
    let archive = out.join(format!("{name}.tar.gz"));
    succeed(Command::new("tar").args(["--owner=0", "--group=0", "-czf"]).arg(&archive).arg("-C").arg(root).arg(name))?;
    Ok(archive)
}

fn write(path: &Path, content: &[u8], mode: u32) -> Result<()> {
    fs::create_dir_all(path.parent().context("a file has a folder")?)?;
    fs::write(path, content).with_context(|| format!("writing {}", path.display()))?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(mode))?)
}

/// Runs shellcheck on the scripts of the packages and of CI.
pub(crate) fn lint_scripts() -> Result<()> {
    let mut shellcheck = Command::new("shellcheck");
    shellcheck.args([".ci/run", ".ci/install", "dist/docker-entrypoint.sh"]).current_dir(workspace_root());
    shellcheck.args([SYSTEMD_TEST, "dist/systemd-test/guest"]);
    succeed(shellcheck.args(SCRIPTS.map(|script| format!("dist/debian/{script}"))))
}

/// Packs the debug binary, and checks what an installation would have. This is a step of `cargo xtask ci --full`.
pub(crate) fn check() -> Result<()> {
    let (root, out) = (tempfile::tempdir()?, tempfile::tempdir()?);
    stage(&build_proconsul(Profile::Debug)?, &root.path().join("usr"))?;
    // The debug binary is large, and the best compression of it would take most of this step's time.
    let package = debian_package(root.path(), out.path(), 1)?;
    for script in SCRIPTS {
        let shown = Command::new("dpkg-deb").arg("--info").arg(&package).arg(script).output()?;
        ensure!(shown.status.success(), "the package has no {script}");
    }
    succeed(Command::new("dpkg-deb").arg("--extract").arg(package).arg(out.path()))?;
    let page = out.path().join("usr/share/man/man1/proconsul.1.gz");
    succeed(Command::new("zgrep").args(["-q", "^.TH proconsul"]).arg(page))?;
    succeed(Command::new(out.path().join("usr/bin/proconsul")).arg("version"))
}

/// Packs the debug binary, and installs, starts, reloads, stops and upgrades it under systemd. This is a step of `cargo xtask ci --full`.
pub(crate) fn check_under_systemd() -> Result<()> {
    let (root, out) = (tempfile::tempdir()?, tempfile::tempdir()?);
    stage(&build_proconsul(Profile::Debug)?, &root.path().join("usr"))?;
    succeed(Command::new("strip").arg(root.path().join("usr/bin/proconsul")))?;
    succeed(Command::new(workspace_root().join(SYSTEMD_TEST)).arg(debian_package(root.path(), out.path(), 1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_glibc_is_found_by_its_numbers() {
        let symbols =
            "Name: GLIBC_2.9  Flags: none\nName: GLIBC_2.34\nName: GLIBC_2.2.5\nName: GLIBC_PRIVATE\nName: GCC_4.2.0";
        assert_eq!((newest_glibc(symbols), newest_glibc("")), (Some("2.34"), None));
    }
}
