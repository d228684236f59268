//! The Go toolchain, if it is installed, and the programs of `tests/interop/go`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::lanes::logged;

/// Links without debug information, which is faster. Stack traces and profiles do not need it.
pub(super) const WITHOUT_DWARF: &str = "-ldflags=-w";

/// An installed Go toolchain.
pub(crate) struct Go;

/// Paths of the built Go programs.
pub(crate) struct Peers {
    pub(crate) client: PathBuf,
    pub(crate) server: PathBuf,
    /// Clients of a cluster whose servers are restarted.
    pub(crate) rolling: PathBuf,
    pub(crate) structs: PathBuf,
    /// Member of a gossip pool.
    pub(crate) serfpeer: PathBuf,
    /// Client and server of a service of `proconsul-rpc`.
    pub(crate) greeter: PathBuf,
    /// Client with a current grpc-go, from a module of its own.
    pub(crate) current: PathBuf,
    /// grpc-go's interoperability client and server. h2spec is in the same folder.
    pub(crate) conformance: PathBuf,
}

impl Go {
    /// Looks for `go` on the path.
    pub(crate) fn find() -> Result<Option<Self>> {
        match Command::new("go").arg("version").output() {
            Ok(out) => {
                ensure!(out.status.success(), "`go version` failed");
                eprintln!("{}", String::from_utf8_lossy(&out.stdout).trim());
                Ok(Some(Self))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).context("running `go version`"),
        }
    }

    /// Builds every program of the module into its `bin`, which git ignores.
    pub(crate) fn build(&self, module: &Path) -> Result<Peers> {
        let bin = module.join("bin");
        let programs =
            ["./cmd/client", "./cmd/greeter", "./cmd/server", "./cmd/rolling", "./cmd/serfpeer", "./cmd/structs"];
        self.build_packages(module, &programs, &bin)?;
        self.build_packages(&module.join("current"), &["."], &bin)?;
        self.build_packages(&module.join("conformance"), &[".", "github.com/summerwind/h2spec/cmd/h2spec"], &bin)?;
        let program = |name| bin.join(name);
        Ok(Peers {
            client: program("client"),
            server: program("server"),
            rolling: program("rolling"),
            structs: program("structs"),
            serfpeer: program("serfpeer"),
            greeter: program("greeter"),
            current: program("current"),
            conformance: program("conformance"),
        })
    }

    /// Builds the program `cmd/NAME` of the module into its `bin`, whatever the state of the other programs.
    pub(crate) fn build_program(&self, module: &Path, name: &str) -> Result<PathBuf> {
        let program = module.join("bin").join(name);
        let mut build = Command::new("go");
        build.args(["build", "-o"]).arg(&program).arg(format!("./cmd/{name}")).current_dir(module);
        ensure!(build.status().context("running `go build`")?.success(), "the Go program {name} does not build");
        Ok(program)
    }

    /// Runs the tests of one package of a module that [`Go::build`] has vetted. `go test` would analyse all dependencies again.
    pub(crate) fn test(&self, module: &Path, package: &str) -> Result<()> {
        let mut test = Command::new("go");
        test.args(["test", "-vet=off", package]).current_dir(module);
        let status = logged(&mut test).status().context("running `go test`")?;
        ensure!(status.success(), "the Go tests of {package} fail");
        Ok(())
    }

    /// Vets a module, and builds programs of it into `bin`.
    pub(crate) fn build_packages(&self, module: &Path, packages: &[&str], bin: &Path) -> Result<()> {
        std::fs::create_dir_all(bin).with_context(|| format!("making {}", bin.display()))?;
        let vet = Command::new("go").args(["vet", "./..."]).current_dir(module).status().context("running `go vet`")?;
        ensure!(vet.success(), "`go vet` finds faults in {}", module.display());
        let status = Command::new("go")
            .args(["build", WITHOUT_DWARF, "-o"])
            .arg(bin)
            .args(packages)
            .current_dir(module)
            .status()
            .context("running `go build`")?;
        ensure!(status.success(), "the Go programs of {} do not build", module.display());
        Ok(())
    }
}
