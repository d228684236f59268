//! Each server is a process of this program, so that signals can freeze and kill it.
use std::{
    env,
    io::{BufRead, BufReader},
    net::SocketAddr,
    process::{Child, Command, Stdio},
};

use proconsul_rpc::Result;
use rustix::process::{Pid, Signal, kill_process};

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

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // These fail only if the process has exited.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
