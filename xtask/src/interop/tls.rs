//! Go's TLS clients against our server: TLS by type byte and by ALPN, client certificates required and optional, and
//! certificates replaced under load. Each run creates new certificates.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::go::Peers;
use super::servers::{Ports, Server};
use super::{STREAMS_PER_SESSION, heading, lanes::logged, suite};

/// Names of the client suite's checks about TLS itself, as a regular expression.
pub(super) const CHECKS: &str = "^tls/";
/// Checks that are not repeated through TLS: those about TLS itself, and those that count a process's sockets and memory.
const NOT_THROUGH_TLS: &str = "^tls/|^strain/|parked-past-the-stream-open-timeout";

/// Policy for client certificates behind type byte 3: required (`verify_incoming`) or optional.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clients {
    Demanded,
    Offered,
}

/// Runs the checks about TLS and certificates; with `only`, just the checks of the client suite whose names match.
pub(super) fn checks(Peers { client, current, .. }: &Peers, binary: &Path, only: Option<&str>) -> Result<()> {
    let by_go = Certs::by_go(client)?;
    let about_tls = ["-only", only.unwrap_or(CHECKS)];
    heading("Go's TLS against proconsul, which demands client certificates");
    let server = by_go.server(binary, Clients::Demanded)?;
    by_go.suite(client, &server, Clients::Demanded, &about_tls)?;
    if only.is_some() {
        return Ok(());
    }
    heading("a current grpc-go, which demands ALPN or is told not to");
    for enforced in ["true", "false"] {
        by_go.current_grpc(current, &server, enforced)?;
    }

    heading("Go's TLS against proconsul, with certificates of `proconsul tls`, none demanded");
    let by_us = Certs::by_us(binary)?;
    let server = by_us.server(binary, Clients::Offered)?;
    by_us.suite(client, &server, Clients::Offered, &about_tls)?;

    heading("proconsul's certificates replaced under load");
    let server = by_go.server(binary, Clients::Demanded)?;
    by_go.suite(client, &server, Clients::Demanded, &["-rotate"])
}

/// Runs the checks that are not about TLS inside TLS.
pub(super) fn other_checks_through_tls(client: &Path, binary: &Path) -> Result<()> {
    heading("all other checks, through TLS");
    let certs = Certs::by_go(client)?;
    let server = certs.server(binary, Clients::Demanded)?;
    let streams = STREAMS_PER_SESSION.to_string();
    let through = ["-through-tls", "-skip", NOT_THROUGH_TLS, "-stream-limit", &streams];
    certs.suite(client, &server, Clients::Demanded, &through)
}

/// Temporary folder of certificates, with the file names that the client suite reads.
struct Certs(TempDir);

impl Certs {
    fn empty() -> Result<Self> {
        TempDir::new().map(Self).context("making a folder for certificates")
    }

    /// Creates certificates with the client suite.
    fn by_go(client: &Path) -> Result<Self> {
        let certs = Self::empty()?;
        certs.run(Command::new(client).arg("-make-certs").arg(certs.0.path()))?;
        Ok(certs)
    }

    /// Creates certificates with `proconsul tls`: one authority for the server and a client, another for a client to refuse.
    fn by_us(binary: &Path) -> Result<Self> {
        let certs = Self::empty()?;
        for stranger in [true, false] {
            certs.run(Command::new(binary).args(["tls", "ca", "create"]))?;
            certs.run(Command::new(binary).args(["tls", "cert", "create", "--client"]))?;
            certs.take("dc1-client-consul-0", if stranger { "rogue" } else { "client" })?;
            certs.take("consul-agent-ca", if stranger { "rogue-ca" } else { "consul-agent-ca" })?;
        }
        certs.run(Command::new(binary).args(["tls", "cert", "create", "--server"]))?;
        certs.take("dc1-server-consul-0", "server")?;
        certs.take("consul-agent-ca", "ca")?;
        Ok(certs)
    }

    fn run(&self, command: &mut Command) -> Result<()> {
        let output = command.current_dir(self.0.path()).output().with_context(|| format!("running {command:?}"))?;
        ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Renames a certificate and its key to the names that the client suite reads.
    fn take(&self, from: &str, to: &str) -> Result<()> {
        for end in [".pem", "-key.pem"] {
            let from = self.0.path().join(format!("{from}{end}"));
            fs::rename(&from, self.0.path().join(format!("{to}{end}")))
                .with_context(|| format!("no {}", from.display()))?;
        }
        Ok(())
    }

    /// Starts our server with these certificates.
    fn server(&self, binary: &Path, clients: Clients) -> Result<Server> {
        let file = |name: &str| format!("{:?}", self.0.path().join(name)); // HCL quotes as Rust does
        let demanded = clients == Clients::Demanded;
        let config = format!(
            "tls {{\n  defaults {{\n    ca_file = {}\n    cert_file = {}\n    key_file = {}\n    verify_incoming = {demanded}\n    \
             verify_outgoing = {demanded}\n  }}\n}}\n",
            file("ca.pem"),
            file("server.pem"),
            file("server-key.pem"),
        );
        let path = self.0.path().join("server.hcl");
        fs::write(&path, config).with_context(|| format!("writing {}", path.display()))?;
        Server::start_proconsul_with(
            binary,
            Ports::default(),
            &["--config-file", &path.to_string_lossy(), "--grpc-tls-port", "0"],
        )
    }

    /// Runs the checks of a current grpc-go.
    fn current_grpc(&self, current: &Path, server: &Server, enforced: &str) -> Result<()> {
        let mut command = Command::new(current);
        command.args(["-addr", server.addr(), "-grpc-tls-addr", server.grpc_tls_addr(), "-certs"]).arg(self.0.path());
        let status = logged(&mut command)
            .env("GRPC_ENFORCE_ALPN_ENABLED", enforced)
            .status()
            .context("running a current grpc-go")?;
        ensure!(status.success(), "a current grpc-go failed");
        Ok(())
    }

    fn suite(&self, client: &Path, server: &Server, clients: Clients, more: &[&str]) -> Result<()> {
        let dir = self.0.path().to_string_lossy();
        let mut args = vec!["-certs", &dir, "-grpc-addr", server.grpc_addr(), "-grpc-tls-addr", server.grpc_tls_addr()];
        if clients == Clients::Demanded {
            args.push("-demands");
        }
        args.extend(more);
        suite(client, server.addr(), Some(server.pid()), &args)
    }
}
