//! Each server is a process of this program, so that it can be frozen and killed.
use std::{
    env,
    io::{BufRead, BufReader},
    net::SocketAddr,
    process::{Child, Command, Stdio},
};

use proconsul_rpc::Result;

/// The argument that makes this program a server.
pub(crate) const ROLE: &str = "serve";

/// A running server. It is killed when it is dropped.
pub(crate) struct ServerProcess {
    pub(crate) address: SocketAddr,
    child: Child,
}

impl ServerProcess {
    pub(crate) fn start(name: &str) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        let mut child = command.args([ROLE, name]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut address = String::new();
        BufReader::new(child.stdout.take().ok_or("the server has no output")?).read_line(&mut address)?;
        Ok(Self { address: address.trim().parse().map_err(|_| format!("the server {name} did not start"))?, child })
    }

    #[cfg(unix)]
    pub(crate) fn freeze(&self) -> Result<()> {
        use rustix::process::{Pid, Signal, kill_process};
        Ok(kill_process(Pid::from_child(&self.child), Signal::STOP)?)
    }

    /// Windows has no SIGSTOP, so a line of input tells the server to block its runtime.
    #[cfg(not(unix))]
    pub(crate) fn freeze(&self) -> Result<()> {
        use std::io::Write;
        Ok(self.child.stdin.as_ref().ok_or("the server has no input")?.write_all(b"freeze\n")?)
    }

    pub(crate) fn kill(&mut self) -> Result<()> {
        Ok(self.child.kill()?)
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // These fail only if the process has exited.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
